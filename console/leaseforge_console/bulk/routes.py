"""Bulk operations: count the jobs, confirm, follow the progress, pause and abort."""

import asyncio
import hashlib
import time
from dataclasses import replace
from typing import Annotated, Any
from urllib.parse import urlencode

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery, QueryParameter
from litestar.response import Redirect

from leaseforge.core.queries.error_groups import get_error_group
from leaseforge.core.queries.jobs import Page
from leaseforge.core.queries.restorable import DeletionPeriod, find_restorable
from leaseforge.features.bulk.actions import check_request, get_operation, list_operations
from leaseforge.features.bulk.calls import keep_call
from leaseforge.features.bulk.effects import describe_effects
from leaseforge.features.bulk.error_titles import add_messages
from leaseforge.features.bulk.model import (
    REPLAY_ACTIONS,
    RUN_ACTIONS,
    BulkAction,
    BulkChange,
    BulkOperation,
    BulkRequest,
    BulkState,
)
from leaseforge.features.bulk.results import (
    count_last_attempts,
    count_results,
    count_trial_results,
    find_fast_queues,
    list_retrying,
    read_sample,
)
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem, TooManyOwnOperations
from leaseforge.model.query import parse_query
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.bulk import forms, views
from leaseforge_console.bulk.views import OperationView
from leaseforge_console.formatting.filters import plural
from leaseforge_console.formatting.tables import offset_pager
from leaseforge_console.web import edits, htmx, undo
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import FormData, by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_console.web.paths import HOME
from leaseforge_console.web.selection import query_form
from leaseforge_control.actions import bulk as actions
from leaseforge_control.actions import catalog
from leaseforge_control.actions.bulk_permissions import check_bulk_permission, limit_request
from leaseforge_control.background.wakeup import WakeupEvent
from leaseforge_control.jobs.arguments import add_arguments
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.reads.visibility import limit

PAGE_SIZE = 50
COUNT_WAIT_S = 2.5
"""If counting takes longer, the page of the operation opens instead of the confirmation."""
DOUBLE_SUBMIT_S = 10
RESULTS_TTL_S = 5
MAX_EXAMPLES = 3
_STOPPING_ACTIONS = (BulkAction.CANCEL, BulkAction.DELETE, BulkAction.MOVE, BulkAction.RESCHEDULE)
"""Actions that come too late for a job that has run."""


async def _load_list(store: Store, _snapshot: Snapshot, tab: str, offset: int) -> Page[BulkOperation]:
    return await store.run(list_operations(views.TABS[tab][1], offset=offset, limit=PAGE_SIZE))


async def _read_view(store: Store, operation_id: str) -> OperationView:
    operation = await store.run(add_messages(await store.run(get_operation(operation_id))))
    started = await store.run(
        list_operations((BulkState.RUNNING, BulkState.PAUSED, BulkState.STOPPED), limit=limits.MAX_PAGE)
    )
    others = [each for each in started.items if each.id != operation.id and each.order.may_overlap(operation.order)]
    is_final = operation.order.action is BulkAction.DELETE and await undo.is_deletion_final(store)
    return OperationView(operation, others=[OperationView(each) for each in others], is_deletion_final=is_final)


async def _load_operation(store: Store, snapshot: Snapshot, operation_id: str, cache: TimedCache) -> OperationView:
    view = await _read_view(store, operation_id)
    operation = view.operation
    if operation.order.action is BulkAction.DELETE and operation.started_at:
        period = DeletionPeriod(operation.id, operation.started_at, operation.ended_at or snapshot.now)
        return replace(view, can_undo=bool(await store.run(find_restorable(operation.queues, [period]))))
    if operation.order.action not in RUN_ACTIONS:
        return view
    key = ("results", operation.id, operation.state, operation.run)
    ttl_s = RESULTS_TTL_S if operation.counts.taken > len(operation.sample) else 0
    results = await cache.get(key, lambda: read_results(store, operation), ttl_s=ttl_s)
    return replace(view, states=results.states, trial_states=results.trial_states)


async def read_results(store: Store, operation: BulkOperation) -> OperationView:
    """Counts the states of the jobs that ran again. After a trial it also counts them for each error."""
    view = OperationView(operation, await store.run(count_results(operation)))
    if view.is_trial_over and view.has_several_errors:
        return replace(view, trial_states=await store.run(count_trial_results(operation)))
    return view


@get("/operations", before_request=refuse_unknown(), **permission(Permission.JOBS_READ))
async def show_operations(
    ctx: Ctx, tab: Annotated[str, QueryParameter(name="state")] = "", offset: FromQuery[int] = 0
) -> Response[Any]:
    """Lists the operations of the last 7 days."""
    if tab not in views.TABS:
        raise BadInput([FieldProblem("state", f"must be one of {', '.join(filter(None, views.TABS))}")])

    def build(_snapshot: Snapshot, page: Page[BulkOperation]) -> views.OperationList:
        pager = offset_pager(f"/operations?state={tab}", page.offset, PAGE_SIZE, page.total, "operation")
        tabs = {name: label for name, (label, _) in views.TABS.items()}
        return views.OperationList([OperationView(each) for each in page.items], tab, tabs, pager)

    topic = Topic(_load_list, (tab, min(max(offset, 0), limits.MAX_OPERATIONS)))
    return await ctx.render_live("bulk/index.html", LivePage(topic, PageInfo("Operations", "operations"), build))


@get("/operations/{operation_id:str}", **permission(Permission.JOBS_READ))
async def show_operation(ctx: Ctx, operation_id: FromPath[str]) -> Response[Any]:
    """Shows progress and results. After a slow recount, the address has the choices of the previous dialog."""
    form = query_form(ctx)
    choices = _encode_choices(form) if form.has("recount") else ""

    def build(_snapshot: Snapshot, view: OperationView) -> OperationView:
        return view if view.operation.run else replace(view, choices=choices)

    topic = Topic(_load_operation, (operation_id, ctx.cache))
    return await ctx.render_live("bulk/show.html", LivePage(topic, PageInfo("Operation", "operations"), build))


def _encode_choices(form: FormData) -> str:
    """Returns the query string that carries the choices of a confirmation through a recount."""
    return "?" + urlencode({"recount": 1} | {name: form.text(name) for name in ("how", "rate", "stop_at")})


@get("/operations/new", **confirms(catalog.BULK_CREATE))
async def new_operation(ctx: Ctx, action: FromQuery[BulkAction], q: FromQuery[str] = "") -> Response[str]:
    """The target of links to a bulk action. It creates nothing."""
    request = BulkRequest(action, parse_query(q), ctx.user)
    if action not in forms.CHANGE_FIELDS:
        check_request(request)
    return await _render_new(ctx, request)


async def _render_new(
    ctx: RequestContext, request: BulkRequest, value: str = "", error: str = "", status: int = 422
) -> Response[str]:
    request = await limit_request(ctx.store, ctx.identity, request)
    check_bulk_permission(ctx.identity, request)
    snapshot = await ctx.snapshot()
    title = f"{views.WORDING[request.action][0]} {views.job_noun(request)}s"
    queues = [queue.name for queue in snapshot.queues]
    field = forms.CHANGE_FIELDS.get(request.action, "")
    page = views.NewDialog(title, request, views.describe_scope(request), queues, field, value, error)
    return await ctx.render_dialog(
        "bulk/new.html", page, PageInfo(title, "operations"), snapshot, status=status if error else 200
    )


@post("/operations", **performs(catalog.BULK_CREATE))
async def create_operation(ctx: Ctx, bulk_wakeup: NamedDependency[WakeupEvent]) -> Response[Any]:
    """Counts the selected jobs and opens the confirmation. It changes no job.

    A single selected job gets that job's dialog.
    """
    form = await ctx.form()
    request = forms.read_request(form, ctx.user)
    if request is None:
        return ctx.refuse(ctx.current_page(), "Select at least one job.")
    if job_id := forms.read_only_job(form):
        verb = BulkAction.DELETE if request.action is BulkAction.ERASE else request.action
        return _open_dialog(ctx, f"{HOME}/jobs/{job_id}/{verb}{'?state=dead' if request.is_move_of_dead_jobs else ''}")
    if name := forms.CHANGE_FIELDS.get(request.action):
        if not (value := form.text(name)):
            return await _render_new(ctx, request)
        try:
            request = replace(request, change=forms.read_change(name, value))
            check_request(request)
            ctx.identity.require_queues(*filter(None, [request.change.to_queue]))
        except QueueNotPermitted as error:
            message = await ctx.explain_refusal(error)
            return await _render_new(ctx, replace(request, change=BulkChange()), value, message, 403)
        except BadInput as error:
            return await _render_new(
                ctx, replace(request, change=BulkChange()), value, " ".join(by_field(error).values())
            )
    return await _count_jobs(ctx, request, bulk_wakeup)


async def _count_jobs(
    ctx: RequestContext, request: BulkRequest, wakeup: WakeupEvent, choices: str = ""
) -> Response[Any]:
    operation_id = await _choose_id(ctx.store, await limit_request(ctx.store, ctx.identity, request))
    try:
        await actions.create_operation(ctx.action, operation_id, request, wakeup=wakeup, is_draft=True)
    except TooManyOwnOperations as error:
        return refuse_operation(ctx, error)
    operation = await wait_for_operation(ctx.store, operation_id, BulkState.COLLECTING)
    if operation.state is not BulkState.READY:
        await ctx.store.run(keep_call(operation_id))  # the user may leave its page and look for it later
        return ctx.redirect(_page_of(operation_id) + choices)
    return _open_dialog(ctx, f"{_page_of(operation_id)}/run{choices}")


def refuse_operation(ctx: RequestContext, error: TooManyOwnOperations) -> Response[Any]:
    """Leads to the user's open operations."""
    message = f"You have {len(error.own)} open operations. Finish or discard one first."
    return ctx.refuse(f"{HOME}/operations?state=open", message)


def _open_dialog(ctx: RequestContext, path: str) -> Response[Any]:
    """Htmx follows a plain redirect, so the dialog opens on the current page."""
    return Redirect(ctx.console.settings.root_path + path, status_code=htmx.SEE_OTHER)


async def wait_for_operation(store: Store, operation_id: str, state: BulkState) -> BulkOperation:
    """Returns the operation when it has left this state, or after `COUNT_WAIT_S`."""
    deadline = time.monotonic() + COUNT_WAIT_S
    operation = await store.run(get_operation(operation_id))
    while operation.state is state and time.monotonic() < deadline:
        await asyncio.sleep(0.03)
        operation = await store.run(get_operation(operation_id))
    return operation


async def _choose_id(store: Store, request: BulkRequest) -> str:
    """Returns the same id for a form that is submitted twice, and otherwise a new one."""
    now = time.time()
    recent = await store.run(list_operations(limit=limits.MAX_PAGE, with_drafts=True))
    last = next((each for each in recent.items if _form_key(each.order) == _form_key(request)), None)
    if last and not last.run and not last.state.is_over and now - last.as_of_ms / 1000 < DOUBLE_SUBMIT_S:
        return last.id
    return hashlib.sha256(repr((_form_key(request), now // 60, last and last.id)).encode()).hexdigest()[:32]


def _form_key(request: BulkRequest) -> tuple[object, ...]:
    return request.created_by, request.action, str(request.query), request.groups, request.change


@get("/operations/{operation_id:str}/run", **confirms(catalog.BULK_RUN))
async def confirm_run(
    ctx: Ctx, operation_id: FromPath[str], is_recount: Annotated[bool, QueryParameter(name="recount")] = False
) -> Response[Any]:
    """Asks before starting or continuing. After a recount, the address has the choices of the previous dialog."""
    view = await _read_permitted(ctx, operation_id)
    if not view.can_run:
        return ctx.redirect(_page_of(operation_id))
    if not is_recount:
        return await _render_run(ctx, view, None, {})
    response = await _render_run(ctx, view, query_form(ctx), {})
    response.headers.update(htmx.dialog_headers())
    return response


@post("/operations/{operation_id:str}/run", **performs(catalog.BULK_RUN))
async def run_operation(
    ctx: Ctx, operation_id: FromPath[str], bulk_wakeup: NamedDependency[WakeupEvent]
) -> Response[Any]:
    """Starts or continues the operation. Asks again if the dialog is no longer true."""
    view, form = await _read_permitted(ctx, operation_id), await ctx.form()
    if view.operation.state in (BulkState.RUNNING, BulkState.DONE):
        return ctx.refuse(_page_of(operation_id), "This operation has already started.")
    if edits.is_outdated(form.text("seen"), str(view.operation.run)) and view.can_run:
        question = f"{view.operation.run_by} ran this operation in the meantime. Confirm again to continue it."
        return await _render_run(ctx, view, form, {"form": question})
    left_out = forms.read_left_out_errors(form, view.operation)
    leaves_out_children = view.can_leave_out_children and form.text("without_children")
    is_discarded = view.operation.is_draft and view.operation.state is BulkState.ABORTED
    if left_out or leaves_out_children or is_discarded:
        request = forms.without_errors(view.operation, left_out)
        if request is None:
            return await _render_run(ctx, view, form, {"form": "Select at least one error."})
        if leaves_out_children:
            request = forms.without_children(request)
        if not is_discarded:
            await actions.discard_operation(ctx.action, operation_id)
        request = replace(request, created_by=ctx.user, reason=ctx.action.reason)
        return await _count_jobs(
            ctx, request, bulk_wakeup, _encode_choices(form) + ("&expired=1" if is_discarded else "")
        )
    pace, errors = forms.read_run(form, view.operation)
    if set(view.running_others) - set(form.text("others", limit=10_000).split(",")):
        errors["form"] = "Another operation has started on these jobs. Confirm again to continue."
    if view.is_deletion_final and not form.text("final"):
        errors["form"] = undo.FILLED_UP
    if errors:
        return await _render_run(ctx, view, form, errors)
    await actions.run_operation(ctx.action, operation_id, wakeup=bulk_wakeup, pace=pace)
    return ctx.redirect(_page_of(operation_id), "Operation started.")


async def _render_run(
    ctx: RequestContext, view: OperationView, form: FormData | None, errors: dict[str, str]
) -> Response[str]:
    operation = view.operation
    snapshot, risk = await ctx.snapshot(), []
    keys = operation.order.query.values("group")
    is_one_error = operation.order.action in REPLAY_ACTIONS and len(keys) == len(operation.queues) == 1
    if is_one_error and (group := await ctx.store.run(get_error_group(operation.queues[0], keys[0]))):
        risk = views.describe_risk(group, (worker.release for worker in snapshot.workers_of(group.queue)))
    examples = views.choose_examples(await ctx.reader.run(add_arguments(await ctx.store.run(read_sample(operation)))))
    warnings = await _find_warnings(ctx.store, operation, snapshot)
    if form and form.has("expired"):
        warnings.insert(
            0, ("The earlier count has expired.", "Nothing was changed. Check this count and confirm again.")
        )
    page = views.RunDialog(
        view,
        risk,
        examples[:MAX_EXAMPLES],
        forms.shown_pace(operation, form),
        forms.count_to_type(operation),
        form,
        errors,
        warnings,
    )
    return await ctx.render_dialog(
        "bulk/confirm_run.html", page, PageInfo(view.title, "operations"), snapshot, status=422 if errors else 200
    )


async def _find_warnings(store: Store, operation: BulkOperation, snapshot: Snapshot) -> list[tuple[str, str]]:
    """Returns the title and the text of each reason not to run these jobs now."""
    warnings = describe_effects(operation)
    if operation.order.action is BulkAction.PROMOTE:
        jobs, is_complete = await store.run(list_retrying(operation))
        if count := await store.run(count_last_attempts(jobs)):
            title = f"{'' if is_complete else 'At least '}{plural(count, 'job is on its', 'jobs are on their')}"
            warnings.append((f"{title} last attempt.", "A job that fails its last attempt is dead."))
    if operation.order.action in _STOPPING_ACTIONS and operation.counts.ready:
        served = [queue for queue in operation.queues if snapshot.workers_of(queue)]
        if fast := await store.run(find_fast_queues(served)):
            title = f"Jobs start quickly in {fast[0] if len(fast) == 1 else plural(len(fast), 'queue')}."
            warnings.append((title, "Many can run before this action reaches them. Pause the queue first."))
    paused = [queue.name for queue in snapshot.queues if queue.paused and queue.name in operation.queues]
    if paused and operation.order.action in RUN_ACTIONS:
        title = f"{paused[0]} is paused." if len(paused) == 1 else f"{len(paused):,} queues are paused."
        warnings.append((title, "Jobs run only after the pause, so their failures cannot stop this operation."))
    return warnings


@post("/operations/{operation_id:str}/pause", **performs(catalog.BULK_PAUSE))
async def pause_operation(ctx: Ctx, operation_id: FromPath[str]) -> Response[Any]:
    """Pauses a running operation."""
    await actions.pause_operation(ctx.action, operation_id)
    return ctx.redirect(_page_of(operation_id), "Operation paused.")


@post("/operations/{operation_id:str}/discard", **performs(catalog.BULK_ABORT))
async def discard_operation(ctx: Ctx, operation_id: FromPath[str]) -> Response[Any]:
    """Discards an operation that was never run. Closing the confirmation does this too, so it shows no toast."""
    await actions.discard_operation(ctx.action, operation_id)
    return ctx.redirect(_page_of(operation_id))


@get("/operations/{operation_id:str}/abort", **confirms(catalog.BULK_ABORT))
async def confirm_abort(ctx: Ctx, operation_id: FromPath[str]) -> Response[str]:
    """Asks before aborting."""
    view = await _read_permitted(ctx, operation_id)
    return await ctx.render_dialog("bulk/confirm_abort.html", view, PageInfo("Abort operation", "operations"))


@post("/operations/{operation_id:str}/abort", **performs(catalog.BULK_ABORT))
async def abort_operation(ctx: Ctx, operation_id: FromPath[str]) -> Response[Any]:
    """Ends the operation. Changed jobs stay changed."""
    await actions.abort_operation(ctx.action, operation_id)
    return ctx.redirect(ctx.page_behind_dialog(_page_of(operation_id)), "Operation aborted.")


async def _read_permitted(ctx: RequestContext, operation_id: str) -> OperationView:
    view = limit(ctx.identity, await _read_view(ctx.store, operation_id))
    check_bulk_permission(ctx.identity, view.operation.order)
    return view


def _page_of(operation_id: str) -> str:
    return f"{HOME}/operations/{operation_id}"


routes = [
    show_operations,
    show_operation,
    new_operation,
    create_operation,
    confirm_run,
    run_operation,
    pause_operation,
    discard_operation,
    confirm_abort,
    abort_operation,
]
