"""Dialogs and forms that pause, resume, run, skip and delete schedules."""

from dataclasses import replace
from typing import Any

from litestar import Response, get, post
from litestar.params import FromPath, FromQuery

from leaseforge.features.schedules.actions import find_schedule_queue, get_schedule
from leaseforge.model.errors import BadInput, ScriptFault
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_console.formatting.filters import plural, time_input
from leaseforge_console.schedules.views import DeleteDialog, ResumeAllDialog, ScheduleDialog, ScheduleView
from leaseforge_console.web import edits, htmx, pauses
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Link
from leaseforge_console.web.forms import by_field, parse_future_time
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions import schedules as actions

_LIST = f"{HOME}/schedules"
_PAGE = PageInfo("Schedules", "schedules")


@get("/schedules/{schedule:str}/pause", **confirms(catalog.SCHEDULE_PAUSE))
async def confirm_pause(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Asks for the end of the pause."""
    view = await _read(ctx, schedule, queue)
    until = time_input(view.info.paused_until) if view.info.paused_until else ""
    return await ctx.render_dialog("schedules/confirm_pause.html", ScheduleDialog(view, view.pause_id, until), _PAGE)


@post("/schedules/{schedule:str}/pause", **performs(catalog.SCHEDULE_PAUSE))
async def pause_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Pauses a schedule, with or without an end. Asks again if the form showed another pause."""
    form, view, seen = await ctx.form(), await _read(ctx, schedule, queue), await ctx.read_seen()
    try:
        until = parse_future_time(form.text("until"), "until") if form.text("until") else None
        if question := pauses.check_pause(
            seen, pauses.find_schedule_pause(view.info), ctx.user, until, ctx.action.reason
        ):
            return await _ask_again(ctx, "schedules/confirm_pause.html", view, view.pause_id, question)
        paused = ScheduleView(await actions.pause_schedule(ctx.action, schedule, queue, until))
    except BadInput as error:
        page = ScheduleDialog(view, seen, form.text("until"), form.text("reason"), " ".join(by_field(error).values()))
        return await ctx.render_dialog("schedules/confirm_pause.html", page, _PAGE, status=422)
    resume = Link("Resume", f"{paused.path('/resume')}&seen={paused.pause_id}", is_post=True)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Paused {schedule}.", link=resume)


@get("/pause-schedules", **confirms(catalog.SCHEDULE_PAUSE_ALL))
async def confirm_pause_all(ctx: Ctx) -> Response[Any]:
    """Asks for the end of a pause of all schedules."""
    ctx.identity.require_queues(ALL_QUEUES)
    return await ctx.render_dialog("schedules/confirm_pause_all.html", ScheduleDialog(None), _PAGE)


@post("/pause-schedules", **performs(catalog.SCHEDULE_PAUSE_ALL))
async def pause_all(ctx: Ctx) -> Response[Any]:
    """Pauses all schedules until a given time. They then resume automatically."""
    form = await ctx.form()
    try:
        count = await actions.pause_all_schedules(ctx.action, parse_future_time(form.text("until"), "until"))
    except BadInput as error:
        page = ScheduleDialog(None, "", form.text("until"), form.text("reason"), " ".join(by_field(error).values()))
        return await ctx.render_dialog("schedules/confirm_pause_all.html", page, _PAGE, status=422)
    return ctx.redirect(_LIST, f"Paused {plural(count, 'schedule')}.")


@get("/resume-schedules", **confirms(catalog.SCHEDULE_RESUME_ALL))
async def confirm_resume_all(ctx: Ctx) -> Response[Any]:
    """Names the schedules that "Resume all" resumes."""
    return await ctx.render_dialog("schedules/confirm_resume_all.html", await _read_resume_all(ctx), _PAGE)


@post("/resume-schedules", **performs(catalog.SCHEDULE_RESUME_ALL))
async def resume_all(ctx: Ctx) -> Response[Any]:
    """Resumes the schedules that are paused until a time. Asks again if the dialog showed other pauses."""
    form, page = await ctx.form(), await _read_resume_all(ctx)
    if page.paused and edits.is_outdated(form.text("seen"), page.seen):
        question = "These pauses changed in the meantime. Confirm again to end them."
        page = replace(page, reason=form.text("reason"), question=question)
        return await ctx.render_dialog("schedules/confirm_resume_all.html", page, _PAGE, status=409)
    return ctx.redirect(_LIST, f"Resumed {plural(await actions.resume_all_schedules(ctx.action), 'schedule')}.")


@get("/schedules/{schedule:str}/resume", **confirms(catalog.SCHEDULE_RESUME))
async def confirm_resume(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Repeats who paused the schedule, and why."""
    view = await _read(ctx, schedule, queue)
    return await ctx.render_dialog("schedules/confirm_resume.html", ScheduleDialog(view, view.pause_id), _PAGE)


@post("/schedules/{schedule:str}/resume", **performs(catalog.SCHEDULE_RESUME))
async def resume_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Ends a pause. Asks again if the form showed another one."""
    view = await _read(ctx, schedule, queue)
    if question := pauses.check_resume(await ctx.read_seen(), pauses.find_schedule_pause(view.info)):
        return await _ask_again(ctx, "schedules/confirm_resume.html", view, view.pause_id, question)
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
    """Skips the run that the page showed as the next one."""
    form, view, back = await ctx.form(), await _read(ctx, schedule, queue), ctx.page_behind_dialog(_LIST)
    if edits.is_outdated(form.text("seen"), view.next_run_id):
        return ctx.refuse(back, f"The next run of {schedule} changed in the meantime. No further run was skipped.")
    await actions.skip_next_run(ctx.action, schedule, queue, form.text("action_id") or None)
    return ctx.redirect(back, f"Skipped the next run of {schedule}.")


@get("/schedules/{schedule:str}/delete", **confirms(catalog.SCHEDULE_DELETE))
async def confirm_delete(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Asks before deleting."""
    return await ctx.render_dialog("schedules/confirm_delete.html", await _read_deletion(ctx, schedule, queue), _PAGE)


@post("/schedules/{schedule:str}/delete", **performs(catalog.SCHEDULE_DELETE))
async def delete_schedule(ctx: Ctx, schedule: FromPath[str], queue: FromQuery[str | None] = None) -> Response[Any]:
    """Deletes a schedule. Its jobs stay. Asks again if someone has edited it since the dialog."""
    form, page = await ctx.form(), await _read_deletion(ctx, schedule, queue)
    if edits.is_outdated(form.text("seen"), page.seen):
        question = "Someone changed this schedule in the meantime. Cancel to see it, or confirm again to delete it."
        page = replace(page, reason=form.text("reason"), question=question)
        return await ctx.render_dialog("schedules/confirm_delete.html", page, _PAGE, status=409)
    await actions.delete_schedule(ctx.action, schedule, queue)
    return ctx.redirect(_LIST, f"Deleted {schedule}.")


async def _read(ctx: RequestContext, name: str, queue: str | None) -> ScheduleView:
    return ScheduleView(await ctx.reader.run(get_schedule(name, queue=queue)))


async def _read_deletion(ctx: RequestContext, name: str, queue: str | None) -> DeleteDialog:
    queue = await ctx.store.run(find_schedule_queue(name, queue=queue))
    try:
        return DeleteDialog(name, queue, (await _read(ctx, name, queue)).definition_id)
    except ScriptFault:
        return DeleteDialog(name, queue)


async def _read_resume_all(ctx: RequestContext) -> ResumeAllDialog:
    ctx.identity.require_queues(ALL_QUEUES)
    return ResumeAllDialog([info for info in await actions.list_all_schedules(ctx.store) if info.paused_until])


async def _ask_again(ctx: RequestContext, template: str, view: ScheduleView, seen: str, question: str) -> Response[str]:
    form = await ctx.form()
    page = ScheduleDialog(view, seen, form.text("until"), form.text("reason"), question=question)
    response = await ctx.render_dialog(template, page, _PAGE, status=409)
    if not form.has("seen"):  # the switch has no dialog that could stay open
        response.headers.update(htmx.dialog_headers())
    return response


routes = [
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
