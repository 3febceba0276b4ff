"""Changes the priority or the due time of a waiting job. See job_actions.py for `action_id`."""

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial

from leaseforge.core.transitions.job_actions import ActionResult, act_on_job, read_action
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import ResultCode, Seconds, to_ms
from leaseforge.model.validation import check_action_id
from leaseforge.store.call import Call, Plan, script_call


def reprioritise_job(job_id: str, priority: int, *, queue: str | None = None, action_id: str) -> Plan[ResultCode]:
    """Changes the priority: ok or already_done. Raises BadInput, JobNotFound, InvalidTransition."""
    check_action_id(action_id)
    if problems := list(priority_problems(priority)):
        raise BadInput(problems)
    return act_on_job("reprioritise", job_id, queue, partial(reprioritise_call, action_id=action_id, priority=priority))


def reschedule_job(
    job_id: str, *, at: datetime | None = None, delay: Seconds | None = None, queue: str | None = None, action_id: str
) -> Plan[ResultCode]:
    """Holds a job until `at` or for `delay`: ok or already_done. Raises BadInput, JobNotFound, InvalidTransition."""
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
