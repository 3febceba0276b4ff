"""Routes for running jobs: list, show the stack, restart."""

from functools import partial
from typing import Annotated

from litestar import Router, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody, QueryParameter

from leaseforge.core.queries.queues import get_queue
from leaseforge.features.leases.running import list_running
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, StoreDep
from leaseforge_api.field_types import instant_or_none
from leaseforge_api.jobs.job_action import JOB_ACTION, JobAction
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.jobs.schemas import JobResponse
from leaseforge_api.leases.schemas import RestartRequest, RunningLease, StackResponse, lease_response
from leaseforge_api.paging import PageResponse, QueueFilter
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.leases import read_stack, restart_job
from leaseforge_control.jobs.leases import LeaseFilter, read_leases
from leaseforge_control.live.snapshot_cache import read_snapshot

TypeFilter = Annotated[str | None, QueryParameter(name="type", max_length=256, description="Only this job type.")]
WorkerFilter = Annotated[str | None, QueryParameter(max_length=256, description="A worker's id, host or `host:pid`.")]


@get("/", summary="List leases", **permission(Permission.JOBS_READ))
async def index(
    store: StoreDep, page: PageDep, queue: QueueFilter = None, job_type: TypeFilter = None, worker: WorkerFilter = None
) -> PageResponse[RunningLease]:
    """Running jobs, the longest running first. Covers up to 50,000 jobs."""
    snapshot = await read_snapshot(store)
    queues = snapshot.queues if queue is None else [await store.run(get_queue(queue))]
    running = await store.run(list_running(queues))
    matches = LeaseFilter(type=job_type or "", worker=worker or "").apply(running, snapshot.workers)
    leases = await store.run(read_leases(page.slice(matches), snapshot))
    return page.response([lease_response(lease) for lease in leases], len(matches))


@post("/{job_id:str}/stack", summary="Show a job's stack", **performs(catalog.JOB_STACK))
async def stack(
    job_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None
) -> StackResponse:
    """Asks the job's worker where its code is, and waits up to 8 seconds. Has no local variables; masks secrets."""
    _, found = await read_stack(context, job_id)
    return StackResponse(found.status, found.text or None, found.message or None, instant_or_none(found.captured_at))


@post("/{job_id:str}/restart", summary="Restart a running job", **performs(catalog.JOB_RESTART))
async def restart(job: NamedDependency[JobAction], data: JSONBody[RestartRequest | None] = None) -> JobResponse:
    """Ends the lease, fences its worker and makes the job ready, without counting a failure.

    The old attempt may run on, but its result is refused. A job with `cancel_requested` or `cancel_after_attempt`
    becomes cancelled.
    """
    return await job.run_and_show("restart", partial(restart_job, attempt=data.attempt if data else None))


leases_router = Router("/leases", route_handlers=[index, stack, restart], dependencies=JOB_ACTION, tags=["leases"])
