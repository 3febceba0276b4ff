"""Counts the jobs that wait at a step, for the overview and the pages of delayed jobs and of a queue."""

from collections import Counter
from dataclasses import dataclass

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import QueueInfo
from leaseforge.core.queries.steps import approvals_call
from leaseforge.model.jobs import JobState
from leaseforge.model.steps import StepKind
from leaseforge.store.async_store import Store
from leaseforge.store.call import Pipeline, Plan
from leaseforge_console.cache import TimedCache
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import MIN_CACHED_SIZE

SAMPLE = 50


@dataclass(frozen=True, slots=True)
class QueueWaits:
    """Waiting jobs by the kind of their step. With `is_sample`, only the approvals are all counted."""

    counts: Counter[str]
    is_sample: bool = False


async def count_approvals(store: Store, snapshot: Snapshot, cache: TimedCache) -> int:
    """The number of open approvals in all queues."""
    names = [queue.name for queue in snapshot.queues if queue.counts[JobState.SCHEDULED] > queue.held]
    ttl_s = 10 if len(names) >= MIN_CACHED_SIZE else 0
    return await cache.get(("approvals", *names), lambda: store.run(_count_approvals(names)), ttl_s=ttl_s)


def count_waits(queue: QueueInfo) -> Plan[QueueWaits]:
    """Counts the waits of the scheduled jobs that are due first."""
    delayed = queue.counts[JobState.SCHEDULED] - queue.held
    if delayed <= 0:
        return QueueWaits(Counter())
    jobs = (yield from list_jobs(queue.name, JobState.SCHEDULED, limit=SAMPLE)).items
    counts = Counter({kind.value: sum(job.waits_for == kind for job in jobs) for kind in StepKind})
    counts[StepKind.APPROVAL] = yield from _count_approvals([queue.name])
    return QueueWaits(+counts, is_sample=delayed > max(SAMPLE, counts.total()))


def _count_approvals(queues: list[str]) -> Plan[int]:
    replies = yield from Pipeline([approvals_call(queue, 1) for queue in queues])
    return sum(total for total, _ in replies)
