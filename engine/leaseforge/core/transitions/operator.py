"""Actions of operators on jobs and queues: retry, requeue, cancel, promote, delete, restore, purge, pause, and more.

A function that ends in `_call` runs one script on a queue. The others find the job's queue themselves and raise errors:
`store.run(retry_job(job_id, action_id="1"))`.

`action_id` identifies the operator's action. Repeating a request with the same `action_id` changes nothing and returns
already_done.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any

import msgspec

from leaseforge.core.queries.jobs import get_job_summary, job_call
from leaseforge.core.queries.queues import get_queue, list_queue_names
from leaseforge.core.queries.search_fields import list_search_fields, search_tags
from leaseforge.core.transitions.enqueue import register_queue
from leaseforge.model import limits
from leaseforge.model.decoding import TracedTransition, read_traced_transitions
from leaseforge.model.errors import (
    BadInput,
    FieldProblem,
    InvalidTransition,
    JobNotFound,
    QueueNotFound,
    UniqueKeyTaken,
)
from leaseforge.model.jobs import JobState, ResultCode
from leaseforge.model.schedule import to_unix_ms
from leaseforge.model.validation import LIMIT_NAMES, check_action_id, check_limits, check_queue_name, check_replay
from leaseforge.observability import tracing
from leaseforge.store.call import Arg, Call, Pipeline, Plan, read_result_code, script_call


def pause_call(queue: str, until_ms: int = 0, user: str = "") -> Call[ResultCode]:
    """Pauses a queue: ok, already_done or not_found."""
    args = (("until_ms", until_ms), ("user", user))
    return script_call("pause", queue, args, read_result_code)


def resume_call(queue: str) -> Call[ResultCode]:
    """Resumes a queue: ok, already_done or not_found."""
    return script_call("resume", queue, (), read_result_code)


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    """How to delete jobs. They can be restored for 24 hours, unless `erase` is set or Redis is more than 80 % full.

    The query `state:deleted operation:<action_id>` finds them.
    """

    action_id: str = ""
    user: str = ""
    erase: bool = False

    def args(self) -> tuple[tuple[str, Arg], ...]:
        """The last arguments of each script that deletes."""
        return (("action_id", self.action_id), ("user", self.user), ("erase", int(self.erase)))


_RESTORABLE = DeleteOptions()


@dataclass(frozen=True, slots=True)
class PurgedChunk:
    """The number of removed jobs, and the position of the next chunk. `score` is '' after the last one."""

    removed: int
    score: str
    skip: int
    restorable: int


def purge_call(
    queue: str,
    *,
    sequence: int,
    as_of_ms: int,
    score: str = "-inf",
    skip: int = 0,
    options: DeleteOptions = _RESTORABLE,
) -> Call[PurgedChunk]:
    """Deletes up to 200 of the jobs that were ready or held at `as_of_ms` (Redis time)."""
    return script_call(
        "purge",
        queue,
        (("sequence", sequence), ("as_of_ms", as_of_ms), ("score", score), ("skip", skip), *options.args()),
        lambda raw: PurgedChunk(raw[0], raw[1].decode(), raw[2], raw[3]),
    )


def purge_dead_call(queue: str, *, before_ms: int, options: DeleteOptions = _RESTORABLE) -> Call[tuple[int, int, int]]:
    """Deletes up to 200 jobs that died before `before_ms` (Redis time).

    Returns the number of deleted jobs, of removed entries and of restorable jobs. Some entries may belong to jobs that
    are not dead.
    """
    return script_call(
        "purge_dead",
        queue,
        (("before_ms", before_ms), ("limit", limits.CHUNK), *options.args()),
        lambda raw: (raw[0], raw[1], raw[2]),
    )


@dataclass(frozen=True, slots=True)
class ActionResult:
    """The result of an operator's action on a job, and the state of the job.

    After a conflict `holder` is the live job that holds the same unique key, or '' if the state forbids the action.
    """

    answer: ResultCode
    state: str
    holder: str = ""
    moves: tuple[TracedTransition, ...] = ()


def retry_call(
    queue: str, job_id: str, *, action_id: str, payload: bytes | None = None, search: tuple[str, ...] = ()
) -> Call[ActionResult]:
    """Dead to ready: ok, already_done, not_found or conflict."""
    return script_call(
        "retry",
        queue,
        (
            ("id", job_id),
            ("action_id", action_id),
            ("replace", int(payload is not None)),
            ("payload", payload or b""),
            ("search", msgspec.json.encode(search) if search else b""),
        ),
        read_action,
    )


def requeue_call(queue: str, job_id: str, *, action_id: str) -> Call[ActionResult]:
    """Completed, cancelled or dead to ready: ok, already_done, not_found or conflict."""
    return script_call("requeue", queue, (("id", job_id), ("action_id", action_id)), read_action)


def cancel_call(
    queue: str, job_id: str, *, action_id: str, allowed_states: Iterable[JobState] = ()
) -> Call[ActionResult]:
    """Cancels a job that has not ended: ok, already_done, not_found or conflict.

    Empty `allowed_states` means all states.
    """
    return script_call(
        "cancel",
        queue,
        (("id", job_id), ("action_id", action_id), ("allowed_states", " ".join(allowed_states))),
        read_action,
    )


def promote_call(queue: str, job_id: str, *, action_id: str) -> Call[ActionResult]:
    """Scheduled or retrying to ready: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id))
    return script_call("promote_job", queue, args, read_action)


def delete_call(
    queue: str, job_id: str, *, allowed_states: Iterable[JobState] = (), options: DeleteOptions = _RESTORABLE
) -> Call[ActionResult]:
    """Deletes a job that has no lease: ok, not_found or conflict. Empty `allowed_states` means all states."""
    args = (("id", job_id), ("allowed_states", " ".join(allowed_states)), *options.args())
    return script_call("delete", queue, args, read_action)


def restore_call(queue: str, job_id: str, *, action_id: str) -> Call[ActionResult]:
    """Deleted to the state before: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id))
    return script_call("restore", queue, args, read_action)


def read_action(raw: Sequence[Any]) -> ActionResult:
    """Reads the reply of a script that acts on one job."""
    answer, state, *more = raw
    return ActionResult(
        ResultCode(answer.decode()), state.decode(), more[0].decode() if more else "", read_traced_transitions(raw, 3)
    )


@dataclass(frozen=True, slots=True)
class Purged:
    """The number of jobs a purge deleted, and how many of them can be restored."""

    removed: int
    restorable: int


def pause_queue(queue: str, *, until: datetime | None = None, user: str = "") -> Plan[ResultCode]:
    """Stops all claims from a queue, until a time if given: ok or already_done. Raises BadInput, QueueNotFound."""
    until_ms = 0
    if until is not None:
        until_ms = to_unix_ms(until, "until")
        if not 0 < until_ms - (yield from get_queue(queue)).as_of_ms <= limits.MAX_PAUSE_MS:
            raise BadInput([FieldProblem("until", "must be in the future, and within a year")])
    result = yield from pause_call(check_queue_name(queue), until_ms, user)
    return _check_found(queue, result)


def resume_queue(queue: str) -> Plan[ResultCode]:
    """Allows claims again: ok or already_done. Raises QueueNotFound."""
    result = yield from resume_call(check_queue_name(queue))
    return _check_found(queue, result)


def purge_queue(queue: str, *, sequence: int, as_of_ms: int, options: DeleteOptions = _RESTORABLE) -> Plan[Purged]:
    """Deletes the jobs that were ready or held when the operator read `QueueInfo.sequence` and `QueueInfo.as_of_ms`.

    Newer jobs stay. Safe to repeat.
    """
    check_queue_name(queue)
    total = restorable = 0
    # Claims shift the entries while a pass runs, so it may miss some. Repeat until a pass finds none.
    while True:
        purged = yield from _purge_pass(queue, sequence, as_of_ms, options)
        total += purged.removed
        restorable += purged.restorable
        if not purged.removed:
            return Purged(total, restorable)


def purge_dead_jobs(queue: str, *, before_ms: int, options: DeleteOptions = _RESTORABLE) -> Plan[Purged]:
    """Deletes the jobs that died before `before_ms` (Redis time). Safe to repeat. Raises QueueNotFound."""
    yield from get_queue(queue)
    total = restorable = 0
    while True:
        removed, entries, kept = yield from purge_dead_call(queue, before_ms=before_ms, options=options)
        restorable += kept
        total += removed
        if entries < limits.CHUNK:
            return Purged(total, restorable)


def retry_job(
    job_id: str, *, queue: str | None = None, action_id: str, payload: bytes | None = None
) -> Plan[ResultCode]:
    """Runs a dead job again, with another payload if one is given: ok or already_done.

    Raises JobNotFound, InvalidTransition, UniqueKeyTaken.
    """
    check_replay(action_id, payload)
    search: tuple[str, ...] = ()
    if payload is not None:
        job = yield from get_job_summary(job_id, queue=queue)
        fields = sorted((yield from list_search_fields()), key=lambda field: field.position)
        names = [field.name for field in fields if field.type == job.type]
        search = search_tags(payload, names + [tag.partition(":")[0] for tag in job.search])
    act = partial(retry_call, action_id=action_id, payload=payload, search=search)
    return (yield from act_on_job("retry", job_id, queue, act))


def requeue_job(job_id: str, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Runs a completed, cancelled or dead job again and deletes its result: ok or already_done.

    Raises JobNotFound, InvalidTransition, UniqueKeyTaken.
    """
    check_action_id(action_id)
    return (yield from act_on_job("requeue", job_id, queue, partial(requeue_call, action_id=action_id)))


def cancel_job(
    job_id: str, *, queue: str | None = None, action_id: str, allowed_states: Iterable[JobState] = ()
) -> Plan[ResultCode]:
    """Cancels a job that has not ended: ok or already_done. Empty `allowed_states` means all states.

    The worker of a running job learns of it at the next lease renewal and stops the handler.
    Raises JobNotFound, InvalidTransition.
    """
    check_action_id(action_id)
    return (
        yield from act_on_job(
            "cancel", job_id, queue, partial(cancel_call, action_id=action_id, allowed_states=tuple(allowed_states))
        )
    )


def promote_job(job_id: str, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Runs a scheduled or retrying job now: ok or already_done. Raises JobNotFound, InvalidTransition."""
    check_action_id(action_id)
    return (yield from act_on_job("promote", job_id, queue, partial(promote_call, action_id=action_id)))


def delete_job(
    job_id: str,
    *,
    queue: str | None = None,
    allowed_states: Iterable[JobState] = (),
    options: DeleteOptions = _RESTORABLE,
) -> Plan[ResultCode]:
    """Deletes a job that is not running, or erases a deleted one. Empty `allowed_states` means all states.

    Returns ok, or already_done if the job was deleted during the call, for example by the first try of a repeated
    request. Raises JobNotFound, InvalidTransition.
    """
    act = partial(delete_call, allowed_states=tuple(allowed_states), options=options)
    return (
        yield from act_on_job("delete", job_id, queue, act, if_gone=ResultCode.ALREADY_DONE, with_deleted=options.erase)
    )


def restore_job(job_id: str, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Returns a deleted job to the state and place that it had: ok or already_done.

    Raises JobNotFound, InvalidTransition, UniqueKeyTaken.
    """
    check_action_id(action_id)
    act = partial(restore_call, action_id=action_id)
    return (yield from act_on_job("restore", job_id, queue, act, with_deleted=True))


def configure_queue(queue: str, changes: Mapping[str, float | None]) -> Plan[ResultCode]:
    """Changes a queue's limits. `changes` maps fields of `QueueLimits` to a new value, or to None to clear the limit.

    Creates an unknown queue, so that the limits apply from its first job on. Raises BadInput, TooManyQueues.
    """
    call = configure_call(queue, changes)
    yield from register_queue(queue)
    result = yield from call
    # A queue takes the setting of the journal only when it exists.
    yield from register_queue(queue, anew=True)
    return result


def configure_call(queue: str, changes: Mapping[str, float | None]) -> Call[ResultCode]:
    """Stores the limits of a registered queue: ok. Raises BadInput."""
    checked_changes = check_limits(changes)
    values = [_format_limit(checked_changes[name]) if name in checked_changes else "~" for name in LIMIT_NAMES]
    return script_call(
        "configure", check_queue_name(queue), tuple(zip(LIMIT_NAMES, values, strict=True)), read_result_code
    )


def act_on_job(
    verb: str,
    job_id: str,
    queue: str | None,
    act: Callable[[str, str], Call[ActionResult]],
    *,
    if_gone: ResultCode | None = None,
    with_deleted: bool = False,
) -> Plan[ResultCode]:
    """Finds the job's queue and calls `act` for the job. Raises an error if its state or its unique key forbids that.

    A job that is deleted in between gives the result `if_gone`, or JobNotFound if that is None.
    """
    for name in (yield from _find_queues(job_id, queue, with_deleted=with_deleted)):
        started_ns = time.time_ns()
        result = yield from act(name, job_id)
        tracing.record_transitions(result.moves, since_ns=started_ns)
        if result.answer is ResultCode.CONFLICT and result.holder:
            raise UniqueKeyTaken(job_id, result.holder)
        if result.answer is ResultCode.CONFLICT and result.state == JobState.DELETED and not with_deleted:
            continue
        if result.answer is ResultCode.CONFLICT:
            raise InvalidTransition(job_id, result.state, verb)
        if result.answer is ResultCode.NOT_FOUND and if_gone is not None:
            return if_gone
        if result.answer is not ResultCode.NOT_FOUND:
            return result.answer
    raise JobNotFound(job_id)


def _purge_pass(queue: str, sequence: int, as_of_ms: int, options: DeleteOptions) -> Plan[Purged]:
    removed, restorable, score, skip = 0, 0, "-inf", 0
    while score:
        chunk = yield from purge_call(
            queue, sequence=sequence, as_of_ms=as_of_ms, score=score, skip=skip, options=options
        )
        restorable += chunk.restorable
        removed += chunk.removed
        score, skip = chunk.score, chunk.skip
    return Purged(removed, restorable)


def _find_queues(job_id: str, queue: str | None, *, with_deleted: bool) -> Plan[list[str]]:
    """Searches `queue`, or else all queues, for the job. Usually returns one queue or none."""
    names = [queue] if queue is not None else (yield from list_queue_names())
    jobs = yield from Pipeline([job_call(name, job_id, content=False) for name in names])
    return [job.queue for job in jobs if job is not None and (with_deleted or job.state is not JobState.DELETED)]


def _check_found(queue: str, result: ResultCode) -> ResultCode:
    if result is ResultCode.NOT_FOUND:
        raise QueueNotFound(queue)
    return result


def _format_limit(value: float | None) -> str:
    return "" if value is None else f"{value:.6f}".rstrip("0").rstrip(".")
