"""Routes for scheduled and retrying jobs: list, promote, cancel."""

from litestar import Router, delete, get, post
from litestar.di import NamedDependency
from litestar.params import JSONBody

from leaseforge.model.query import JobQuery
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import PageDep, ReaderDep
from leaseforge_api.jobs.job_action import JOB_ACTION, JobAction
from leaseforge_api.jobs.lists import JOB_QUERY, JobPage, read_job_page
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.jobs.schemas import JobResponse
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.catalog import DELAYED
from leaseforge_control.actions.jobs import cancel_job, promote_job


@get("/", summary="List delayed jobs", dependencies=JOB_QUERY, **permission(Permission.DELAYED_READ))
async def index(reader: ReaderDep, job_query: NamedDependency[JobQuery], page: PageDep) -> JobPage:
    """Scheduled and retrying jobs by due time."""
    return await read_job_page(reader, job_query.narrow(state=DELAYED), page)


@post("/{job_id:str}/promote", summary="Promote a delayed job", **performs(catalog.JOB_PROMOTE))
async def promote(job: NamedDependency[JobAction], data: JSONBody[ActionRequest | None] = None) -> JobResponse:
    """Makes a scheduled or retrying job ready now. It runs after other ready jobs of the same priority."""
    return await job.run_and_show("promote", promote_job)


@delete("/{job_id:str}", summary="Cancel a delayed job", **performs(catalog.DELAYED_CANCEL, status_code=204))
async def cancel(job: NamedDependency[JobAction]) -> None:
    """Cancels a scheduled or retrying job. It stays in the list of cancelled jobs for a while."""
    await job.run("cancel", cancel_job)


delayed_router = Router("/delayed", route_handlers=[index, promote, cancel], dependencies=JOB_ACTION, tags=["delayed"])
