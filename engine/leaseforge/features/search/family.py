"""Reads the relatives of a job as a tree: its ancestors, their follow-ups, and the members of its batch."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from leaseforge.core.queries.find_queues import find_queues_with
from leaseforge.core.queries.jobs import job_call
from leaseforge.features.search.find import find_jobs
from leaseforge.model import limits
from leaseforge.model.job_request import Parent
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge.store.call import Pipeline, Plan

MAX_PAGES = 2
"""Pages of 100 jobs that are read from a family, and from a batch."""

_OPEN = (JobState.RUNNING, JobState.READY, JobState.SCHEDULED, JobState.RETRYING)
_Key = tuple[str, str]
"""Queue and id. An id that a producer chose can exist in several queues."""


@dataclass(frozen=True, slots=True)
class FamilyMember:
    """A job in the tree. `job` is None for a parent that is no longer stored.

    `missing_follow_ups` were removed, were duplicates, or have not reached their queue yet. A truncated tree has 0.
    """

    id: str
    queue: str
    type: str
    depth: int
    job: Job | None
    missing_follow_ups: int


@dataclass(frozen=True, slots=True)
class Family:
    """A tree in reading order: after each job come its follow-ups, oldest first, with a `depth` one higher.

    The query `family:<root>` finds all follow-ups, also if the tree `is_truncated`.
    """

    root: str
    members: tuple[FamilyMember, ...]
    is_truncated: bool


def get_family(job: Job) -> Plan[Family]:
    """A job's family, without payloads. A truncated tree keeps the job, its parent and hook, the root, open members."""
    job = replace(job, payload=None, result=None, history=())
    root = job.root or job.id
    follow_ups, has_more_follow_ups = yield from _find(JobQuery().narrow(family=root))
    # A batch has the id of the job that waits for it.
    members, has_more_members = yield from _find(JobQuery().narrow(batch=job.batch or job.id))
    if has_more_members and job.members and job.members.open:
        members += (yield from find_jobs(JobQuery().narrow(batch=job.id, state=_OPEN), limit=limits.MAX_PAGE)).items
    jobs = {(found.queue, found.id): found for found in (*follow_ups, *members, job)}

    parents = {(found.parent.queue, found.parent.id): found.parent for found in jobs.values() if found.parent}
    wanted = set(parents)
    if job.hook_queue and job.hook_id:
        wanted.add((job.hook_queue, job.hook_id))
    for unlocated in {root, job.batch or root} - {job_id for _, job_id in (*jobs, *parents)}:
        queues = yield from find_queues_with(f"job:{unlocated}")
        wanted.update((queue, unlocated) for queue in queues)
    replies = yield from Pipeline([job_call(*key, content=False) for key in wanted - jobs.keys()])
    jobs |= {(found.queue, found.id): found for found in replies if found}

    removed = [parent for key, parent in parents.items() if key not in jobs]
    is_truncated = has_more_follow_ups or has_more_members
    return Family(root, tuple(_tree(jobs.values(), removed, None if is_truncated else root)), is_truncated)


def _find(query: JobQuery) -> Plan[tuple[list[Job], bool]]:
    """Returns the first jobs of a query, and whether it has more."""
    jobs: list[Job] = []
    cursor = None
    for _ in range(MAX_PAGES):
        page = yield from find_jobs(query, cursor=cursor, limit=limits.MAX_PAGE)
        jobs += page.items
        if (cursor := page.next) is None:
            break
    return jobs, cursor is not None


def _tree(jobs: Iterable[Job], removed: Iterable[Parent], complete_root: str | None) -> Iterator[FamilyMember]:
    """Yields each job once. Only the family of `complete_root` was read in full, so only it can miss follow-ups."""
    by_age = sorted(jobs, key=lambda job: (job.created_at.timestamp() if job.created_at else 0, job.id))
    nodes: dict[_Key, Job | Parent] = {(parent.queue, parent.id): parent for parent in removed}
    nodes |= {(job.queue, job.id): job for job in by_age}
    by_id = {key[1]: key for key in nodes}
    children: dict[_Key, list[Job]] = {key: [] for key in nodes}
    for job in by_age:
        above = (job.parent.queue, job.parent.id) if job.parent else by_id.get(job.batch or "")
        if above in children:
            children[above].append(job)

    nested = {(job.queue, job.id) for below in children.values() for job in below}
    # Nested jobs are starting points too, after all others: reused ids can form a cycle.
    starts = sorted(nodes, key=lambda key: (key in nested, key[1] != complete_root))
    stack = [(key, 0) for key in reversed(starts)]
    while stack:
        key, depth = stack.pop()
        if (node := nodes.pop(key, None)) is None:
            continue
        stored = node if isinstance(node, Job) else None
        missing = 0
        if stored and (stored.root or stored.id) == complete_root:
            missing = max(0, stored.follow_ups - sum(child.parent is not None for child in children[key]))
        yield FamilyMember(node.id, node.queue, node.type, depth, stored, missing)
        stack += [((child.queue, child.id), depth + 1) for child in reversed(children[key])]
