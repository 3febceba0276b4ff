"""Counts the open approvals, for the overview."""

from leaseforge.core.queries.steps import approvals_call
from leaseforge.model.jobs import JobState
from leaseforge.store.async_store import Store
from leaseforge.store.call import Pipeline, Plan
from leaseforge_console.cache import TimedCache
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import MIN_CACHED_SIZE


async def count_approvals(store: Store, snapshot: Snapshot, cache: TimedCache) -> int:
    """The number of open approvals in all queues."""
    names = [queue.name for queue in snapshot.queues if queue.counts[JobState.SCHEDULED] > queue.held]
    ttl_s = 10 if len(names) >= MIN_CACHED_SIZE else 0
    return await cache.get(("approvals", *names), lambda: store.run(_count_approvals(names)), ttl_s=ttl_s)


def _count_approvals(queues: list[str]) -> Plan[int]:
    replies = yield from Pipeline([approvals_call(queue, 1) for queue in queues])
    return sum(total for total, _ in replies)
