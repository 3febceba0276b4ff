"""Turns the due times of schedules into jobs. All times come from Redis, never from the worker's clock."""

import uuid
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, islice, takewhile

from leaseforge.common.times import from_unix_ms
from leaseforge.core.catalog.search_fields import with_search_tags
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.features.schedules.calls import SKIPPED_RUNS, NewRun, delete_call, fire_call, read_call, write_call
from leaseforge.features.schedules.model import DELETE_UNDECLARED_AFTER, LATE_AFTER, MAX_MISSED, ScheduleInfo
from leaseforge.model.errors import ScriptFault
from leaseforge.model.job_request import to_ms
from leaseforge.model.schedule import Schedule, due_times, has_same_times, latest_due_time, to_unix_ms
from leaseforge.store.call import Plan, ReplicaWait, replicated


def fire_due(queue: str, name: str, *, is_declared_here: bool, own_times: Schedule | None = None) -> Plan[str]:
    """Fires a schedule if it is due, and returns the outcome of the run.

    Returns `conflict` if another caller was faster, and `ignored` if the schedule is gone or comes from other code.
    That includes code with other times than `own_times`. Deletes a schedule that is undeclared for 7 days.
    """
    stored = yield from read_call(queue, name, runs=SKIPPED_RUNS)
    if stored.error:
        raise ScriptFault(stored.error)
    info, due_ms, now_ms = stored.info, stored.due_ms, stored.now_ms
    if info is None or stored.has_moved:
        return "ignored"
    if info.declared_at and not is_declared_here:
        if info.as_of - info.declared_at > DELETE_UNDECLARED_AFTER:
            yield from delete_call(queue, name, stored.rev)
        return "ignored"
    if info.declared_at and own_times and not has_same_times(info.when, own_times):
        return "ignored"
    if due_ms is None or due_ms > now_ms:
        return "conflict"
    latest_ms, skipped = latest_due_time(info.when, name, due_ms, now_ms), _skipped_times(info)
    while latest_ms in skipped and latest_ms > due_ms:
        latest_ms = latest_due_time(info.when, name, due_ms, latest_ms - 1)
    if latest_ms in skipped:  # the stored due time is a skipped one
        yield from write_call(queue, name, stored.rev, next_due_time(info, now_ms), {})
        return "conflict"
    earlier = takewhile(lambda ms: ms < latest_ms, chain([due_ms], run_times(info, due_ms)))
    is_missed = info.when.missed == "skip" and now_ms - latest_ms > to_ms(LATE_AFTER)
    run = NewRun(
        id=run_id(info, str(latest_ms)),
        due_ms=latest_ms,
        next_due_ms=next_due_time(info, now_ms),
        outcome="missed" if is_missed else "enqueued",
        missed=len(list(islice(earlier, MAX_MISSED))),
    )
    return (yield from record_run(info, run))


def run_times(info: ScheduleInfo, after_ms: int) -> Iterator[int]:
    """Yields the due times after `after_ms` that no operator has skipped."""
    skipped = _skipped_times(info)
    return (ms for ms in due_times(info.when, info.name, after_ms) if ms not in skipped)


def next_due_time(info: ScheduleInfo, after_ms: int) -> int | None:
    """Returns the first of `run_times`, if there is one."""
    return next(run_times(info, after_ms), None)


def _skipped_times(info: ScheduleInfo) -> set[int]:
    return {to_unix_ms(run.due_at, "due_at") for run in info.runs if run.outcome == "skipped"}


def record_run(info: ScheduleInfo, run: NewRun, wait: ReplicaWait | None = None) -> Plan[str]:
    """Records a run with its job. Returns its outcome, or `conflict` if the schedule has changed since `info`."""
    job = with_search_tags(info.job, (yield from register_queue(info.queue)))
    if info.when.overlap == "queue":
        job = replace(job, key=f"schedule:{info.name}", key_limit=1)
    if job.expires_ms and not run.is_manual:
        job = replace(job, expires_ms=None, expires_at=from_unix_ms(run.due_ms + job.expires_ms))
    outcome, is_first = yield from replicated(fire_call(info.name, info.rev, info.when.overlap, job, run), wait)
    if is_first:
        yield from register_queue(info.queue, after_first_job=True)
    return outcome


def run_id(info: ScheduleInfo, cause: str) -> str:
    """Returns the id of a run and its job. A run that is fired again after a failover gets the same id."""
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{info.queue} {info.name} {cause}"))
