"""Restarts a running job: ends its lease and queues it again."""

from functools import partial

from leaseforge.core.transitions.job_actions import ActionResult, act_on_job, read_action
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.jobs import JobState, ResultCode
from leaseforge.model.validation import check_action_id
from leaseforge.store.call import Call, Plan, script_call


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
