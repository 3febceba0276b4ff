"""The schedule pages, and the form that creates and edits a schedule."""

import asyncio
from contextlib import suppress
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery

from leaseforge.features.schedules.actions import get_schedule, list_schedules
from leaseforge.features.schedules.model import ScheduleInfo, SchedulePage
from leaseforge.model.errors import BadInput, FieldProblem, ScheduleInCode, ScheduleNotFound
from leaseforge.model.limits import MAX_TYPE_BYTES
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.formatting.tables import TableQuery
from leaseforge_console.formatting.task_defaults import read_task_defaults
from leaseforge_console.job_detail.views import find_blocker
from leaseforge_console.schedules import action_routes, views
from leaseforge_console.schedules.form import ScheduleForm
from leaseforge_console.schedules.views import ScheduleView
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Flash
from leaseforge_console.web.forms import by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_console.web.paths import HOME
from leaseforge_console.web.payload_schema import check_schema
from leaseforge_control.actions import catalog
from leaseforge_control.actions import schedules as actions
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

_PAGE = PageInfo("Schedules", "schedules")


async def _load_page(store: Store, _snapshot: Snapshot, queue: str, offset: int) -> SchedulePage:
    return await store.run(list_schedules(queue=queue or None, offset=offset, limit=views.PAGE_SIZE, runs=24))


async def _load_schedule(store: Store, _snapshot: Snapshot, name: str, queue: str | None) -> ScheduleInfo:
    return await store.run(get_schedule(name, queue=queue))


@get("/schedules", before_request=refuse_unknown(), **permission(Permission.SCHEDULES_READ))
async def show_schedules(
    ctx: Ctx, table_query: NamedDependency[TableQuery], queue: FromQuery[str] = ""
) -> Response[Any]:
    """Shows one page of schedules and their runs of today."""
    args = (queue, table_query.offset)
    page = LivePage(Topic(_load_page, args), _PAGE, lambda snapshot, found: views.schedule_list(snapshot, found, *args))
    return await ctx.render_live("schedules/index.html", page)


@get("/schedules/{schedule:str}", **permission(Permission.SCHEDULES_READ))
async def show_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Shows a schedule with its last 50 runs."""
    page = LivePage(Topic(_load_schedule, (schedule, queue)), PageInfo(schedule, "schedules"), views.schedule_view)
    return await ctx.render_live("schedules/show.html", page)


@get("/new-schedule", **confirms(catalog.SCHEDULE_SAVE))
async def new_schedule(ctx: Ctx, type: FromQuery[str] = "", queue: FromQuery[str] = "") -> Response[Any]:
    """Shows the empty form. Its path is outside /schedules, where any word can be a name."""
    form = ScheduleForm.empty()
    form.values.update(type=type.strip()[:MAX_TYPE_BYTES], queue=queue.strip()[:64])
    return await _render_form(ctx, form)


@get("/schedules/{schedule:str}/edit", **confirms(catalog.SCHEDULE_SAVE))
async def edit_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Shows the form of a stored schedule."""
    return await _render_form(ctx, await _stored_form(ctx, schedule, queue))


@get("/schedule-preview", **permission(Permission.SCHEDULES_READ))
async def preview_times(ctx: Ctx) -> Response[Any]:
    """Updates the preview while the user types."""
    form = ScheduleForm.empty()
    form.values.update(ctx.request.query_params.items())
    return ctx.render_fragment("schedules/_preview.html", form)


@post("/schedule-preview", **performs(catalog.SCHEDULE_PREVIEW))
async def preview_form(ctx: Ctx, schedule: FromQuery[str] = "", queue: FromQuery[str | None] = None) -> Response[Any]:
    """Shows the form again with a new preview, for browsers without JavaScript."""
    form = await _stored_form(ctx, schedule, queue) if schedule else ScheduleForm.empty()
    form.fill(await ctx.form())
    return await _render_form(ctx, form)


@post("/new-schedule", **performs(catalog.SCHEDULE_SAVE))
async def create_schedule(ctx: Ctx) -> Response[Any]:
    """Creates a schedule, unless its name is in use."""
    return await _save(ctx, ScheduleForm.empty())


@post("/schedules/{schedule:str}/edit", **performs(catalog.SCHEDULE_SAVE))
async def update_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Changes a schedule. Job options that the form lacks stay."""
    return await _save(ctx, await _stored_form(ctx, schedule, queue))


async def _stored_form(ctx: RequestContext, name: str, queue: str | None) -> ScheduleForm:
    info = await ctx.store.run(get_schedule(name, queue=queue))
    if info.is_declared:
        raise ScheduleInCode(name)
    defaults = await read_task_defaults(ctx.store, info.job.type, info.queue, is_schedule=True)
    return await asyncio.to_thread(
        ScheduleForm.of, info, defaults, with_payload=ctx.identity.can(Permission.PAYLOADS_READ)
    )


async def _render_form(ctx: RequestContext, form: ScheduleForm, *, status: int = 200) -> Response[Any]:
    form.defaults = await read_task_defaults(ctx.store, form.values["type"], form.values["queue"], is_schedule=True)
    return await ctx.render("schedules/edit.html", form, _PAGE, status=status)


async def _save(ctx: RequestContext, form: ScheduleForm) -> Response[Any]:
    sent = await ctx.form()
    form.fill(sent)
    if form.errors:
        return await _render_form(ctx, form, status=409)
    name = form.values["name"]
    try:
        if form.stored is None:
            await _check_name_is_free(ctx.store, name)
        job, when = await asyncio.to_thread(form.to_job, ctx.identity.creator), form.to_schedule()
        if form.needs_check(job) and (mismatches := await check_schema(ctx.store, sent, job.type, job.payload)):
            form.refuse_payload(mismatches)
            return await _render_form(ctx, form, status=422)
        info = await actions.save_schedule(ctx.action, name, job, when)
    except BadInput as error:
        form.errors = by_field(error)
        return await _render_form(ctx, form, status=422)
    except QueueNotPermitted as error:
        form.errors = {"queue": await ctx.explain_refusal(error)}
        return await _render_form(ctx, form, status=403)
    blocker = find_blocker(await ctx.snapshot(), info.queue, info.job.type)
    toast = Flash("bad" if blocker else "good", f"Saved {name}. {blocker}".strip())
    return ctx.redirect(HOME + ScheduleView(info).path(), toast)


async def _check_name_is_free(store: Store, name: str) -> None:
    with suppress(ScheduleNotFound):
        await store.run(get_schedule(name))
        raise BadInput([FieldProblem("name", "a schedule with this name exists. Edit it, or choose another name")])


routes = [
    show_schedules,
    show_schedule,
    new_schedule,
    edit_schedule,
    preview_times,
    preview_form,
    create_schedule,
    update_schedule,
    *action_routes.routes,
]
