"""Routes that act on one job: retry, edit, requeue, reprioritise, reschedule, cancel, reveal, delete, restore."""

from functools import partial

from litestar import Router, delete, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery, JSONBody
from msgspec import UNSET

from leaseforge.model.jobs import Job
from leaseforge.values.json_depth import check_json_depth
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, ReaderDep
from leaseforge_api.jobs.job_action import JOB_ACTION, JobAction
from leaseforge_api.jobs.requests import (
    ActionRequest,
    EditRequest,
    ReprioritiseRequest,
    RequeueRequest,
    RescheduleRequest,
    RetryRequest,
    Revealed,
    RevealRequest,
)
from leaseforge_api.jobs.schemas import JobResponse, revealed_contents, revealed_value
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.jobs import (
    cancel_job,
    delete_kept_job,
    edit_job,
    reprioritise_job,
    requeue_job,
    reschedule_job,
    restore_job,
    retry_job,
    reveal_job,
)
from leaseforge_control.actions.steps import reveal_step
from leaseforge_control.jobs.offload import content_size, run_sized
from leaseforge_control.masking import masked_json


@post("/{job_id:str}/retry", summary="Retry a job", **performs(catalog.JOB_RETRY))
async def retry(job: NamedDependency[JobAction], data: JSONBody[RetryRequest | None] = None) -> JobResponse:
    """Makes a dead job ready again with all its attempts. A repeated request with the same key has no effect."""
    return await retry_with_payload(job, data)


async def retry_with_payload(job: JobAction, data: RetryRequest | None) -> JobResponse:
    """Retries a dead job, with a new payload if the request has one. Returns the job afterwards."""
    payload = None if data is None or data.payload is UNSET else bytes(data.payload)
    if payload is not None:
        check_json_depth(payload, "payload")
    return await job.run_and_show(
        "retry", partial(retry_job, payload=payload, from_step=data.from_step if data else None)
    )


@post("/{job_id:str}/edit", summary="Edit a job", **performs(catalog.JOB_EDIT))
async def edit(job: NamedDependency[JobAction], data: JSONBody[EditRequest]) -> JobResponse:
    """Gives a job that waits for a retry a new payload, and runs it now. It keeps its failures and its steps.

    It also needs `delayed:write`, and with `old_payload` also `payloads:read`.
    """
    payload = bytes(data.payload)
    check_json_depth(payload, "payload")

    def is_seen(stored: Job) -> bool:
        if data.old_payload is UNSET:
            return True
        job.context.identity.require(Permission.PAYLOADS_READ, stored.queue)
        try:
            return bool(masked_json(stored.payload or b"") == masked_json(bytes(data.old_payload)))
        except ValueError:
            return False

    return await job.run_and_show("edit", partial(edit_job, payload=payload, is_seen=is_seen))


@post("/{job_id:str}/requeue", summary="Requeue an ended job", **performs(catalog.JOB_REQUEUE))
async def requeue(job: NamedDependency[JobAction], data: JSONBody[RequeueRequest | None] = None) -> JobResponse:
    """Runs a completed, cancelled or dead job once more. Its result is cleared."""
    return await job.run_and_show("requeue", partial(requeue_job, from_step=data.from_step if data else None))


@post("/{job_id:str}/reprioritise", summary="Reprioritise a job", **performs(catalog.JOB_REPRIORITISE))
async def reprioritise(job: NamedDependency[JobAction], data: JSONBody[ReprioritiseRequest]) -> JobResponse:
    """Changes the priority of a ready, scheduled or retrying job. It keeps its due time."""
    return await job.run_and_show("reprioritise", partial(reprioritise_job, priority=data.priority))


@post("/{job_id:str}/reschedule", summary="Reschedule a job", **performs(catalog.JOB_RESCHEDULE))
async def reschedule(job: NamedDependency[JobAction], data: JSONBody[RescheduleRequest]) -> JobResponse:
    """Gives a ready, scheduled or retrying job a new due time, earlier or later. It keeps its attempts."""
    return await job.run_and_show("reschedule", partial(reschedule_job, at=data.at, delay=data.delay_seconds))


@post("/{job_id:str}/cancel", summary="Cancel a job", **performs(catalog.JOB_CANCEL))
async def cancel(job: NamedDependency[JobAction], data: JSONBody[ActionRequest | None] = None) -> JobResponse:
    """Cancels a waiting job at once. A running job gets a stop request and has `cancel_requested` until it stops."""
    return await job.run_and_show("cancel", cancel_job)


@post("/{job_id:str}/reveal", summary="Reveal a job's payload and result", **performs(catalog.JOB_REVEAL))
async def reveal(
    job_id: FromPath[str], data: JSONBody[RevealRequest], context: ActionCtx, reader: ReaderDep
) -> Revealed:
    """Shows payload and result, or a step's value, without masking. The audit trail records who did this and why."""
    if data.step is not None:
        value = await reveal_step(context, job_id, data.step)
        return Revealed(**await run_sized(len(value or b""), revealed_value, value))
    job = await reveal_job(context, reader, job_id, shown="response")
    return Revealed(**await run_sized(content_size(job), revealed_contents, job))


@delete("/{job_id:str}", summary="Delete a job", **performs(catalog.JOB_DELETE, status_code=204))
async def remove(job_id: FromPath[str], context: ActionCtx, reader: ReaderDep, erase: FromQuery[bool] = False) -> None:
    """Deletes a job that is not running. It can be restored for 24 hours.

    `erase` removes the job for good, also one that is already deleted.
    """
    await delete_kept_job(context, reader, job_id, erase=erase)


@post("/{job_id:str}/restore", summary="Restore a deleted job", **performs(catalog.JOB_RESTORE))
async def restore(job: NamedDependency[JobAction], data: JSONBody[ActionRequest | None] = None) -> JobResponse:
    """Returns a deleted job to its previous state. Fails with 409 if another job has taken its unique key."""
    return await job.run_and_show("restore", restore_job)


job_actions_router = Router(
    "/jobs",
    route_handlers=[retry, edit, requeue, reprioritise, reschedule, cancel, reveal, remove, restore],
    dependencies=JOB_ACTION,
    tags=["jobs"],
)
