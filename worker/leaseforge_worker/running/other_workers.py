"""Finds out whether another worker can run a job that this one cannot, as during a deploy or on a sick machine."""

import asyncio
import math
from collections.abc import Callable, Set

from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.features.workers.task_info import list_live_signatures, task_defaults_call
from leaseforge.model.errors import StoreError
from leaseforge.store.async_store import Store
from leaseforge.store.call import Plan
from leaseforge_worker.monitoring.clock import Clock

_CACHE_S = 1.0


class OtherWorkers:
    """Reads what workers have published. If Redis does not answer, the job keeps its attempts: the answer is True."""

    def __init__(self, store: Store, clock: Clock, run_id: str) -> None:
        self._store = store
        self._run_id = run_id
        self._signatures = _CachedList(store, clock, list_live_signatures)
        self._workers = _CachedList(store, clock, list_all_workers)

    async def know_type(self, job_type: str) -> bool:
        """Returns whether a worker has published a task of this name."""
        try:
            return await self._store.run(task_defaults_call(job_type)) is not None
        except StoreError:
            return True

    async def know_arguments(self, job_type: str, names: Set[str]) -> bool:
        """Returns whether one live worker takes all these arguments for this type."""
        return await self._signatures.has_match(lambda signatures: names <= set(signatures.get(job_type, ())))

    async def serve(self, queue: str) -> bool:
        """Returns whether another worker claims jobs of this queue. Quiet and stopping workers do not."""
        return await self._workers.has_match(
            lambda worker: worker.id != self._run_id and worker.state is WorkerState.RUNNING and queue in worker.queues
        )


class _CachedList[T]:
    """A list from Redis that many jobs search at the same time."""

    def __init__(self, store: Store, clock: Clock, read: Callable[[], Plan[list[T]]]) -> None:
        self._store = store
        self._clock = clock
        self._read = read
        self._items: list[T] = []
        self._read_at = -math.inf
        self._reading = asyncio.Lock()

    async def has_match(self, matches: Callable[[T], bool]) -> bool:
        """Returns whether an item matches, or True if Redis does not answer."""
        asked_at = self._clock()
        async with self._reading:
            if asked_at - self._read_at < _CACHE_S and any(map(matches, self._items)):
                return True
            # False kills the job, so it needs a read that began after the claim. Waiting jobs share that read.
            if self._read_at <= asked_at:
                started_at = self._clock()
                try:
                    self._items = await self._store.run(self._read())
                except StoreError:
                    return True
                self._read_at = started_at
            return any(map(matches, self._items))
