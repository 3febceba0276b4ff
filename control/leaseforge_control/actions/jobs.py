"""Actions on one job: retry, edit, requeue, promote, reprioritise, reschedule, cancel, delete, restore, reveal.

`action_id` identifies one request. Sent again with the same `action_id`, an action changes nothing and returns
`ResultCode.ALREADY_DONE`. A caller that has read the job passes its `queue`, which saves a search of all queues.
All functions raise JobNotFound, and InvalidTransition if the job's state does not allow the action.
"""

from collections.abc import Callable, Sequence
from datetime import datetime

from leaseforge.core.queries.jobs import get_job, get_job_summary
from leaseforge.core.transitions.actions import edit
from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.steps import check_step
from leaseforge.observability import log_events
from leaseforge.store.call import Plan
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.task_access import authorize_jobs
from leaseforge_control.copied_masks import check_no_copied_mask
from leaseforge_control.jobs.offload import run_sized
from leaseforge_control.reads.reader import Reader, load_job


async def retry_job(
    context: ActionContext,
    job_id: str,
    *,
    action_id: str,
    queue: str | None = None,
    payload: bytes | None = None,
    from_step: int | str | None = None,
) -> ResultCode:
    """Makes a dead job ready again with all its attempts, and with a new payload if one is given.

    `from_step`, a number or a name, and all later steps run again. Raises BadInput, StepNotFound.
    """
    job = await authorize_job(context, job_id, queue)
    if from_step is not None:
        context.note(from_step=check_step(from_step, "from_step"))
    if payload is not None:
        await _check_new_payload(
            context, await context.store.run(get_job(job_id, queue=job.queue, with_deleted=True)), payload
        )
    plan = job_actions.retry_job(job_id, queue=job.queue, action_id=action_id, payload=payload, from_step=from_step)
    return await _run(context, log_events.JOB_REPLAYED, job_id, plan)


async def edit_job(
    context: ActionContext,
    job_id: str,
    *,
    action_id: str,
    queue: str | None = None,
    payload: bytes,
    is_seen: Callable[[Job], bool],
) -> ResultCode:
    """Gives a job that waits for a retry a new payload, and runs it now. Raises BadInput, NotPermitted.

    `is_seen` gets the stored job, and says whether the caller's edit started from its payload.
    """
    job = await authorize_job(context, job_id, queue)
    context.identity.require(Permission.DELAYED_WRITE, job.queue)
    job = await context.store.run(get_job(job_id, queue=job.queue))
    before = job.payload or b""
    await _check_new_payload(context, job, payload)
    old_payload = before if await run_sized(len(before), is_seen, job) else None
    plan = edit.edit_job(job_id, queue=job.queue, action_id=action_id, payload=payload, old_payload=old_payload)
    return await _run(context, log_events.JOB_EDITED, job_id, plan)


async def _check_new_payload(context: ActionContext, job: Job, payload: bytes) -> None:
    before = job.payload or b""
    if payload != before:
        await authorize_jobs(context, [job])
    context.note(payload_changed=payload != before, bytes_before=len(before))
    await run_sized(len(before) + len(payload), check_no_copied_mask, payload, job.payload, job.content_type)


async def requeue_job(
    context: ActionContext, job_id: str, *, action_id: str, queue: str | None = None, from_step: int | str | None = None
) -> ResultCode:
    """Runs a completed, cancelled or dead job once more. Its result is cleared. `from_step` is as in `retry_job`."""
    job = await authorize_job(context, job_id, queue)
    if from_step is not None:
        context.note(from_step=check_step(from_step, "from_step"))
    plan = job_actions.requeue_job(job_id, queue=job.queue, action_id=action_id, from_step=from_step)
    return await _run(context, log_events.JOB_REPLAYED, job_id, plan)


async def promote_job(context: ActionContext, job_id: str, *, action_id: str, queue: str | None = None) -> ResultCode:
    """Makes a scheduled or retrying job ready now."""
    job = await authorize_job(context, job_id, queue)
    plan = job_actions.promote_job(job_id, queue=job.queue, action_id=action_id)
    return await _run(context, log_events.JOB_PROMOTED, job_id, plan)


async def reprioritise_job(
    context: ActionContext, job_id: str, *, action_id: str, queue: str | None = None, priority: int
) -> ResultCode:
    """Changes the priority of a waiting job."""
    job = await authorize_job(context, job_id, queue)
    plan = job_actions.reprioritise_job(job_id, priority, queue=job.queue, action_id=action_id)
    context.note(priority=priority)
    return await _run(context, log_events.JOB_REPRIORITISED, job_id, plan)


async def reschedule_job(
    context: ActionContext,
    job_id: str,
    *,
    action_id: str,
    queue: str | None = None,
    at: datetime | None = None,
    delay: float | None = None,
) -> ResultCode:
    """Makes a waiting job due at `at`, or in `delay` seconds."""
    job = await authorize_job(context, job_id, queue)
    plan = job_actions.reschedule_job(job_id, at=at, delay=delay, queue=job.queue, action_id=action_id)
    context.note(due=at.isoformat() if at else f"in {delay} s")
    return await _run(context, log_events.JOB_RESCHEDULED, job_id, plan)


async def cancel_job(
    context: ActionContext,
    job_id: str,
    *,
    action_id: str,
    queue: str | None = None,
    allowed_states: Sequence[JobState] = (),
) -> ResultCode:
    """Cancels a waiting job at once and asks a running one to stop. Empty `allowed_states` means all states."""
    job = await authorize_job(context, job_id, queue)
    context.note(asked_to_stop=job.state is JobState.RUNNING)
    states = context.rule.states if context.rule.is_narrow else allowed_states
    plan = job_actions.cancel_job(job_id, queue=job.queue, action_id=action_id, allowed_states=states)
    return await _run(context, log_events.JOB_CANCEL_ASKED, job_id, plan)


def check_restore_permission(identity: Identity, job: Job) -> None:
    """Raises NotPermitted unless the caller could have deleted this job."""
    was_dead = (job.deletion.previous_state if job.deletion else job.state) == JobState.DEAD
    if not identity.can(Permission.JOBS_WRITE) and not (was_dead and identity.can(Permission.DLQ_WRITE)):
        raise NotPermitted(Permission.JOBS_WRITE)


async def restore_job(context: ActionContext, job_id: str, *, action_id: str, queue: str | None = None) -> ResultCode:
    """Returns a deleted job to the state that it had. Raises NotPermitted, UniqueKeyTaken."""
    job = await authorize_job(context, job_id, queue)
    check_restore_permission(context.identity, job)
    plan = job_actions.restore_job(job_id, queue=job.queue, action_id=action_id)
    return await _run(context, log_events.JOB_RESTORED, job_id, plan)


async def delete_job(
    context: ActionContext,
    job_id: str,
    *,
    queue: str | None = None,
    allowed_states: Sequence[JobState] = (),
    erase: bool = False,
) -> ResultCode:
    """Deletes a job that is not running; with `erase` for good. Empty `allowed_states` means all states."""
    if erase:
        context.note(erase=True)
    job = await authorize_job(context, job_id, queue)
    context.note(state=job.state)
    options = job_actions.DeleteOptions(user=context.identity.username, erase=erase)
    states = context.rule.states if context.rule.is_narrow else allowed_states
    plan = job_actions.delete_job(job_id, queue=job.queue, allowed_states=states, options=options)
    return await _run(context, log_events.JOB_DELETED, job_id, plan)


async def delete_kept_job(
    context: ActionContext,
    reader: Reader,
    job_id: str,
    *,
    queue: str | None = None,
    allowed_states: Sequence[JobState] = (),
    erase: bool = False,
) -> ResultCode:
    """Does the same, and erases a job that only the Postgres journal still has there."""
    try:
        return await delete_job(context, job_id, queue=queue, allowed_states=allowed_states, erase=erase)
    except JobNotFound:
        if reader.history is None:
            raise
    job = authorize_found(context, await reader.history.get_job(job_id))
    context.note(state=job.state)
    await reader.history.delete_job(job_id)
    context.finish(log_events.JOB_DELETED, job_id=job_id)
    return ResultCode.OK


async def reveal_job(
    context: ActionContext, reader: Reader, job_id: str, *, shown: str, with_deleted: bool = False
) -> Job:
    """Returns a job whose payload and result the caller may see without masking. `shown` says in which form."""
    context.note(shown=shown)
    return authorize_found(context, await load_job(reader.store, reader.history, job_id, with_deleted=with_deleted))


async def authorize_job(context: ActionContext, job_id: str, queue: str | None = None) -> Job:
    """Finds the job, also a deleted one, and authorizes the action on it."""
    plan = get_job_summary(job_id, queue=queue, with_deleted=True)
    return authorize_found(context, await context.limited_store.run(plan))


def authorize_found(context: ActionContext, job: Job) -> Job:
    """Notes the job in the audit entry and authorizes the action in its queue. Raises JobNotFound."""
    if not context.identity.has_queue(job.queue):  # the journal has the jobs of all queues
        raise JobNotFound(job.id)
    context.note(type=job.type, queue=job.queue)
    context.authorize(job.queue)
    return job


async def _run(context: ActionContext, event: str, job_id: str, plan: Plan[ResultCode]) -> ResultCode:
    result = await context.store.run(plan)
    context.finish(event, job_id=job_id)
    return result
