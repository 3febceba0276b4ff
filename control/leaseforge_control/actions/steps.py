"""Actions on the steps of a job: signal, decide, skip, reveal.

A repeated action changes nothing and returns `ResultCode.ALREADY_DONE`. The audit entry never has a value.
All functions raise JobNotFound; those that take a step's number also raise StepNotFound.
"""

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.core.queries.steps import get_step
from leaseforge.core.transitions.steps import calls as steps
from leaseforge.model.errors import JobNotFound
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import Step, check_step_name
from leaseforge.observability import log_events
from leaseforge.values.json_depth import check_json_depth
from leaseforge_auth.access.jobs import can_view, is_creator
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.jobs import authorize_found, authorize_job
from leaseforge_control.copied_masks import check_no_mask
from leaseforge_control.reads.reader import step_value


async def signal_job(context: ActionContext, job_id: str, name: str, value: bytes) -> ResultCode:
    """Gives a job the JSON value that it waits for, or will wait for. A producer can signal only its own jobs.

    Raises BadInput, SignalConflict, SignalTooLate, TooManySignals.
    """
    job, identity = await context.limited_store.run(get_job_summary(job_id, with_deleted=True)), context.identity
    if not identity.can(Permission.JOBS_WRITE) and not is_creator(identity, job):
        raise NotPermitted(Permission.JOBS_WRITE) if can_view(identity, job) else JobNotFound(job_id)
    authorize_found(context, job)
    name = check_step_name(name)
    context.note(step=name)
    check_json_depth(value, "value")
    check_no_mask(value, "value")
    result = await context.store.run(steps.signal_job(job_id, name, value, queue=job.queue))
    context.finish(log_events.JOB_SIGNALLED, job_id=job_id, step=name)
    return result


async def decide_step(context: ActionContext, job_id: str, number: int, *, approved: bool) -> ResultCode:
    """Approves or rejects in the caller's name. The task gets the reason. Raises SignalConflict, SignalTooLate."""
    context.note(approved=approved)
    queue, step = await _authorize_step(context, job_id, number)
    by, reason = context.identity.username, context.reason
    plan = steps.decide_step(job_id, number, approved=approved, by=by, reason=reason, queue=queue)
    result = await context.store.run(plan)
    context.finish(log_events.STEP_DECIDED, job_id=job_id, step=step.name, approved=approved)
    return result


async def skip_step(context: ActionContext, job_id: str, number: int) -> ResultCode:
    """Ends an open wait now. A sleep is then done, and other waits time out. Raises SignalTooLate."""
    queue, step = await _authorize_step(context, job_id, number)
    result = await context.store.run(steps.skip_step(job_id, number, queue=queue))
    context.finish(log_events.STEP_SKIPPED, job_id=job_id, step=step.name)
    return result


async def reveal_step(context: ActionContext, job_id: str, number: int) -> bytes | None:
    """Returns the value of a step, which the caller may see without masking. It needs the queues of its children."""
    _, step = await _authorize_step(context, job_id, number)
    context.authorize(*(child.queue for child in step.children))
    return step_value(step)


async def _authorize_step(context: ActionContext, job_id: str, number: int) -> tuple[str, Step]:
    """Authorizes the action in the job's queue and notes the step's name. Returns the queue and the step."""
    job = await authorize_job(context, job_id)
    step = await context.store.run(get_step(job_id, number, queue=job.queue))
    context.note(step=step.name)
    return job.queue, step
