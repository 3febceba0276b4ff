"""Quiets and resumes the workers that are selected in the list, or that an incident names."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from litestar import Response, get, post

from leaseforge.features.workers.model import Command, WorkerInfo
from leaseforge.features.workers.queries import get_worker
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem, WorkerNotFound
from leaseforge_api.action_access import confirms, performs
from leaseforge_console.formatting.filters import plural
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Flash
from leaseforge_console.web.forms import FormData, by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.selection import act_on_each, find_all_matches, list_path, query_form, read_until
from leaseforge_console.workers import views
from leaseforge_control.actions import catalog
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.workers import send_command


@get("/selected-workers", **confirms(catalog.WORKER_QUIET))
async def confirm_selection(ctx: Ctx) -> Response[Any]:
    """Asks before the `action` quiet or resume."""
    form = query_form(ctx)
    if (verb := form.text("action")) not in (Command.QUIET, Command.RESUME):
        raise BadInput([FieldProblem("action", "must be quiet or resume")])
    if not (form.has("all") or form.has("worker")):
        return ctx.redirect(list_path(ctx, "/workers"), Flash("bad", "Select workers first."))
    return await _render_dialog(ctx, Command(verb), form)


@post("/selected-workers/quiet", **performs(catalog.WORKER_QUIET))
async def quiet_selection(ctx: Ctx) -> Response[Any]:
    """Quiets the workers with one reason and one end. A worker that is quiet keeps its end."""
    form = await ctx.form()
    try:
        until = read_until(form)
    except BadInput as error:
        return await _render_dialog(ctx, Command.QUIET, form, by_field(error)["until"])
    return await _send_to_each(ctx, Command.QUIET, form, until)


@post("/selected-workers/resume", **performs(catalog.WORKER_RESUME))
async def resume_selection(ctx: Ctx) -> Response[Any]:
    """Lets the quiet workers claim jobs again."""
    return await _send_to_each(ctx, Command.RESUME, await ctx.form())


async def _send_to_each(
    ctx: RequestContext, command: Command, form: FormData, until: datetime | None = None
) -> Response[Any]:
    async def send(context: ActionContext, worker_id: str) -> bool:
        try:
            await send_command(context, worker_id, command, until)
        except WorkerNotFound:
            return False
        return True

    ids = form.values("worker", limit=limits.MAX_WORKERS)
    done = await act_on_each(ctx, [worker.id for worker in await _find_fitting(ctx, command, ids)], send)
    rest = f" {plural(len(ids) - done, 'other')} did not need it." if done < len(ids) else ""
    return ctx.redirect(list_path(ctx, "/workers"), views.describe_sent(command, plural(done, "worker")) + rest)


async def _find_fitting(ctx: RequestContext, command: Command, ids: Sequence[str]) -> list[WorkerInfo]:
    """Returns the workers that the command would change. Reads each, because lists lack the pending commands."""
    workers = []
    for worker_id in ids:
        try:
            workers.append(await ctx.store.run(get_worker(worker_id)))
        except WorkerNotFound:
            continue
    return [worker for worker in workers if command in views.Worker(worker).commands]


async def _render_dialog(ctx: RequestContext, command: Command, form: FormData, error: str = "") -> Response[str]:
    snapshot = await ctx.fresh_snapshot()  # not cached: the warning must count a worker that has just exited
    ids = form.values("worker", limit=limits.MAX_WORKERS)
    if form.text("all"):
        ids = tuple(worker.id for worker in find_all_matches(form, views.TABLE, snapshot.workers))
    workers = await _find_fitting(ctx, command, ids)
    page = {
        "command": command,
        "workers": [views.Worker(worker) for worker in workers],
        "skipped": len(ids) - len(workers),
        "sole_queues": views.find_sole_queues(workers, snapshot),
        "form": form,
        "error": error,
    }
    info = PageInfo(f"{command.capitalize()} workers", "workers")
    return await ctx.render_dialog("workers/confirm_selection.html", page, info, snapshot, status=422 if error else 200)


routes = [confirm_selection, quiet_selection, resume_selection]
