"""Warns of jobs that go to the queue `default` by omission, while only workers of other queues have their task."""

import asyncio
import math
import time
from collections import defaultdict
from contextlib import suppress

import structlog

from leaseforge.features.workers.model import WorkerInfo, WorkerState
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.errors import LeaseforgeError
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity

CACHE_S = 60.0
"""The longest age of the cache for a type that a worker of `default` has."""
SHORT_CACHE_S = 2.0
"""The longest age for other types, because their worker may be starting."""
LOG_INTERVAL_S = 60.0
_READ_TIMEOUT_S = 1.0
_MAX_NAMED_QUEUES = 5

log = structlog.get_logger()


class DefaultQueueCheck:
    """Caches the queues of each job type, from the reports of live workers."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._queues: dict[str, set[str]] = {}
        self._read_at = -math.inf
        self._logged_at: dict[str, float] = {}

    async def find_warning(self, job_type: str, identity: Identity) -> str | None:
        """Returns the warning for a stored job whose request names no queue, and logs it. Raises no error of Redis."""
        is_served = "default" in self._queues.get(job_type, ())
        if time.monotonic() - self._read_at >= (CACHE_S if is_served else SHORT_CACHE_S):
            await self._read_workers()
        queues = self._queues.get(job_type)
        if not queues or "default" in queues:
            return None
        names = sorted(queues)
        if time.monotonic() - self._logged_at.get(job_type, -math.inf) >= LOG_INTERVAL_S:
            self._logged_at[job_type] = time.monotonic()
            log.warning(
                log_events.QUEUE_OMITTED, type=job_type, queues=names[:_MAX_NAMED_QUEUES], user=identity.username
            )
        warning = f"The job is in the queue default, where no worker has the task {job_type}. Name the task's queue"
        allowed = [name for name in names if identity.has_queue(name)][:_MAX_NAMED_QUEUES]
        return f"{warning}. Its workers serve: {', '.join(allowed)}" if allowed else warning

    async def _read_workers(self) -> None:
        self._read_at = time.monotonic()  # first, so that other requests do not read too
        workers: list[WorkerInfo] = []
        with suppress(LeaseforgeError, TimeoutError):
            async with asyncio.timeout(_READ_TIMEOUT_S):
                workers = await self._store.run(list_all_workers())
        # Most workers of a fleet have the same queues and tasks.
        setups = {
            (("default",) if worker.has_all_queues else worker.queues, worker.types)
            for worker in workers
            if worker.state is not WorkerState.LOST
        }
        self._queues = defaultdict(set)
        for queues, types in setups:
            for job_type in types:
                self._queues[job_type].update(queues)
