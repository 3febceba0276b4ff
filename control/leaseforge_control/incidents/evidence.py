"""Reads jobs to answer what counts cannot: whether a worker is at fault, and whether retries succeed.

Without evidence, no worker is named and an incident stays critical.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import datetime

from leaseforge.core.queries.jobs import read_whole_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.attempts import Attempts, attempts_call
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, QueueNotFound, WrongKeyType
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge.store.call import Plan
from leaseforge_control.incidents.model import MIN_COMPLETED
from leaseforge_control.incidents.outages import WINDOW
from leaseforge_control.incidents.suspects import collect_reports, find_suspect, recall_incident
from leaseforge_control.live.snapshot import Snapshot

MAX_CHECKED_TYPES = 10
SAMPLE_SIZE = 100
MAX_HISTORIES = 10
MIN_ALTERNATIONS = 4
"""By chance, a healthy worker claims a burst of bad data once or twice in a row, but hardly five times."""
MANY_OVERDUE = 10
"""Of a sample of retrying jobs. Some polls always need more attempts than all others."""
_DAMAGE = (BadInput, QueueNotFound, WrongKeyType)


def confirm_suspects(snapshot: Snapshot) -> Plan[dict[tuple[str, str], str]]:
    """Returns the names of the workers or hosts that are at fault, by queue and type."""
    confirmed, checked = {}, 0
    for (queue, job_type), reports in collect_reports(snapshot).items():
        if not (suspect := find_suspect(reports)):
            continue
        incident = recall_incident(snapshot, queue, job_type)
        if incident and incident.suspect and incident.suspect.name == suspect.name:
            confirmed[queue, job_type] = suspect.name
        elif checked < MAX_CHECKED_TYPES:
            checked += 1
            with suppress(*_DAMAGE):
                query = JobQuery().narrow(queue=queue, type=job_type)
                if (yield from _is_at_fault(suspect.worker_ids, query, snapshot.now - WINDOW)):
                    confirmed[queue, job_type] = suspect.name
    return confirmed


def _is_at_fault(workers: Collection[str], query: JobQuery, since: datetime) -> Plan[bool]:
    """A queue gives all workers the same mix of jobs, so only a broken one keeps failing while others complete.

    One alternation is enough if others complete the very jobs that failed there. It rules out a short outage.
    """
    completed = yield from _sample(query.between("finished", since, None), JobState.COMPLETED)
    failed = [*(yield from _sample(query, JobState.RETRYING)), *(yield from _sample(query, JobState.DEAD))]
    failed = [job for job in failed if job.worker in workers]
    rescued = yield from _find_rescued(workers, completed)
    # If every job fails once, one worker may get the first attempts and another the retries.
    most_failures = max([*(job.failures for job in failed), *map(len, rescued)], default=0)
    if not any(job.worker not in workers and _count_failures(job) < most_failures for job in completed):
        return False
    has_good_data = len(rescued) >= MIN_COMPLETED
    # Otherwise only first failures count, because one burst of bad data fails again and again.
    failed_at = [job.started_at for job in failed if job.started_at and (has_good_data or job.failures == 1)]
    failed_at += [at for times in rescued for at in times]
    since = max((job.finished_at or since for job in completed if job.worker in workers), default=since)
    count = 1 if has_good_data else MIN_ALTERNATIONS
    return (yield from _alternates(workers, query, [at for at in failed_at if at >= since], count))


def _find_rescued(workers: Collection[str], completed: Sequence[Job]) -> Plan[list[list[datetime]]]:
    """Finds the jobs that failed only on these workers and completed on another. Returns when each one failed."""
    retried = [job for job in completed if job.worker not in workers and (_count_failures(job) or job.replays)]
    jobs = yield from read_whole_jobs(retried[:MAX_HISTORIES])
    # A dropped attempt may have failed on another worker.
    histories = [job.history for job in jobs if not job.has_dropped_details]
    failures = [[each for each in history if each.outcome in ("failed", "timeout")] for history in histories]
    return [
        [each.started_at for each in attempts]
        for attempts in failures
        if attempts and all(each.worker in workers for each in attempts)
    ]


def _alternates(workers: Collection[str], query: JobQuery, failed_at: Sequence[datetime], count: int) -> Plan[bool]:
    """Returns whether another worker completed a job between two of the failures, `count` times in a row."""
    for _ in range(count):
        if not failed_at:
            return False
        between = query.between("finished", min(failed_at), max(failed_at))
        latest = next(iter((yield from _sample(between, JobState.COMPLETED, limit=1))), None)
        if not latest or not latest.finished_at or latest.worker in workers:
            return False
        failed_at = [at for at in failed_at if at <= latest.finished_at]
    return True


def find_successful_retries(
    snapshot: Snapshot, types: Sequence[tuple[str, str]], groups: Sequence[ErrorGroup]
) -> Plan[set[tuple[str, str]]]:
    """Returns those of the types whose failed jobs then complete, and of which no job has died recently."""
    found, checked = set(), 0
    for queue, job_type in types:
        with suppress(*_DAMAGE):
            [attempts] = yield from attempts_call(queue, [job_type])
            if attempts.dead:
                continue
            if not attempts.errors:  # nothing new is known
                if (incident := recall_incident(snapshot, queue, job_type)) and incident.has_successful_retries:
                    found.add((queue, job_type))
            elif attempts.completed and checked < MAX_CHECKED_TYPES:
                checked += 1
                own = [group for group in groups if (group.queue, group.type) == (queue, job_type)]
                query = JobQuery().narrow(queue=queue, type=job_type)
                if (yield from _retries_succeed(query, attempts, own, snapshot.now - WINDOW)):
                    found.add((queue, job_type))
    return found


def _retries_succeed(query: JobQuery, attempts: Attempts, groups: Sequence[ErrorGroup], since: datetime) -> Plan[bool]:
    """Completions alone prove nothing: in a partial outage, they are those of other jobs.

    So completed jobs must account for half of the errors, and few waiting jobs may have failed more often than they.
    """
    completed = yield from _sample(query.between("finished", since, None), JobState.COMPLETED)
    kinds = {group.kind for group in groups if not group.is_polling}
    # A stored step removes the error of its job.
    failures = [_count_failures(job) for job in completed if job.error is None or job.error.kind in kinds]
    if not failures or sum(failures) / len(completed) * attempts.completed < attempts.errors / 2:
        return False
    retrying = yield from _sample(query, JobState.RETRYING)
    return sum(job.failures > max(failures) for job in retrying) < MANY_OVERDUE


def _count_failures(job: Job) -> int:
    return job.failures + job.earlier_failures


def _sample(query: JobQuery, state: JobState, limit: int = SAMPLE_SIZE) -> Plan[Sequence[Job]]:
    return (yield from find_jobs(query.narrow(state=state), limit=limit)).items
