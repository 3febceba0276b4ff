"""Actions of operators on one job, such as retry, cancel, restart, reschedule and delete.

A function that ends in `_call` runs one script on a queue. The others find the job's queue themselves and raise errors:
`store.run(retry_job(job_id, action_id="1"))`.

`action_id` identifies the operator's action. Repeating a request with the same `action_id` changes nothing and returns
already_done. An action waits for a replica, so that a failover does not undo it.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any

import msgspec

from leaseforge.common.times import Seconds
from leaseforge.core.queries.jobs import find_jobs_by_id
from leaseforge.core.transitions.actions.new_payload import check_new_payload
from leaseforge.model import limits
from leaseforge.model.errors import (
    BadInput,
    FieldProblem,
    InvalidTransition,
    JobNotFound,
    StoreError,
    UniqueKeyTaken,
)
from leaseforge.model.job_request import to_ms
from leaseforge.model.records import TracedTransition, read_traced_transitions
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.steps import StepNotFound, step_selector
from leaseforge.model.validation import check_action_id, check_replay
from leaseforge.observability import tracing
from leaseforge.store.call import Arg, Call, Plan, replicated, script_call
lazy from leaseforge.core.transitions.outbox import follow_ups  # it cancels children with this module


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    """Options for deleting. Jobs can be restored for 24 hours, unless `erase` is set or Redis is over 80 % full.

    The query `state:deleted operation:<action_id>` finds them.
    """

    action_id: str = ""
    user: str = ""
    erase: bool = False

    def args(self) -> tuple[tuple[str, Arg], ...]:
        """The last arguments of each script that deletes."""
        return (("action_id", self.action_id), ("user", self.user), ("erase", int(self.erase)))


RESTORABLE = DeleteOptions()
CANCELLING = "cancelling"
"""A script has not deleted a job, because it has pages of children to cancel first."""


@dataclass(frozen=True, slots=True)
class ActionResult:
    """The result of an operator's action on a job, and the state of the job.

    After a conflict `holder` is the live job that holds the same unique key, or '' if the state forbids the action.
    """

    answer: ResultCode
    state: str
    holder: str = ""
    transitions: tuple[TracedTransition, ...] = ()


def retry_call(
    queue: str,
    job_id: str,
    *,
    action_id: str,
    payload: bytes | None = None,
    search: tuple[str, ...] = (),
    from_step: str = "",
) -> Call[ActionResult]:
    """Dead to ready: ok, already_done, not_found, conflict, or refused if `from_step` selects no step."""
    return script_call(
        "retry",
        queue,
        (
            ("id", job_id),
            ("action_id", action_id),
            ("replace", int(payload is not None)),
            ("payload", payload or b""),
            ("search", msgspec.json.encode(search) if search else b""),
            ("from_step", from_step),
        ),
        read_action,
    )


def requeue_call(queue: str, job_id: str, *, action_id: str, from_step: str = "") -> Call[ActionResult]:
    """Completed, cancelled or dead to ready, with the results of `retry_call`."""
    args = (("id", job_id), ("action_id", action_id), ("from_step", from_step))
    return script_call("requeue", queue, args, read_action)


def cancel_call(
    queue: str, job_id: str, *, action_id: str, allowed_states: Iterable[JobState] = (), interrupt: bool = True
) -> Call[ActionResult]:
    """Cancels a job that has not ended: ok, already_done, not_found or conflict.

    Empty `allowed_states` means all states.
    """
    return script_call(
        "cancel",
        queue,
        (
            ("id", job_id),
            ("action_id", action_id),
            ("allowed_states", " ".join(allowed_states)),
            ("request", "1" if interrupt else "later"),
            ("may_fence", int(interrupt)),
        ),
        read_action,
    )


def promote_call(queue: str, job_id: str, *, action_id: str) -> Call[ActionResult]:
    """Scheduled or retrying to ready: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id))
    return script_call("promote_job", queue, args, read_action)


def delete_call(
    queue: str, job_id: str, *, allowed_states: Iterable[JobState] = (), options: DeleteOptions = RESTORABLE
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


def retry_job(
    job_id: str,
    *,
    queue: str | None = None,
    action_id: str,
    payload: bytes | None = None,
    full_payload: bytes | None = None,
    from_step: int | str | None = None,
) -> Plan[ResultCode]:
    """Runs a dead job again, with another payload if one is given: ok or already_done.

    Its finished steps stay, except `from_step`, a number or a name, and all later ones.
    Raises BadInput, JobNotFound, InvalidTransition, UniqueKeyTaken, StepNotFound.
    """
    check_replay(action_id, payload)
    search = () if payload is None else (yield from check_new_payload(job_id, queue, payload, full_payload))
    act = partial(retry_call, action_id=action_id, payload=payload, search=search)
    return (yield from _replay("retry", job_id, queue, act, from_step))


def requeue_job(
    job_id: str, *, queue: str | None = None, action_id: str, from_step: int | str | None = None
) -> Plan[ResultCode]:
    """Runs a completed, cancelled or dead job again and deletes its result: ok or already_done.

    Steps stay as in `retry_job`, but a completed job without `from_step` loses all of them.
    Raises JobNotFound, InvalidTransition, UniqueKeyTaken, StepNotFound.
    """
    check_action_id(action_id)
    return (yield from _replay("requeue", job_id, queue, partial(requeue_call, action_id=action_id), from_step))


def _replay(
    verb: str, job_id: str, queue: str | None, act: Callable[..., Call[ActionResult]], from_step: int | str | None
) -> Plan[ResultCode]:
    selector = "" if from_step is None else step_selector(from_step, "from_step")
    result = yield from act_on_job(verb, job_id, queue, partial(act, from_step=selector))
    if from_step is not None and result is ResultCode.REFUSED:
        raise StepNotFound(job_id, from_step)
    return result


def cancel_job(
    job_id: str,
    *,
    queue: str | None = None,
    action_id: str,
    allowed_states: Iterable[JobState] = (),
    interrupt: bool = True,
) -> Plan[ResultCode]:
    """Cancels a job that has not ended: ok or already_done. Empty `allowed_states` means all states.

    The worker of a running job learns of it at once and stops the handler. A job with an expired lease ends at once.
    Without `interrupt`, the attempt goes on, and the job is cancelled in place of a retry or a wait.
    Raises JobNotFound, InvalidTransition.
    """
    check_action_id(action_id)
    call = partial(cancel_call, action_id=action_id, allowed_states=tuple(allowed_states), interrupt=interrupt)
    return (yield from act_on_job("cancel", job_id, queue, call))


def promote_job(job_id: str, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Runs a scheduled or retrying job now: ok or already_done. Raises JobNotFound, InvalidTransition."""
    check_action_id(action_id)
    return (yield from act_on_job("promote", job_id, queue, partial(promote_call, action_id=action_id)))


def delete_job(
    job_id: str,
    *,
    queue: str | None = None,
    allowed_states: Iterable[JobState] = (),
    options: DeleteOptions = RESTORABLE,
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
    for job in (yield from find_jobs_by_id(job_id, queue, content=False, with_deleted=with_deleted)):
        started_ns = time.time_ns()
        result = yield from replicated(act(job.queue, job_id))
        while result.state == CANCELLING:
            yield from follow_ups.advance_children_call(job.queue, job_id)
            result = yield from replicated(act(job.queue, job_id))
        tracing.record_transitions(result.transitions, since_ns=started_ns)
        if result.answer is ResultCode.CONFLICT and result.holder:
            raise UniqueKeyTaken(job_id, result.holder)
        if result.answer is ResultCode.CONFLICT and result.state == JobState.DELETED and not with_deleted:
            continue
        if result.answer is ResultCode.CONFLICT:
            raise InvalidTransition(job_id, result.state, verb)
        if result.answer is ResultCode.NOT_FOUND and if_gone is not None:
            return if_gone
        if job.hook_queue and result.state == JobState.CANCELLED and job.state is not JobState.CANCELLED:
            with suppress(StoreError):  # the queue may have no worker, which would otherwise send the hook
                yield from follow_ups.forward_follow_ups(job.queue, limit=limits.CHUNK)
        if result.answer is not ResultCode.NOT_FOUND:
            return result.answer
    raise JobNotFound(job_id)


def restart_call(queue: str, job_id: str, *, action_id: str, attempt: int | None = None) -> Call[ActionResult]:
    """Running to ready: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id), ("attempt", attempt or 0))
    return script_call("restart", queue, args, read_action)


def restart_job(
    job_id: str, *, queue: str | None = None, action_id: str, attempt: int | None = None
) -> Plan[ResultCode]:
    """Fences the worker of a running job and makes the job ready, without counting a failure: ok or already_done.

    With `attempt`, it ends only that attempt. A job with a pending cancellation becomes cancelled.
    Raises JobNotFound, InvalidTransition.
    """
    check_action_id(action_id)
    act = partial(restart_call, action_id=action_id, attempt=attempt)
    try:
        return (yield from act_on_job("restart", job_id, queue, act))
    except InvalidTransition as error:
        if error.state == JobState.RUNNING:
            raise InvalidTransition(job_id, "running another attempt", "restart") from None
        raise


def reprioritise_job(job_id: str, priority: int, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Changes the priority: ok or already_done. Raises BadInput, JobNotFound, InvalidTransition."""
    check_action_id(action_id)
    if problems := list(priority_problems(priority)):
        raise BadInput(problems)
    return act_on_job("reprioritise", job_id, queue, partial(reprioritise_call, action_id=action_id, priority=priority))


def reschedule_job(
    job_id: str, *, at: datetime | None = None, delay: Seconds | None = None, queue: str | None = None, action_id: str
) -> Plan[ResultCode]:
    """Makes a job due at `at` or after `delay`: ok or already_done.

    Raises BadInput, JobNotFound, InvalidTransition.
    """
    check_action_id(action_id)
    if (at is None) == (delay is None):
        raise BadInput([FieldProblem("at", "give either a time or a delay")])
    if at is not None and (problems := list(due_time_problems(at))):
        raise BadInput(problems)
    delay_ms = 0 if delay is None else to_ms(delay, "delay")
    if not 0 <= delay_ms <= limits.MAX_DELAY_MS:
        raise BadInput([FieldProblem("delay", "must be from 0 to 10 years")])
    at_ms = 0 if at is None else round(at.timestamp() * 1000)
    call = partial(reschedule_call, action_id=action_id, at_ms=at_ms, delay_ms=delay_ms)
    return act_on_job("reschedule", job_id, queue, call)


def reprioritise_call(queue: str, job_id: str, *, action_id: str, priority: int) -> Call[ActionResult]:
    """Changes the priority: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id), ("priority", priority))
    return script_call("reprioritise", queue, args, read_action)


def reschedule_call(queue: str, job_id: str, *, action_id: str, at_ms: int, delay_ms: int) -> Call[ActionResult]:
    """Ready, scheduled or retrying to scheduled: ok, already_done, not_found or conflict."""
    args = (("id", job_id), ("action_id", action_id), ("at_ms", at_ms), ("delay_ms", delay_ms))
    return script_call("reschedule", queue, args, read_action)


def priority_problems(priority: object) -> Iterator[FieldProblem]:
    """Yields the reason why a priority is invalid."""
    low, high = limits.MIN_PRIORITY, limits.MAX_PRIORITY
    if type(priority) is not int or not low <= priority <= high:
        yield FieldProblem("priority", f"must be a whole number from {low:,} to {high:,}")


def due_time_problems(at: object) -> Iterator[FieldProblem]:
    """Yields the reason why a due time is invalid."""
    if not isinstance(at, datetime) or at.utcoffset() is None:
        yield FieldProblem("at", "must be a time with a time zone")
    elif abs((at - datetime.now(UTC)).total_seconds()) * 1000 > limits.MAX_DELAY_MS:
        yield FieldProblem("at", "must be within 10 years")
