"""The incident of a job type whose jobs were running in repeated crashes."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence

from leaseforge.common.text import plural
from leaseforge.features.workers.leases import LostJob
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.states import JobState
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.failure_rules import find_recent_groups
from leaseforge_control.incidents.model import MANY_FAILURES, Action, Incident, Signals, jobs_unit, search_path
from leaseforge_control.live.snapshot import Snapshot


def check_crashes(snapshot: Snapshot, signals: Signals) -> Iterator[Incident]:
    """Yields one incident for each type with unfinished jobs that crashed twice, or with jobs that died of crashes."""
    crashes: defaultdict[tuple[str, str], list[LostJob]] = defaultdict(list)
    for job in signals.crashed_jobs:
        crashes[job.queue, job.type].append(job)
    dead = find_recent_groups("poison", snapshot, signals)
    unfinished = [(job.queue, job.type) for job in signals.crashed_jobs if job.is_unfinished]
    for key in dict.fromkeys([*unfinished, *dead]):
        yield _describe(*key, crashes[key], dead.get(key), signals.crash_holders.get(key, ()))


def _describe(
    queue: str, job_type: str, crashes: Sequence[LostJob], group: ErrorGroup | None, lost_workers: Collection[str]
) -> Incident:
    unfinished = list(dict.fromkeys(job.id for job in crashes if job.is_unfinished))
    dead = group.size if group else 0
    if group and not unfinished:
        title, state = f"{job_type} was running in several crashes", "set aside"
        cause = "If it is the cause, a retry crashes its process again."
        label, path = "See jobs", search_path("/jobs", queue=queue, state=JobState.DEAD, group=group.key)
    else:
        title, state = f"{job_type} was running in at least two crashes", "affected"
        cause = "The job may be the cause, or may only have run beside it."
        label, path = "Open job", f"/jobs/{unfinished[0]}"
    if unfinished and dead:
        cause += f" {plural(len(unfinished), 'job is', 'jobs are')} unfinished, and {plural(dead, 'is', 'are')} dead."
    if lost_workers:
        cause += f" Lost contact with {plural(len(lost_workers), 'worker')}."
    count = len(unfinished) + dead
    return Incident(
        "job_crashes",
        title,
        cause,
        Action(label, path, Permission.JOBS_READ),
        is_critical=dead >= MANY_FAILURES,
        queue=queue,
        subject=job_type,
        count=count,
        unit=jobs_unit(count, state),
        since=group.first_at if group else None,
        events=tuple(_number_crashes(crashes, lost_workers)),
    )


def _number_crashes(crashes: Sequence[LostJob], lost_workers: Collection[str]) -> Iterator[str]:
    """`crashes` has a job once for each crash, newest first. It lacks the latest one until the job is recovered."""
    unrecovered = {job.id: job for job in crashes if job.state == JobState.RUNNING and job.worker in lost_workers}
    numbers = Counter[str]()
    for job in (*reversed(crashes), *unrecovered.values()):
        numbers[job.id] += 1
        yield f"{job.id}:{numbers[job.id]}"
