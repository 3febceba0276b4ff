"""Copies jobs for tests, and copies of a whole Redis database."""

from typing import Any

from leaseforge.features.journal.copying import copy_changes
from leaseforge.features.journal.postgres import connect
from leaseforge.features.journal.reconcile import compare_dead_jobs, compare_queue, sync_setting
from leaseforge.features.journal.tables import Coverage
from leaseforge.store.async_store import Store
from tests.support.index_audit import audit_index
from tests.support.live_queue import LiveQueue


async def copy_all(store: Store, dsn: str, queue: str = "line") -> None:
    """Copies until nothing waits."""
    async with connect(dsn) as connection:
        await sync_setting(store, connection)
        while True:
            cursor, changes = await copy_changes(store, connection, queue)
            if cursor.coverage is not Coverage.COMPLETE:
                assert [restored async for restored in compare_queue(store, connection, queue) if restored] == []
            elif cursor.dead_coverage is not Coverage.COMPLETE:
                assert not any([restored async for restored in compare_dead_jobs(store, connection, queue)])
            elif not changes.waiting:
                return


def audit_restored(live_queue: LiveQueue) -> None:
    """Checks the queue, but not its totals: Redis loses them with its data, and they are not restored."""
    seen = live_queue.snapshot()
    gone = sum(seen.counts.get(name, 0) for name in ("deleted", "purged", "trimmed"))
    held = sum(len(jobs) for state, jobs in seen.sets.items() if state != "deleted")
    live_queue.foreign = held + gone - seen.counts.get("restored", 0) - seen.counts.get("enqueued", 0)
    live_queue.audit()
    audit_index(live_queue.raw, live_queue.name)


class Backup:
    """A copy of a Redis database, as a snapshot on disk would be."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._keys = [(key, client.pttl(key), client.dump(key)) for key in client.scan_iter(count=1000)]

    def restore(self) -> None:
        """Replaces all data by the copy."""
        pipeline = self._client.pipeline()
        for key in self._client.keys("*"):
            pipeline.delete(key)
        for key, ttl_ms, value in self._keys:
            if value is not None:
                pipeline.restore(key, max(ttl_ms, 0), value, replace=True)
        pipeline.execute()
