"""Steering one bulk operation: run it (on), pause, drop it before it began, abort it."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.bulk.actions import get_operation
from leaseforge.bulk.model import BulkOperation, BulkState
from leaseforge_api.actions import bulk as actions
from leaseforge_api.background.wakeup import WakeupEvent
from leaseforge_auth.access.bulk import BULK_PERMISSIONS, check_bulk_permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.filters import plural
from leaseforge_console.layout import PageInfo
from leaseforge_console.pages.operations import load, meeting, place_of
from leaseforge_console.paths import HOME
from leaseforge_console.views import operation as view
from leaseforge_console.views.bulk_words import VERBS, jobs_of
from leaseforge_console.views.operation_start import start_sent

_FIELDS = ("rate", "stop_at", "word", "known", "reason")


@post("/operations/{operation_id:str}/run", **permission(*BULK_PERMISSIONS, audit="bulk.run"))
async def run_operation(
    ctx: NamedDependency[RequestContext], bulk_wakeup: NamedDependency[WakeupEvent], operation_id: FromPath[str]
) -> Response[Any]:
    """Lets it act, or go on. Sent twice it begins once; where somebody else has begun on these jobs it asks again."""
    operation = await _steerable(ctx, operation_id)
    form = await ctx.form()
    sent = {name: form.text(name) for name in _FIELDS}
    if operation.state is BulkState.RUNNING:
        return _on(ctx, operation, f"It runs already: {operation.run_by} has begun it.")
    pace, problems = start_sent(operation, await meeting(ctx.store, operation), sent)
    if problems:
        return await _ask_again(ctx, operation, sent, problems)
    operation = await actions.run_operation(ctx.action, operation_id, wakeup=bulk_wakeup, pace=pace)
    doing = VERBS[operation.order.action].doing.capitalize()
    return _on(ctx, operation, f"{doing} {jobs_of(operation)}.")


@post("/operations/{operation_id:str}/pause", **permission(*BULK_PERMISSIONS, audit="bulk.pause"))
async def pause_operation(ctx: NamedDependency[RequestContext], operation_id: FromPath[str]) -> Response[Any]:
    """No further job is touched once this has answered."""
    operation = await actions.pause_operation(ctx.action, operation_id)
    return _on(ctx, operation, f"Paused after {_taken(operation)}.")


@post("/operations/{operation_id:str}/discard", **permission(*BULK_PERMISSIONS, audit="bulk.abort"))
async def discard_operation(ctx: NamedDependency[RequestContext], operation_id: FromPath[str]) -> Response[Any]:
    """Drops what was counted and never run. Where somebody has run it meanwhile it is refused."""
    operation = await actions.discard_operation(ctx.action, operation_id)
    on_screen = ctx.current_page()
    is_own_page = on_screen.startswith(f"{HOME}/operations/{operation_id}")
    return ctx.redirect(f"{HOME}/operations" if is_own_page else on_screen, f"Left {jobs_of(operation)} as they were.")


@get("/operations/{operation_id:str}/abort", **permission(*BULK_PERMISSIONS))
async def confirm_abort(ctx: NamedDependency[RequestContext], operation_id: FromPath[str]) -> Response[str]:
    """Says what stays done and what is left as it was."""
    await _steerable(ctx, operation_id)
    snapshot = await ctx.snapshot()
    page = view.build(*await load(ctx.store, snapshot, operation_id), snapshot)
    place = PageInfo(f"Abort: {page.title}", "operations")
    return await ctx.render("pages/operations/abort.html", page, place, snapshot)


@post("/operations/{operation_id:str}/abort", **permission(*BULK_PERMISSIONS, audit="bulk.abort"))
async def abort_operation(ctx: NamedDependency[RequestContext], operation_id: FromPath[str]) -> Response[Any]:
    """Ends it: no further job is touched once this has answered."""
    operation = await actions.abort_operation(ctx.action, operation_id)
    return _on(ctx, operation, f"Aborted after {_taken(operation)}. What was done stays done.")


async def _steerable(ctx: RequestContext, operation_id: str) -> BulkOperation:
    """The operation. Raises BulkNotFound, and NotPermitted for whoever may not act on its jobs one by one."""
    operation = await ctx.store.run(get_operation(operation_id))
    check_bulk_permission(ctx.identity, operation.order)
    return operation


async def _ask_again(
    ctx: RequestContext, operation: BulkOperation, sent: dict[str, str], problems: dict[str, str]
) -> Response[str]:
    """The confirmation in the place of the one that was sent, with what is wrong about it."""
    snapshot = await ctx.snapshot()
    page = view.build(operation, await meeting(ctx.store, operation), snapshot, sent=sent, problems=problems)
    place = place_of(operation.id, page.title)
    return await ctx.render_dialog("pages/operations/show.html", page, place, snapshot, status=422)


def _on(ctx: RequestContext, operation: BulkOperation, told: str) -> Response[Any]:
    return ctx.redirect(f"{HOME}/operations/{operation.id}", told)


def _taken(operation: BulkOperation) -> str:
    return f"{operation.counts.taken:,} of {plural(operation.counts.total, 'job')}"
