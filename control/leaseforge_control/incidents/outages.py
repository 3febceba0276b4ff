"""Finds job types whose attempts mostly fail, before their jobs die, and follows them until these jobs have ended."""

import random
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta

from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.counts import counters_call
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.attempts import Attempts, attempts_call
from leaseforge.features.statistics.releases import Deploy
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, QueueNotFound, WrongKeyType
from leaseforge.model.limits import FAILURE_WINDOW_S
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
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
MAX_SEARCHES = 5
"""For each evaluation, because a search may check thousands of jobs. Further outages keep their last result."""
SAMPLE_SIZE = 50
"""The jobs of each state that are read to find one that failed in an outage."""
AFTER_DEPLOY = timedelta(minutes=30)
_UNFINISHED = (JobState.RETRYING, JobState.READY, JobState.RUNNING)


def find_failing_types(snapshot: Snapshot, groups: Sequence[ErrorGroup]) -> Plan[dict[tuple[str, str], FailingType]]:
    """Reads nothing for a type that has neither a recent error nor an open incident."""
    errors: defaultdict[tuple[str, str], list[ErrorGroup]] = defaultdict(list)
    for group in sorted(groups, key=lambda group: group.last_at, reverse=True):
        if not group.is_polling and snapshot.now - group.last_at < WINDOW:
            errors[group.queue, group.type].append(group)
    followed = _recall_outages(snapshot)
    types: defaultdict[str, list[str]] = defaultdict(list)
    # Reports name the types whose groups are too small to be read.
    for queue, job_type in dict.fromkeys([*followed, *errors, *collect_reports(snapshot)]):
        if len(types[queue]) < MAX_TYPES:
            types[queue].append(job_type)
    replies = yield from read_each(list(types), lambda queue: attempts_call(queue, types[queue]), lambda *_: [])
    counted = [
        ((queue, job_type), attempts)
        for queue, reply in zip(types, replies, strict=True)
        for job_type, attempts in zip(types[queue], reply, strict=False)
        if (queue, job_type) in followed or (attempts.errors >= MANY_FAILURES and mostly_fails(attempts))
    ]
    found, searches = {}, 0
    # In random order, so that each outage gets its search soon.
    for key, attempts in sorted(counted[:MAX_OUTAGES], key=lambda _: random.random()):
        with suppress(BadInput, QueueNotFound, WrongKeyType):  # damaged data must not hide all incidents
            counts = yield from _count_jobs(*key)
            outage = _advance(followed.get(key), attempts, errors[key], counts, snapshot.now)
            if searches < MAX_SEARCHES and _needs_search(outage, attempts, counts):
                searches += 1
                outage = yield from _search_unfinished(*key, counts, outage)
            died = counts[JobState.DEAD] - outage.dead_before
            # Like any other failure with an old error, its dead jobs open no incident once the type works again.
            is_over = snapshot.now - outage.last_at >= ERROR_WINDOW or attempts.completed > attempts.errors
            if outage.has_unfinished or (died and not is_over):
                found[key] = FailingType(attempts, outage, counts[JobState.RETRYING], died)
    return dict(sorted(found.items()))


def mostly_fails(attempts: Attempts) -> bool:
    """Returns whether over half of the attempts ended with an error."""
    return attempts.errors > attempts.total / 2


def _recall_outages(snapshot: Snapshot) -> dict[tuple[str, str], Outage]:
    """An outage can continue shortly after it has ended. Its record may be much older, if it is muted."""
    found = {}
    for record in snapshot.incident_records.values():
        incident, ended_at = record.incident, record.cleared_at
        if incident.outage and not (ended_at and snapshot.now - ended_at >= WINDOW):
            outage = replace(incident.outage, has_unfinished=False) if ended_at else incident.outage
            found[incident.queue, incident.subject] = outage
    return found


def _count_jobs(queue: str, job_type: str) -> Plan[Counter[JobState]]:
    states = (*_UNFINISHED, JobState.DEAD)
    flat = (yield from counters_call(queue, [f"{state}:{job_type}" for state in states])) or []
    return Counter({state: int(count) for state, count in zip(states, flat[1::2], strict=False) if count.isdigit()})


def _advance(
    outage: Outage | None, attempts: Attempts, errors: Sequence[ErrorGroup], counts: Counter[JobState], now: datetime
) -> Outage:
    """Starts or continues an outage. `has_unfinished` keeps its value unless the counts decide it."""
    dead = counts[JobState.DEAD]
    if outage is None:
        outage = Outage(attempts.first_error_at or now, now, (), "", max(dead - attempts.dead, 0))
    outage = replace(outage, dead_before=min(outage.dead_before, dead))
    if not any(counts[state] for state in _UNFINISHED):
        outage = replace(outage, has_unfinished=False)
    if mostly_fails(attempts):
        outage = _add_errors(outage, errors, now)
        if counts[JobState.RETRYING]:
            outage = replace(outage, has_unfinished=True)
    return outage


def _add_errors(outage: Outage, errors: Sequence[ErrorGroup], now: datetime) -> Outage:
    """`errors` start with the latest one. After a deploy, that is the error that jobs have now."""
    if not errors:
        return replace(outage, last_at=now)
    kinds = tuple(dict.fromkeys([*(group.kind for group in errors), *outage.kinds]))[:MAX_KINDS]
    return replace(outage, last_at=errors[0].last_at, kinds=kinds, error=errors[0].title)


def _needs_search(outage: Outage, attempts: Attempts, counts: Counter[JobState]) -> bool:
    if counts[JobState.RETRYING] and mostly_fails(attempts):
        return not outage.error
    if counts[JobState.RETRYING] and outage.has_unfinished and not attempts.total:
        return False  # no job has run, so they still wait
    return any(counts[state] for state in _UNFINISHED)


def _search_unfinished(queue: str, job_type: str, counts: Counter[JobState], outage: Outage) -> Plan[Outage]:
    """Looks for an unfinished job that failed in the outage.

    A count would not do: a busy type always has a few jobs that wait after an ordinary failure, or after a poll.
    """
    for state in (state for state in _UNFINISHED if counts[state]):
        page = yield from find_jobs(JobQuery().narrow(queue=queue, type=job_type, state=state), limit=SAMPLE_SIZE)
        for job in page.items:
            is_later = state is not JobState.RUNNING and job.started_at and job.started_at > outage.last_at
            if job.failures and job.error and not is_later and (not outage.kinds or job.error.kind in outage.kinds):
                error = outage.error or f"{job.error.kind}: {job.error.message}"
                return replace(outage, has_unfinished=True, error=error)
        if page.next and not page.items:  # the search stopped among jobs of other types
            return outage
    return replace(outage, has_unfinished=False)


def describe_outage(queue: str, job_type: str, failing: FailingType, deploys: Sequence[Deploy]) -> Incident:
    """The incident of a type whose jobs still have attempts left."""
    attempts, outage, count = failing.attempts, failing.outage, failing.retrying
    title, cause = f"{job_type} failed and waits to retry", f"Most of its attempts failed in {queue}."
    if failing.has_stopped:
        cause += " The latest ones completed."
    elif attempts.errors:
        title = f"{job_type} is failing"
        cause = f"{attempts.errors:,} of its {attempts.total:,} attempts failed in {queue} in the last 5 minutes."
    elif not attempts.completed:
        cause += " None has completed in the last 5 minutes."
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
        can_run_now=bool(count),
        outage=outage,
        is_fixed=failing.has_stopped and not mostly_fails(attempts),
    )
