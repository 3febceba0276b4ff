"""Finds out whether another worker can run a job that this one cannot, as happens during a deploy."""

import asyncio
import math
from collections.abc import Set

from leaseforge.features.workers.task_info import Signatures, list_live_signatures, task_defaults_call
from leaseforge.model.errors import StoreError
from leaseforge.store.async_store import Store
from leaseforge_worker.monitoring.clock import Clock

_CACHE_S = 1.0


class OtherWorkers:
    """Reads what workers have published. If Redis does not answer, the job keeps its attempts: the answer is True."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._signatures: list[Signatures] = []
        self._read_at = -math.inf
        self._reading = asyncio.Lock()

    async def know_type(self, job_type: str) -> bool:
        """Returns whether a worker has published a task of this name."""
        try:
            return await self._store.run(task_defaults_call(job_type)) is not None
        except StoreError:
            return True

    async def know_arguments(self, job_type: str, names: Set[str]) -> bool:
        """Returns whether one live worker takes all these arguments for this type."""
        asked_at = self._clock()
        async with self._reading:
            if asked_at - self._read_at < _CACHE_S and self._has_arguments(job_type, names):
                return True
            # False kills the job, so it needs a read that began after the claim. Waiting jobs share that read.
            if self._read_at <= asked_at:
                started_at = self._clock()
                try:
                    self._signatures = await self._store.run(list_live_signatures())
                except StoreError:
                    return True
                self._read_at = started_at
            return self._has_arguments(job_type, names)

    def _has_arguments(self, job_type: str, names: Set[str]) -> bool:
        return any(names <= set(signatures.get(job_type, ())) for signatures in self._signatures)
