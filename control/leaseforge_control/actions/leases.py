"""Actions on a running job: show its stack, restart it."""

from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.features.workers.stacks import JobStack, fetch_stack
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.jobs import Job
from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.jobs import authorize_job


async def read_stack(context: ActionContext, job_id: str, worker: str = "") -> tuple[Job, JobStack]:
    """Asks `worker` for the stack, or else the job's last worker. That works while an ended attempt runs on.

    Raises JobNotFound, and InvalidTransition for a job that never ran.
    """
    job = await authorize_job(context, job_id)
    if not (worker := worker or job.worker or ""):
        raise InvalidTransition(job_id, job.state, "inspect")
    context.note(worker=worker)
    return job, await fetch_stack(context.store, worker, job_id)


async def restart_job(
    context: ActionContext, job_id: str, *, action_id: str, queue: str | None = None, attempt: int | None = None
) -> ResultCode:
    """Ends the lease of a running job and queues it again. Raises JobNotFound, InvalidTransition."""
    job = await authorize_job(context, job_id, queue)
    context.note(worker=job.worker)
    result = await context.store.run(
        job_actions.restart_job(job_id, queue=job.queue, action_id=action_id, attempt=attempt)
    )
    context.finish(log_events.JOB_RESTARTED, job_id=job_id)
    return result
