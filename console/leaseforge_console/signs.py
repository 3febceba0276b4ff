"""Signs of trouble that no snapshot shows: what died lately, leases that were lost, jobs nobody has a handler for."""

from datetime import timedelta

from leaseforge.jobs import JobState
from leaseforge.queries.error_groups import list_error_groups
from leaseforge.queries.jobs import list_jobs
from leaseforge.statistics.history import BucketSize, get_throughput, get_type_statistics
from leaseforge.store.async_store import Store
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_console.views.signs import LATELY_S, MOST_QUEUES, Growth, Signs, Unhandled, unhandled

_HEAD = 25
"""Jobs looked at of each queue: those that come next."""


async def read_signs(store: Store, snapshot: Snapshot) -> Signs:
    """Looks at a bounded number of queues: those with most dead jobs, and those with most ready ones."""
    lately = await store.run(get_throughput(seconds=LATELY_S, step=BucketSize.TEN_SECONDS))
    died, recovered, fenced = (
        sum(getattr(point, name) for point in lately.points) for name in ("dead", "recovered", "fenced")
    )
    return Signs(
        died=died,
        recovered=recovered,
        fenced=fenced,
        growth=await _growth(store, snapshot) if died else None,
        unhandled=await _unhandled(store, snapshot),
        memory=max((report.memory.share or 0.0) if report.memory else 0.0 for report in await store.servers()),
    )


async def _growth(store: Store, snapshot: Snapshot) -> Growth | None:
    """The type of which most died lately, and of what."""
    having = sorted(
        (queue for queue in snapshot.queues if queue.counts.get(JobState.DEAD, 0)),
        key=lambda queue: -queue.counts[JobState.DEAD],
    )
    found = [
        (shape.dead, queue.name, shape.type)
        for queue in having[:MOST_QUEUES]
        for shape in await store.run(get_type_statistics(queue.name, seconds=LATELY_S))
        if shape.dead
    ]
    if not found:
        return None
    died, queue, job_type = max(found)
    since = snapshot.now - timedelta(seconds=LATELY_S)
    groups = await store.run(list_error_groups(queue))
    kinds = {group.kind for group in groups.items if group.type == job_type and group.last_at >= since}
    return Growth(queue, job_type, died, kinds.pop() if len(kinds) == 1 else "")


async def _unhandled(store: Store, snapshot: Snapshot) -> tuple[Unhandled, ...]:
    waiting = sorted(
        (queue for queue in snapshot.queues if not queue.paused and snapshot.workers_of(queue.name)),
        key=lambda queue: -(queue.counts.get(JobState.READY, 0) + queue.counts.get(JobState.RETRYING, 0)),
    )
    found: list[Unhandled] = []
    for queue in waiting[:MOST_QUEUES]:
        jobs = [
            job
            for state in (JobState.READY, JobState.RETRYING)
            if queue.counts.get(state, 0)
            for job in (await store.run(list_jobs(queue.name, state, limit=_HEAD))).items
        ]
        found += unhandled(queue.name, jobs, snapshot.workers_of(queue.name))
    return tuple(found)
