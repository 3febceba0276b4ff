"""Routes that show the steps of a job and answer its waits."""

from litestar import Router, get, post
from litestar.params import FromPath, JSONBody
from msgspec import UNSET

from leaseforge.core.queries.steps import MAX_APPROVALS, list_approvals, list_steps
from leaseforge.model.steps import MAX_VALUE_BYTES
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, ReaderDep, StoreDep
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.paging import PageResponse, QueueFilter
from leaseforge_api.server.bodies import ENVELOPE_BYTES
from leaseforge_api.steps.schemas import (
    ApprovalResponse,
    DecisionRequest,
    SignalRequest,
    StepResponse,
    approval_response,
    step_response,
)
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.steps import decide_step, signal_job, skip_step
from leaseforge_control.jobs.offload import run_sized

_STEP = "/jobs/{job_id:str}/steps/{number:int}"


@get(
    "/jobs/{job_id:str}/steps",
    summary="List a job's steps",
    **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN),
)
async def index(job_id: FromPath[str], reader: ReaderDep, page: PageDep) -> PageResponse[StepResponse]:
    """Finished steps and the open wait by number, without values. Empty if only the journal still has the job."""
    job = await reader.get_job(job_id)
    if job.is_in_journal:
        return page.response([], 0)
    found = await reader.run(list_steps(job_id, queue=job.queue, offset=page.offset, limit=page.limit))
    return page.response([step_response(step) for step in found.items], found.total)


@get(_STEP, summary="Show a step", **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN))
async def show(job_id: FromPath[str], number: FromPath[int], reader: ReaderDep) -> StepResponse:
    """Shows one step. Callers who may read the results of the job and of the step's children get the masked value."""
    found = await reader.get_step(await reader.get_job(job_id), number)
    return await run_sized(len(found.value or b""), step_response, found.step, found.value)


@post(
    "/jobs/{job_id:str}/signals",
    summary="Signal a job",
    request_max_body_size=MAX_VALUE_BYTES + ENVELOPE_BYTES,
    **performs(catalog.JOB_SIGNAL, status_code=204),
)
async def signal(job_id: FromPath[str], data: JSONBody[SignalRequest], context: ActionCtx) -> None:
    """Gives a job the value that it waits for, or will wait for. Producers can signal only their own jobs.

    The same value again has no effect. Another value is a conflict, and a wait that is over answers `too-late`.
    """
    await signal_job(context, job_id, data.name, b"null" if data.value is UNSET else bytes(data.value))


@post(f"{_STEP}/decision", summary="Decide an approval", **performs(catalog.STEP_DECIDE, status_code=204))
async def decide(
    job_id: FromPath[str], number: FromPath[int], data: JSONBody[DecisionRequest], context: ActionCtx
) -> None:
    """Approves or rejects in your name. The first decision stands; repeating it has no effect."""
    await decide_step(context, job_id, number, approved=data.approved)


@post(f"{_STEP}/skip", summary="Skip a wait", **performs(catalog.STEP_SKIP, status_code=204))
async def skip(
    job_id: FromPath[str], number: FromPath[int], context: ActionCtx, data: JSONBody[ActionRequest | None] = None
) -> None:
    """Ends a sleep now. At any other wait the task gets `StepTimeout`, and open children are cancelled."""
    await skip_step(context, job_id, number)


@get("/approvals", summary="List open approvals", **permission(Permission.JOBS_READ))
async def approvals(store: StoreDep, page: PageDep, queue: QueueFilter = None) -> PageResponse[ApprovalResponse]:
    """Jobs that wait for a person, the nearest deadline first. The pages end after 1,000; `total` counts all."""
    found = await store.run(list_approvals(queue, offset=page.offset, limit=page.limit))
    response = page.response([approval_response(each) for each in found.items], min(found.total, MAX_APPROVALS))
    return PageResponse(response.items, found.total, response.next)


steps_router = Router("/", route_handlers=[index, show, signal, decide, skip, approvals], tags=["steps"])
