"""Routes for dead jobs: list, group, retry, delete, purge."""

from litestar import Router, delete, get, post
from litestar.di import NamedDependency, Provide
from litestar.params import FromPath, JSONBody
from msgspec import UNSET

from leaseforge.jobs import JobState
from leaseforge.queries.dead_groups import list_dead_groups
from leaseforge.queries.filters import Filter
from leaseforge.queries.queues import get_queue
from leaseforge.queries.searching import search
from leaseforge.store.async_store import Store
from leaseforge_api.actions.context import ActionContext
from leaseforge_api.actions.jobs import delete_job
from leaseforge_api.actions.queues import purge_dead_jobs
from leaseforge_api.dead.schemas import DeadGroupShown, PurgeDeadRequest, dead_group_shown
from leaseforge_api.jobs.action_routes import retry_with_payload
from leaseforge_api.jobs.job_action import JOB_ACTION, JobAction
from leaseforge_api.jobs.lists import DeadPage, dead_filter, dead_page
from leaseforge_api.jobs.requests import RetryRequest
from leaseforge_api.jobs.schemas import JobShown
from leaseforge_api.paging import PageRequest, PageResponse, QueuePageRequest
from leaseforge_api.queues.schemas import PurgeAnswer
from leaseforge_api.server.bodies import JsonBody
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission


@get("/", summary="List dead jobs", dependencies={"wanted": Provide(dead_filter)}, **permission(Permission.DLQ_READ))
async def index(
    store: NamedDependency[Store], wanted: NamedDependency[Filter], page: NamedDependency[PageRequest]
) -> DeadPage:
    """Dead jobs of all queues, or of one, newest first, without payloads."""
    return dead_page(await store.run(search(wanted, place=page.place, limit=page.limit)), page)


@get("/groups", summary="Group dead jobs by error", **permission(Permission.DLQ_READ))
async def groups(
    store: NamedDependency[Store],
    page: NamedDependency[PageRequest],
    queue: QueuePageRequest = None,
) -> PageResponse[DeadGroupShown]:
    """Dead jobs grouped by error, largest group first."""
    if queue is not None:
        await store.run(get_queue(queue))
    found = await store.run(list_dead_groups(queue, offset=page.offset, limit=page.limit))
    return page.listed([dead_group_shown(group) for group in found.items], found.total)


@post(
    "/{job_id:str}/retry",
    summary="Retry a dead job",
    status_code=200,
    dto=JsonBody[RetryRequest],
    **permission(Permission.DLQ_WRITE, audit="dlq.retry"),
)
async def retry(job: NamedDependency[JobAction], data: JSONBody[RetryRequest | None] = None) -> JobShown:
    """Makes a dead job ready again with all its attempts. A repeated request with the same key has no effect."""
    return await retry_with_payload(job, data)


@delete("/{job_id:str}", summary="Delete a dead job", **permission(Permission.DLQ_WRITE, audit="dlq.delete"))
async def remove(job_id: FromPath[str], context: NamedDependency[ActionContext]) -> None:
    """Deletes a dead job. It can be restored for 24 hours. A job in another state is refused."""
    await delete_job(context, job_id, allowed_states=(JobState.DEAD,))


@post(
    "/purge",
    summary="Purge dead jobs",
    status_code=200,
    dto=JsonBody[PurgeDeadRequest],
    **permission(Permission.DLQ_WRITE, audit="dlq.purge"),
)
async def purge(
    context: NamedDependency[ActionContext],
    queue: QueuePageRequest = None,
    data: JSONBody[PurgeDeadRequest | None] = None,
) -> PurgeAnswer:
    """Deletes dead jobs: those that had died at `frozen`, or all that are dead now."""
    before_ms = None if data is None or data.frozen is UNSET else data.frozen.as_of_ms
    return await purge_dead_jobs(context, queue, before_ms=before_ms, erase=data is not None and data.erase)


dead_router = Router(
    "/dlq", route_handlers=[index, groups, retry, remove, purge], dependencies=JOB_ACTION, tags=["dlq"]
)
