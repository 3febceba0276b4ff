"""Routes for dead jobs: list, group, retry, delete, purge."""

from typing import Annotated

from litestar import Router, delete, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody, QueryParameter
from msgspec import UNSET

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.queues import get_queue
from leaseforge.model.limits import MAX_SEEN_WITHIN_S
from leaseforge.model.query import JobQuery
from leaseforge_api.action_access import performs
from leaseforge_api.dead.schemas import ErrorGroupResponse, MarkKnownRequest, PurgeDeadRequest, error_group_response
from leaseforge_api.dependencies import ActionCtx, PageDep, ReaderDep, StoreDep
from leaseforge_api.jobs.action_routes import retry_with_payload
from leaseforge_api.jobs.job_action import JOB_ACTION, JobAction
from leaseforge_api.jobs.lists import JOB_QUERY, DeadPage, read_dead_page
from leaseforge_api.jobs.requests import IdempotencyKey, RetryRequest
from leaseforge_api.jobs.schemas import JobResponse
from leaseforge_api.paging import PageResponse, QueueFilter
from leaseforge_api.queues.schemas import PurgeResponse
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.jobs import delete_job
from leaseforge_control.actions.queues import mark_error_group, purge_dead_jobs

SeenWithin = Annotated[
    int,
    QueryParameter(
        ge=0, le=MAX_SEEN_WITHIN_S, description="Also groups without dead jobs that were seen within this many seconds."
    ),
]


@get("/", summary="List dead jobs", dependencies=JOB_QUERY, **permission(Permission.DLQ_READ))
async def index(reader: ReaderDep, job_query: NamedDependency[JobQuery], page: PageDep) -> DeadPage:
    """Dead jobs of all queues, or of one, newest first, without payloads."""
    return await read_dead_page(reader, job_query, page)


@get("/groups", summary="Group dead jobs by error", **permission(Permission.DLQ_READ))
async def groups(
    store: StoreDep, page: PageDep, queue: QueueFilter = None, seen_within: SeenWithin = 0
) -> PageResponse[ErrorGroupResponse]:
    """Failures grouped by error, the group with most dead jobs first."""
    if queue is not None:
        await store.run(get_queue(queue))
    found = await store.run(list_error_groups(queue, seen_within=seen_within, offset=page.offset, limit=page.limit))
    return page.response([error_group_response(group) for group in found.items], found.total)


@post("/groups/known", summary="Mark an error group as known", **performs(catalog.DLQ_MARK_KNOWN, status_code=204))
async def mark_known(context: ActionCtx, data: JSONBody[MarkKnownRequest]) -> None:
    """A known group no longer counts as new. Its jobs do not change."""
    await mark_error_group(context, data.queue, data.group, known=data.known)


@post("/{job_id:str}/retry", summary="Retry a dead job", **performs(catalog.DLQ_RETRY))
async def retry(job: NamedDependency[JobAction], data: JSONBody[RetryRequest | None] = None) -> JobResponse:
    """Makes a dead job ready again with all its attempts. A repeated request with the same key has no effect."""
    return await retry_with_payload(job, data)


@delete("/{job_id:str}", summary="Delete a dead job", **performs(catalog.DLQ_DELETE, status_code=204))
async def remove(job_id: FromPath[str], context: ActionCtx) -> None:
    """Deletes a dead job. It can be restored for 24 hours. A job in another state is refused."""
    await delete_job(context, job_id)


@post("/purge", summary="Purge dead jobs", **performs(catalog.DLQ_PURGE))
async def purge(
    context: ActionCtx,
    queue: QueueFilter = None,
    data: JSONBody[PurgeDeadRequest | None] = None,
    idempotency_key: IdempotencyKey = None,
) -> PurgeResponse:
    """Deletes dead jobs: those that had died at `frozen`, or all that are dead now."""
    before_ms = None if data is None or data.frozen is UNSET else data.frozen.as_of_ms
    erase = data is not None and data.erase
    purged = await purge_dead_jobs(context, queue, before_ms=before_ms, erase=erase, idempotency_key=idempotency_key)
    return PurgeResponse(purged.removed, purged.restorable, purged.operation)


dead_router = Router(
    "/dlq", route_handlers=[index, groups, mark_known, retry, remove, purge], dependencies=JOB_ACTION, tags=["dlq"]
)
