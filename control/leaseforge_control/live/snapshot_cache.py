"""Reads the snapshot of all queues and workers, and caches a large one."""

import asyncio
import time
from dataclasses import replace
from datetime import timedelta

from leaseforge.core.queries.queues import list_queues
from leaseforge.features.bulk.actions import count_open_operations
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.errors import (
    WrongKeyType,
)
from leaseforge.store.async_store import Store
from leaseforge.store.shared_reads import SharedReads
from leaseforge_control.incidents.model import IncidentRecord
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.incidents.store import list_open
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.reads.limited_store import LimitedStore, whole_store

CACHE_S = 3.0
"""Longer than the poller's interval, so that the cached snapshot stays valid while any page is open."""
MIN_CACHED_SIZE = 50
"""Queues plus workers. A smaller snapshot takes a few milliseconds to read and is not cached."""


async def read_snapshot(store: Store) -> Snapshot:
    """All queues, workers, open bulk operations and stored incidents.

    Concurrent requests share a read. No request gets a read that started before it, because that might lack the
    user's last change.
    """
    return await limit_snapshot(store, await _SHARED.get(whole_store(store)))


async def limit_snapshot(store: Store, snapshot: Snapshot) -> Snapshot:
    """Returns the part of a whole snapshot that `store` shows."""
    if not isinstance(store, LimitedStore):
        return snapshot
    operations = await store.run(count_open_operations()) if snapshot.operations.unfinished else snapshot.operations
    return snapshot.within(store.queues, operations)


async def _read_snapshot(store: Store) -> Snapshot:
    queues, workers, operations, records = await asyncio.gather(
        store.run(list_queues()),
        store.run(list_all_workers()),
        store.run(count_open_operations()),
        _read_records(store),
    )
    return replace(Snapshot.of(queues, workers, operations), incident_records=records)


async def _read_records(store: Store) -> dict[str, IncidentRecord]:
    try:
        return {record.incident.key: record for record in await store.run(list_open())}
    except WrongKeyType:  # one damaged key must not break every page
        return {}


_SHARED: SharedReads[Store, Snapshot] = SharedReads(_read_snapshot, is_alone=lambda: False)


class SnapshotCache:
    """The latest snapshot with its incidents."""

    def __init__(self, store: Store, monitor: IncidentMonitor) -> None:
        self._store = store
        self._monitor = monitor
        self._cached: Snapshot | None = None
        self._cache_changed_at = 0.0

    async def read(self) -> Snapshot:
        """Reads all queues and workers, with the open incidents."""
        started_at = time.monotonic()
        snapshot = await self._monitor.check(await read_snapshot(self._store))
        if started_at > self._cache_changed_at:  # a read that began before `clear` may lack the change
            is_large = len(snapshot.queues) + len(snapshot.workers) >= MIN_CACHED_SIZE
            self._cached, self._cache_changed_at = snapshot if is_large else None, started_at
        return snapshot

    async def get(self) -> Snapshot:
        """Returns a snapshot that is at most `CACHE_S` old and was read after the last `clear`."""
        age_s = time.monotonic() - self._cache_changed_at
        if self._cached is None or age_s >= CACHE_S:
            return await self.read()
        # Pages compare `now` with the times of jobs that they have just read.
        return replace(self._cached, now=self._cached.now + timedelta(seconds=age_s))

    def clear(self) -> None:
        """Forgets what was read, because a user has just changed something."""
        self._monitor.expire()
        self._cached, self._cache_changed_at = None, time.monotonic()
