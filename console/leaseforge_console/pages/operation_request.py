"""Asking for a bulk operation: that freezes its jobs and touches none of them.

Small ones are counted by the time the answer leaves, so the confirmation opens at once; the page of a larger one shows
how far the counting is.
"""

import asyncio
import hashlib
import time
from dataclasses import replace
from typing import Annotated, Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromQuery, QueryParameter
from litestar.response import Redirect

from leaseforge import limits
from leaseforge.bulk.actions import check_request, get_operation
from leaseforge.bulk.model import BulkAction, BulkGroup, BulkOperation, BulkRequest, BulkState
from leaseforge.errors import BadInput, BulkNotFound, FieldProblem, IdempotencyConflict, TooManyOwnOperations
from leaseforge.store.async_store import Store
from leaseforge_api.actions.bulk import create_operation, describe_error
from leaseforge_api.background.wakeup import WakeupEvent
from leaseforge_auth.access.bulk import BULK_PERMISSIONS, check_bulk_permission, limit_restore
from leaseforge_auth.access.route_access import permission
from leaseforge_console import htmx
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import FormData
from leaseforge_console.layout import PageInfo
from leaseforge_console.paths import HOME
from leaseforge_console.views import new_operation as view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import Chosen, JobList

COUNT_WAIT_S = 2.5
"""An answer is held back so long for the counting to end."""
_LOOK_EVERY_S = 0.03
_SAME_S = 10
"""A form sent twice within this asks for one operation."""


@get("/operations/new", **permission(*BULK_PERMISSIONS))
async def ask_anew(
    ctx: NamedDependency[RequestContext],
    asked: NamedDependency[Asked],
    action: FromQuery[str],
    of_list: Annotated[str, QueryParameter(name="list")] = "",
) -> Response[str]:
    """Where links lead that act on many: says what would be counted. Nothing is frozen yet."""
    chosen = _chosen(action, of_list, asked)
    snapshot = await ctx.snapshot()
    order = limit_restore(ctx.identity, chosen.order(ctx.user, snapshot.now))
    check_bulk_permission(ctx.identity, order)
    check_request(order)
    page = view.build(chosen, replace(order, about=await describe_error(ctx.store, order.query)))
    return await ctx.render("pages/operations/new.html", page, PageInfo(page.title, "operations"), snapshot)


@post("/operations", **permission(*BULK_PERMISSIONS, audit="bulk.create"))
async def ask_for_operation(
    ctx: NamedDependency[RequestContext], bulk_wakeup: NamedDependency[WakeupEvent]
) -> Response[Any]:
    """Freezes the chosen jobs and leads to the confirmation. Sent twice it asks for one operation.

    Who has too many that are not over is led to them.
    """
    sent = await ctx.form()
    chosen = _chosen_by(sent)
    if not chosen.ids and not chosen.groups and not sent.text("all"):
        return ctx.refuse(ctx.current_page(), "Tick at least one job or group, or all that match.")
    order = chosen.order(ctx.user, (await ctx.snapshot()).now)
    operation_id, order = await _deduplicate(ctx.store, order, chosen)
    try:
        operation = await create_operation(ctx.action, operation_id, order, wakeup=bulk_wakeup)
    except IdempotencyConflict:  # the same form, sent at the same moment
        operation = await ctx.store.run(get_operation(operation_id))
        ctx.audit(operation=operation.id)
    except TooManyOwnOperations as refusal:
        told = f"{len(refusal.own)} of your operations are not over: run or abort one of them first."
        return ctx.refuse(f"{HOME}/operations?state=open", told)
    path = f"/operations/{operation.id}"
    operation = await _counted(ctx.store, operation)
    if htmx.is_htmx(ctx.request) and operation.state is not BulkState.COLLECTING:
        # The confirmation opens as a dialog on the page it was asked for on.
        return Redirect(f"{ctx.console.settings.root_path}{HOME}{path}", status_code=htmx.SEE_OTHER)
    return ctx.redirect(HOME + path)


async def _deduplicate(store: Store, order: BulkRequest, chosen: Chosen) -> tuple[str, BulkRequest]:
    """Returns id and request of the operation that the same form created a moment ago, or a new id and `order`."""
    now = time.time()
    minute = int(now // 60)
    if now % 60 < _SAME_S and (before := await _waiting_of(store, order, chosen, minute - 1, now)):
        return before.id, before.order
    for number in range(limits.MAX_OPERATIONS):
        operation_id = _id_of(order.created_by, chosen, minute, number)
        try:
            made = await store.run(get_operation(operation_id))
        except BulkNotFound:
            return operation_id, order
        if _was_just_asked_for(made, now):
            return made.id, made.order
    raise BadInput([FieldProblem("action", "was asked for too often in this minute")])


async def _waiting_of(
    store: Store, order: BulkRequest, chosen: Chosen, minute: int, now: float
) -> BulkOperation | None:
    """What the same form asked for at the end of the minute, if it still waits."""
    for number in range(limits.MAX_OPERATIONS):
        try:
            made = await store.run(get_operation(_id_of(order.created_by, chosen, minute, number)))
        except BulkNotFound:
            return None
        if _was_just_asked_for(made, now):
            return made
    return None


def _was_just_asked_for(made: BulkOperation, now: float) -> bool:
    is_waiting = made.state in (BulkState.COLLECTING, BulkState.READY)
    return is_waiting and made.created_at is not None and now - made.created_at.timestamp() < _SAME_S


def _id_of(user: str, chosen: Chosen, minute: int, number: int) -> str:
    return hashlib.sha256(repr((user, chosen, minute, number)).encode()).hexdigest()[:32]


async def _counted(store: Store, operation: BulkOperation) -> BulkOperation:
    """The operation once it is counted, or as far as it is when the answer must leave."""
    until = time.monotonic() + COUNT_WAIT_S
    while operation.state is BulkState.COLLECTING and time.monotonic() < until:
        await asyncio.sleep(_LOOK_EVERY_S)
        operation = await store.run(get_operation(operation.id))
    return operation


def _chosen_by(sent: FormData) -> Chosen:
    """What the form of a list asks for. Raises BadInput."""
    within = sent.text("within")
    if within and not (within.isascii() and within.isdigit() and len(within) < 10):
        raise BadInput([FieldProblem("within", "must be a number of seconds")])
    names = ("q", "queue", "state", "group", "type", "tag", "text", "operation")
    asked = Asked(**{name: sent.text(name) for name in names}, within=int(within or 0))
    ids = () if sent.text("all") else sent.values("id", limit=limits.MAX_OPERATION_IDS)
    groups = () if sent.text("all") else sent.values("group_of", limit=limits.MAX_OPERATION_GROUPS)
    return _chosen(sent.text("action"), sent.text("list"), asked, ids, tuple(map(_group, groups)))


def _group(text: str) -> BulkGroup:
    """A ticked group, as its box names it: queue, slash, key."""
    queue, _, key = text.partition("/")
    return BulkGroup(queue, key)


def _chosen(
    action: str, of_list: str, asked: Asked, ids: tuple[str, ...] = (), groups: tuple[BulkGroup, ...] = ()
) -> Chosen:
    try:
        wanted = BulkAction(action)
    except ValueError as error:
        raise BadInput([FieldProblem("action", f"must be one of {', '.join(BulkAction)}")]) from error
    usual = {BulkAction.RETRY: JobList.DEAD, BulkAction.PROMOTE: JobList.DELAYED}.get(wanted, JobList.JOBS)
    try:
        return Chosen(wanted, JobList(of_list) if of_list else usual, asked.at(""), ids, groups)
    except ValueError as error:
        raise BadInput([FieldProblem("list", f"must be one of {', '.join(JobList)}")]) from error
