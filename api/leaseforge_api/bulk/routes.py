"""Bulk operations: one action on many jobs. Create one, check its count, then run, pause or abort it."""

import uuid
from typing import Any

from litestar import Request, Response, Router, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody

from leaseforge.features.bulk.actions import get_operation, list_operations
from leaseforge_api.action_access import performs
from leaseforge_api.bulk.schemas import (
    BulkOperationRequest,
    BulkOperationResponse,
    BulkRun,
    BulkStep,
    changed_operation_response,
    operation_response,
    to_bulk_pace,
    to_bulk_request,
)
from leaseforge_api.dependencies import ActionCtx, PageDep, ReaderDep
from leaseforge_api.jobs.requests import IdempotencyKey
from leaseforge_api.paging import PageResponse
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.bulk import abort_operation, create_operation, pause_operation, run_operation
from leaseforge_control.background.wakeup import WakeupEvent


@post("/", summary="Create a bulk operation", **performs(catalog.BULK_CREATE, status_code=202))
async def create(
    data: JSONBody[BulkOperationRequest],
    request: Request[Any, Any, Any],
    context: ActionCtx,
    bulk_wakeup: NamedDependency[WakeupEvent],
    idempotency_key: IdempotencyKey = None,
) -> Response[BulkOperationResponse]:
    """Creates an operation for the jobs that match now. It changes no job before it is run.

    A repeated request with the same idempotency key returns the same operation.
    """
    username = context.identity.username
    key = f"{context.identity.creator}\0bulk\0{idempotency_key}" if idempotency_key else uuid.uuid4().hex
    operation_id = uuid.uuid5(uuid.NAMESPACE_OID, key).hex
    operation = await create_operation(
        context, operation_id, to_bulk_request(data, created_by=username), wakeup=bulk_wakeup
    )
    location = f"{request.app.state.root_path}/api/bulk/{operation.id}"
    return Response(
        changed_operation_response(context.identity, operation), status_code=202, headers={"Location": location}
    )


@get("/", summary="List bulk operations", **permission(Permission.JOBS_READ))
async def index(reader: ReaderDep, page: PageDep) -> PageResponse[BulkOperationResponse]:
    """Bulk operations of the last 7 days, the newest first."""
    found = await reader.run(list_operations(offset=page.offset, limit=page.limit))
    return page.response([operation_response(operation) for operation in found.items], found.total)


@get("/{operation_id:str}", summary="Show a bulk operation", **permission(Permission.JOBS_READ))
async def show(operation_id: FromPath[str], reader: ReaderDep) -> BulkOperationResponse:
    """One bulk operation; the counts of a running one are at most about a second old."""
    return operation_response(await reader.run(get_operation(operation_id)))


@post("/{operation_id:str}/run", summary="Run a bulk operation", **performs(catalog.BULK_RUN))
async def run(
    operation_id: FromPath[str],
    context: ActionCtx,
    bulk_wakeup: NamedDependency[WakeupEvent],
    data: JSONBody[BulkRun | None] = None,
) -> BulkOperationResponse:
    """Starts the operation, or continues it after a pause. A running one keeps its pace."""
    pace = to_bulk_pace(data or BulkRun(), (await context.store.run(get_operation(operation_id))).order)
    return changed_operation_response(
        context.identity, await run_operation(context, operation_id, wakeup=bulk_wakeup, pace=pace)
    )


@post("/{operation_id:str}/pause", summary="Pause a bulk operation", **performs(catalog.BULK_PAUSE))
async def pause(
    operation_id: FromPath[str], context: ActionCtx, data: JSONBody[BulkStep | None] = None
) -> BulkOperationResponse:
    """Pauses the operation: no more jobs are changed after the response. Run it again to continue."""
    return changed_operation_response(context.identity, await pause_operation(context, operation_id))


@post("/{operation_id:str}/abort", summary="Abort a bulk operation", **performs(catalog.BULK_ABORT))
async def abort(
    operation_id: FromPath[str], context: ActionCtx, data: JSONBody[BulkStep | None] = None
) -> BulkOperationResponse:
    """Ends the operation: no more jobs are changed after the response. Jobs already changed stay changed."""
    return changed_operation_response(context.identity, await abort_operation(context, operation_id))


bulk_router = Router("/bulk", route_handlers=[create, index, show, run, pause, abort], tags=["bulk"])
