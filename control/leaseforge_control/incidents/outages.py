"""Finds job types whose attempts mostly fail, before their jobs die, and follows them until these jobs have ended."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta

from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.counts import counters_call
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.attempts import Attempts, attempts_call
from leaseforge.features.statistics.releases import Deploy
from leaseforge.model.errors import BadInput, QueueNotFound, WrongKeyType
from leaseforge.model.jobs import ErrorGroup, JobState
from leaseforge.model.limits import FAILURE_WINDOW_S
from leaseforge.model.query import JobQuery
from leaseforge.store.call import Plan
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import (
    ERROR_WINDOW,
    MANY_FAILURES,
    Action,
    FailingType,
    Incident,
    Outage,
    search_path,
)
from leaseforge_control.incidents.suspects import collect_reports
from leaseforge_control.live.snapshot import Snapshot

WINDOW = timedelta(seconds=FAILURE_WINDOW_S)
MAX_TYPES = 100
"""For each queue. Statistics have no more."""
MAX_OUTAGES = 100
MAX_KINDS = 10
SAMPLE_SIZE = 50
"""The jobs of each state that are read to find one that failed in an outage."""
AFTER_DEPLOY = timedelta(minutes=30)
_UNFINISHED = (JobState.RETRYING, JobState.READY, JobState.RUNNING)


def find_failing_types(snapshot: Snapshot, groups: Sequence[ErrorGroup]) -> Plan[dict[tuple[str, str], FailingType]]:
    """Reads nothing for a type that has neither a recent error nor an open incident."""
    errors: defaultdict[tuple[str, str], list[ErrorGroup]] = defaultdict(list)
    for group in sorted(groups, key=lambda group: -sum(group.hourly[-2:])):
        if not group.is_polling and snapshot.now - group.last_at < WINDOW:
            errors[group.queue, group.type].append(group)
    # A muted incident stays open for long after its outage.
    records = snapshot.incident_records.values()
    incidents = (each.incident for each in records if not each.cleared_at or snapshot.now - each.cleared_at < WINDOW)
    known = {(incident.queue, incident.subject): incident.outage for incident in incidents if incident.outage}
    types: defaultdict[str, list[str]] = defaultdict(list)
    # Reports name the types whose groups are too small to be read.
    for queue, job_type in dict.fromkeys([*known, *errors, *collect_reports(snapshot)]):
        if len(types[queue]) < MAX_TYPES:
            types[queue].append(job_type)
    replies = yield from read_each(list(types), lambda queue: attempts_call(queue, types[queue]), lambda *_: [])
    counted = [
        ((queue, job_type), attempts)
        for queue, reply in zip(types, replies, strict=True)
        for job_type, attempts in zip(types[queue], reply, strict=False)
        if (queue, job_type) in known or (attempts.errors >= MANY_FAILURES and mostly_fails(attempts))
    ]
    found = {}
    for key, attempts in counted[:MAX_OUTAGES]:
        with suppress(BadInput, QueueNotFound, WrongKeyType):  # damaged data must not hide all incidents
            if failing := (yield from _follow(*key, attempts, errors[key], known.get(key), snapshot.now)):
                found[key] = failing
    return found


def mostly_fails(attempts: Attempts) -> bool:
    """Returns whether over half of the attempts ended with an error."""
    return attempts.errors > attempts.total / 2


def _follow(
    queue: str, job_type: str, attempts: Attempts, errors: Sequence[ErrorGroup], outage: Outage | None, now: datetime
) -> Plan[FailingType | None]:
    """Starts or continues the outage of a type. Returns None if nothing is left of it."""
    states = (*_UNFINISHED, JobState.DEAD)
    flat = (yield from counters_call(queue, [f"{state}:{job_type}" for state in states])) or []
    counts = {state: int(count) if count.isdigit() else 0 for state, count in zip(states, flat[1::2], strict=False)}
    dead = counts.get(JobState.DEAD, 0)
    if outage is None:
        is_old = bool(errors) and not errors[0].is_new
        outage = Outage(attempts.first_error_at or now, now, (), "", max(dead - attempts.dead, 0) if is_old else None)
    if mostly_fails(attempts):
        outage = _add_errors(outage, errors, now)
    filled = [state for state in _UNFINISHED if counts.get(state)]
    unfinished = yield from _find_unfinished(queue, job_type, filled, outage)
    died = 0
    if (before := outage.dead_before) is not None:
        outage, died = replace(outage, dead_before=min(before, dead)), max(dead - before, 0)
    # Like any other failure with a known error, its dead jobs are no incident once the type works again.
    is_over = now - outage.last_at >= ERROR_WINDOW or attempts.completed > attempts.errors
    if unfinished is None and (not died or is_over):
        return None
    outage = replace(outage, error=outage.error or unfinished or "")
    return FailingType(attempts, outage, unfinished is not None, counts.get(JobState.RETRYING, 0), died)


def _add_errors(outage: Outage, errors: Sequence[ErrorGroup], now: datetime) -> Outage:
    if not errors:
        return replace(outage, last_at=now)
    kinds = tuple(dict.fromkeys([*(group.kind for group in errors), *outage.kinds]))[:MAX_KINDS]
    return replace(outage, last_at=max(group.last_at for group in errors), kinds=kinds, error=errors[0].title)


def _find_unfinished(queue: str, job_type: str, states: Sequence[JobState], outage: Outage) -> Plan[str | None]:
    """Returns the error of an unfinished job that failed in the outage, or None.

    A count would not do: a busy type always has a few jobs that wait after an ordinary failure, or after a poll.
    """
    for state in states:
        page = yield from find_jobs(JobQuery().narrow(queue=queue, type=job_type, state=state), limit=SAMPLE_SIZE)
        for job in page.items:
            is_later = state is not JobState.RUNNING and job.started_at and job.started_at > outage.last_at
            if job.failures and job.error and not is_later and (not outage.kinds or job.error.kind in outage.kinds):
                return f"{job.error.kind}: {job.error.message}"
    return None


def describe_outage(queue: str, job_type: str, failing: FailingType, deploys: Sequence[Deploy]) -> Incident:
    """The incident of a type whose jobs still have attempts left."""
    attempts, outage, count = failing.attempts, failing.outage, failing.retrying
    if mostly_fails(attempts):
        title = f"{job_type} is failing"
        cause = f"{attempts.errors:,} of {attempts.total:,} attempts failed in {queue} in the last 5 minutes."
    else:
        title = f"{job_type} failed and waits to retry"
        cause = f"Most attempts failed in {queue}. " + (
            "Jobs complete again." if attempts.completed else "None has completed in the last 5 minutes."
        )
    # The first release of an installation changed nothing. `since` is rounded down to 10 seconds.
    began_by = outage.since + timedelta(seconds=10)
    for deploy in [each for each in deploys[1:] if each.at <= began_by <= each.at + AFTER_DEPLOY][-1:]:
        cause += f" It began after {'the rollback to' if deploy.is_rollback else 'release'} {deploy.name}."
    states = JobState.RETRYING if count else _UNFINISHED
    return Incident(
        "type_failing",
        title,
        cause,
        Action("See jobs", search_path("/jobs", queue=queue, type=job_type, state=states), Permission.JOBS_READ),
        is_critical=True,
        queue=queue,
        subject=job_type,
        error=outage.error,
        count=count or None,
        unit="job waits to retry" if count == 1 else "jobs wait to retry",
        since=outage.since,
        trend=tuple(map(sum, zip(attempts.trend[::2], attempts.trend[1::2], strict=True))) if attempts.errors else (),
        can_run_now=bool(count),
        outage=outage,
    )
