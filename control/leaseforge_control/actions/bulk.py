"""Actions on a bulk operation: create, run, pause, discard, abort.

All functions raise NotPermitted for users who may not act on these jobs one by one. All except `create_operation` raise
BulkNotFound, and BulkNotPossible if the operation's state does not allow the action.
"""

from dataclasses import replace

from leaseforge.features.bulk import actions as engine
from leaseforge.features.bulk.error_titles import describe_selected_errors
from leaseforge.features.bulk.model import BulkOperation, BulkPace, BulkRequest
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.query import JobQuery
from leaseforge.observability import log_events
from leaseforge.store.call import Plan
from leaseforge_control.actions.bulk_permissions import check_bulk_permission, limit_request
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.task_access import authorize_move
from leaseforge_control.background.wakeup import WakeupEvent
from leaseforge_control.reads.limited_store import touched_queues

MAX_AUDITED_QUERY = 500


async def create_operation(
    context: ActionContext, operation_id: str, request: BulkRequest, *, wakeup: WakeupEvent, is_draft: bool = False
) -> BulkOperation:
    """Creates an operation and starts to collect its jobs. It changes no job before it is run.

    A repeated call with the same id returns the same operation. Raises BadInput, QueueNotFound, TooManyOperations,
    TooManyOwnOperations, or IdempotencyConflict if the id was used with a different action or query.
    """
    request = replace(request, query=await context.limited_store.run(resolve_query(request.query)))
    engine.check_request(request)
    request = await limit_request(context.store, context.identity, request)
    _authorize(context, request)
    if request.change.to_queue is not None:
        await authorize_move(context, request.query, request.change.to_queue)
    titles = await context.limited_store.run(describe_selected_errors(request, with_messages=False))
    request = replace(request, about=titles)
    about = {"about": request.about} if request.about else {}
    context.note(action=request.action, **audit_fields(request.query), **about)
    if change := str(request.change):
        context.note(change=change)
    operation = await context.store.run(engine.create_operation(operation_id, request, is_draft=is_draft))
    wakeup.set()
    context.note(operation=operation.id)
    context.finish(log_events.BULK_CREATED, operation=operation.id, action=request.action)
    return operation


def audit_fields(query: JobQuery) -> dict[str, str | int]:
    """Shortens a long query for the audit trail. The operation keeps all of it."""
    if len(text := str(query)) <= MAX_AUDITED_QUERY:
        return {"q": text}
    return {"q": str(query.without("id"))[:MAX_AUDITED_QUERY] + "…", "ids": len(query.values("id"))}


async def run_operation(
    context: ActionContext, operation_id: str, *, wakeup: WakeupEvent, pace: BulkPace | None = None
) -> BulkOperation:
    """Starts the operation, or continues it after a pause. A running one keeps its pace."""
    if pace and pace.pause_after:
        context.note(pause_after=pace.pause_after)
    plan = engine.run_operation(operation_id, user=context.identity.username, reason=context.reason, pace=pace)
    operation = await _run(context, log_events.BULK_RUN, operation_id, plan)
    wakeup.set()
    return operation


async def pause_operation(context: ActionContext, operation_id: str) -> BulkOperation:
    """Stops the operation until it is run again."""
    plan = engine.pause_operation(operation_id, user=context.identity.username, reason=context.reason)
    return await _run(context, log_events.BULK_PAUSED, operation_id, plan)


async def discard_operation(context: ActionContext, operation_id: str) -> BulkOperation:
    """Ends an operation that was never run."""
    plan = engine.discard_operation(operation_id, user=context.identity.username)
    return await _run(context, log_events.BULK_ABORTED, operation_id, plan)


async def abort_operation(context: ActionContext, operation_id: str) -> BulkOperation:
    """Ends the operation. Jobs it has already changed stay changed."""
    plan = engine.abort_operation(operation_id, user=context.identity.username, reason=context.reason)
    return await _run(context, log_events.BULK_ABORTED, operation_id, plan)


def _authorize(context: ActionContext, request: BulkRequest) -> None:
    check_bulk_permission(context.identity, request)
    context.authorize(*touched_queues(request))


async def _run(context: ActionContext, event: str, operation_id: str, plan: Plan[BulkOperation]) -> BulkOperation:
    _authorize(context, (await context.limited_store.run(engine.get_operation(operation_id))).order)
    operation = await context.store.run(plan)
    counts = operation.counts
    context.note(action=operation.order.action, state=operation.state, total=counts.total, done=counts.done)
    context.note(run=operation.run, **audit_fields(operation.order.query))
    context.finish(event, operation=operation.id, done=counts.done, total=counts.total)
    return operation
