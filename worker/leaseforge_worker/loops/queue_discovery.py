"""Finds new queues for a worker that serves every queue."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model.errors import StoreError
from leaseforge.store.call import Plan
from leaseforge_worker.redis_status import RedisStatus

EVERY_S = 2.0


class Plans(Protocol):
    """A store that lists queues."""

    async def run(self, plan: Plan[list[str]], /) -> list[str]:
        """Carries out a plan. Raises StoreError."""
        ...


class QueueDiscovery:
    """Lists all queues every 2 s and calls `found` with their names."""

    def __init__(
        self,
        *,
        store: Plans,
        found: Callable[[Sequence[str]], None],
        redis_status: RedisStatus,
        beat: Callable[[], None],
    ) -> None:
        self._store = store
        self._found = found
        self._redis_status = redis_status
        self._beat = beat

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            self._beat()
            try:
                await self.run_once()
            except StoreError as error:
                self._redis_status.failed("discovery", error)
            await asyncio.sleep(EVERY_S)

    async def run_once(self) -> None:
        """Lists the queues once. Raises StoreError."""
        self._found(await self._store.run(list_queue_names()))
        self._redis_status.worked("discovery")
