"""Finds new queues for a worker that serves every queue."""

import asyncio
from collections.abc import Callable, Sequence

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model.errors import StoreError
from leaseforge.store.async_store import Store
from leaseforge_worker.monitoring.monitor import Monitor

EVERY_S = 2.0


class QueueDiscovery:
    """Lists all queues every 2 s and calls `found` with their names."""

    def __init__(
        self,
        *,
        store: Store,
        found: Callable[[Sequence[str]], None],
        monitor: Monitor,
    ) -> None:
        self._store = store
        self._found = found
        self._redis_status = monitor.redis_status
        self._heartbeats = monitor.heartbeats

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            self._heartbeats.beat("discovery")
            try:
                await self.run_once()
            except StoreError as error:
                self._redis_status.failed("discovery", error)
            await asyncio.sleep(EVERY_S)

    async def run_once(self) -> None:
        """Lists the queues once. Raises StoreError."""
        self._found(await self._store.run(list_queue_names()))
        self._redis_status.worked("discovery")
