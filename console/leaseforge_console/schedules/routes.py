"""The schedule pages and their actions."""

from contextlib import suppress
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery

from leaseforge.features.schedules.actions import get_schedule, list_schedules
from leaseforge.features.schedules.model import ScheduleInfo, SchedulePage
from leaseforge.model.errors import BadInput, FieldProblem, ScheduleInCode, ScheduleNotFound
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.context import Ctx, RequestContext
from leaseforge_console.filters import plural
from leaseforge_console.flash import Link
from leaseforge_console.forms import by_field
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.paths import HOME
from leaseforge_console.schedules import views
from leaseforge_console.schedules.form import ScheduleForm, parse_until
from leaseforge_console.schedules.views import ScheduleView
from leaseforge_console.tables import TableQuery
from leaseforge_control.actions import catalog
from leaseforge_control.actions import schedules as actions
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

_LIST = f"{HOME}/schedules"
_PAGE = PageInfo("Schedules", "schedules")


async def _load_page(store: Store, _snapshot: Snapshot, queue: str, offset: int) -> SchedulePage:
    return await store.run(list_schedules(queue=queue or None, offset=offset, limit=views.PAGE_SIZE, runs=24))


async def _load_schedule(store: Store, _snapshot: Snapshot, name: str, queue: str | None) -> ScheduleInfo:
    return await store.run(get_schedule(name, queue=queue))


@get("/schedules", **permission(Permission.SCHEDULES_READ))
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
async def new_schedule(ctx: Ctx) -> Response[Any]:
    """Shows the empty form. Its path is outside /schedules, where any word can be a name."""
    return await ctx.render("schedules/edit.html", ScheduleForm.empty(), _PAGE)


@get("/schedules/{schedule:str}/edit", **confirms(catalog.SCHEDULE_SAVE))
async def edit_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Shows the form of a stored schedule."""
    return await ctx.render("schedules/edit.html", await _stored_form(ctx, schedule, queue), _PAGE)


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
    return await ctx.render("schedules/edit.html", form, _PAGE)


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
    ctx.identity.require_queues(info.queue)
    if info.is_declared:
        raise ScheduleInCode(name)
    return ScheduleForm.of(info, with_payload=ctx.identity.can(Permission.PAYLOADS_READ))


async def _save(ctx: RequestContext, form: ScheduleForm) -> Response[Any]:
    form.fill(await ctx.form())
    if form.errors:
        return await ctx.render("schedules/edit.html", form, _PAGE, status=409)
    name = form.values["name"]
    try:
        if form.stored is None:
            await _check_name_is_free(ctx.store, name)
        info = await actions.save_schedule(ctx.action, name, form.to_job(ctx.user), form.to_schedule())
    except BadInput as error:
        form.errors = by_field(error)
        return await ctx.render("schedules/edit.html", form, _PAGE, status=422)
    except QueueNotPermitted as error:
        form.errors = {"queue": await ctx.explain_refusal(error)}
        return await ctx.render("schedules/edit.html", form, _PAGE, status=403)
    return ctx.redirect(HOME + ScheduleView(info).path(), f"Saved {name}.")


async def _check_name_is_free(store: Store, name: str) -> None:
    with suppress(ScheduleNotFound):
        await store.run(get_schedule(name))
        raise BadInput([FieldProblem("name", "a schedule with this name exists. Edit it, or choose another name")])


@get("/schedules/{schedule:str}/pause", **confirms(catalog.SCHEDULE_PAUSE))
async def confirm_pause(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Asks for the end of the pause."""
    page = views.PauseDialog(ScheduleView(await ctx.reader.run(get_schedule(schedule, queue=queue))))
    return await ctx.render_dialog("schedules/confirm_pause.html", page, _PAGE)


@post("/schedules/{schedule:str}/pause", **performs(catalog.SCHEDULE_PAUSE))
async def pause_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Pauses a schedule, with or without an end."""
    form = await ctx.form()
    view = ScheduleView(await ctx.reader.run(get_schedule(schedule, queue=queue)))
    try:
        until = parse_until(form.text("until")) if form.text("until") else None
        await actions.pause_schedule(ctx.action, schedule, queue, until)
    except BadInput as error:
        page = views.PauseDialog(view, form.text("until"), form.text("reason"), " ".join(by_field(error).values()))
        return await ctx.render_dialog("schedules/confirm_pause.html", page, _PAGE, status=422)
    resume = Link("Resume", view.path("/resume"), is_post=True)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Paused {schedule}.", link=resume)


@get("/pause-schedules", **confirms(catalog.SCHEDULE_PAUSE_ALL))
async def confirm_pause_all(ctx: Ctx) -> Response[Any]:
    """Asks for the end of a pause of all schedules."""
    ctx.identity.require_queues(ALL_QUEUES)
    return await ctx.render_dialog("schedules/confirm_pause_all.html", views.PauseDialog(None), _PAGE)


@post("/pause-schedules", **performs(catalog.SCHEDULE_PAUSE_ALL))
async def pause_all(ctx: Ctx) -> Response[Any]:
    """Pauses all schedules until a given time. They then resume automatically."""
    form = await ctx.form()
    try:
        count = await actions.pause_all_schedules(ctx.action, parse_until(form.text("until")))
    except BadInput as error:
        page = views.PauseDialog(None, form.text("until"), form.text("reason"), " ".join(by_field(error).values()))
        return await ctx.render_dialog("schedules/confirm_pause_all.html", page, _PAGE, status=422)
    return ctx.redirect(_LIST, f"Paused {plural(count, 'schedule')}.")


@get("/resume-schedules", **confirms(catalog.SCHEDULE_RESUME_ALL))
async def confirm_resume_all(ctx: Ctx) -> Response[Any]:
    """Names the schedules that "Resume all" resumes."""
    ctx.identity.require_queues(ALL_QUEUES)
    paused = [info for info in await actions.list_all_schedules(ctx.store) if info.paused_until]
    return await ctx.render_dialog("schedules/confirm_resume_all.html", paused, _PAGE)


@post("/resume-schedules", **performs(catalog.SCHEDULE_RESUME_ALL))
async def resume_all(ctx: Ctx) -> Response[Any]:
    """Resumes the schedules that are paused until a time."""
    return ctx.redirect(_LIST, f"Resumed {plural(await actions.resume_all_schedules(ctx.action), 'schedule')}.")


@get("/schedules/{schedule:str}/resume", **confirms(catalog.SCHEDULE_RESUME))
async def confirm_resume(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Repeats who paused the schedule, and why."""
    view = ScheduleView(await ctx.reader.run(get_schedule(schedule, queue=queue)))
    return await ctx.render_dialog("schedules/confirm_resume.html", view, _PAGE)


@post("/schedules/{schedule:str}/resume", **performs(catalog.SCHEDULE_RESUME))
async def resume_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Ends a pause."""
    await actions.resume_schedule(ctx.action, schedule, queue)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Resumed {schedule}.")


@post("/schedules/{schedule:str}/run", **performs(catalog.SCHEDULE_RUN))
async def run_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Adds a run now."""
    run = await actions.run_schedule(ctx.action, schedule, queue, (await ctx.form()).text("action_id") or None)
    back = ctx.page_behind_dialog(_LIST)
    if run.job_id is None:
        return ctx.refuse(back, f"{schedule} did not run: its previous job has not finished.")
    return ctx.redirect(back, f"Enqueued a run of {schedule}.", link=Link("Open job", f"/jobs/{run.job_id}"))


@post("/schedules/{schedule:str}/skip", **performs(catalog.SCHEDULE_SKIP))
async def skip_next_run(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Skips one run."""
    await actions.skip_next_run(ctx.action, schedule, queue, (await ctx.form()).text("action_id") or None)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Skipped the next run of {schedule}.")


@get("/schedules/{schedule:str}/delete", **confirms(catalog.SCHEDULE_DELETE))
async def confirm_delete(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Asks before deleting."""
    page = ScheduleView(await ctx.reader.run(get_schedule(schedule, queue=queue)))
    return await ctx.render_dialog("schedules/confirm_delete.html", page, _PAGE)


@post("/schedules/{schedule:str}/delete", **performs(catalog.SCHEDULE_DELETE))
async def delete_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Deletes a schedule. Its jobs stay."""
    await actions.delete_schedule(ctx.action, schedule, queue)
    return ctx.redirect(_LIST, f"Deleted {schedule}.")


routes = [
    show_schedules,
    show_schedule,
    new_schedule,
    edit_schedule,
    preview_times,
    preview_form,
    create_schedule,
    update_schedule,
    confirm_pause,
    pause_schedule,
    confirm_pause_all,
    pause_all,
    confirm_resume_all,
    resume_all,
    confirm_resume,
    resume_schedule,
    run_schedule,
    skip_next_run,
    confirm_delete,
    delete_schedule,
]
