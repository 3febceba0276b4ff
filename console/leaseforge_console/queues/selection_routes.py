"""Pauses and resumes the queues that are selected in the list."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from litestar import Response, get, post

from leaseforge.core.queries.queues import QueueInfo, get_queue
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_api.action_access import confirms, performs
from leaseforge_console.formatting.filters import plural, when
from leaseforge_console.queues import views
from leaseforge_console.queues.action_routes import read_job_types
from leaseforge_console.web import edits
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Flash
from leaseforge_console.web.forms import FormData, by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.selection import act_on_each, find_all_matches, list_path, query_form, read_until
from leaseforge_control.actions import catalog
from leaseforge_control.actions import queues as actions
from leaseforge_control.actions.context import ActionContext

MAX_DESCRIBED_QUEUES = 20
"""The dialog names the job types of this many queues."""


@get("/selected-queues", **confirms(catalog.QUEUE_PAUSE))
async def confirm_selection(ctx: Ctx) -> Response[Any]:
    """Asks before the `action` pause or resume."""
    form = query_form(ctx)
    if (verb := form.text("action")) not in ("pause", "resume"):
        raise BadInput([FieldProblem("action", "must be pause or resume")])
    if not (queues := await _read_selection(ctx, form)):
        return ctx.redirect(list_path(ctx, "/queues"), Flash("bad", "Select queues first."))
    return await _render_dialog(ctx, verb, queues, form)


@post("/selected-queues/pause", **performs(catalog.QUEUE_PAUSE))
async def pause_selection(ctx: Ctx) -> Response[Any]:
    """Pauses the queues with one reason and one end. A queue that is paused keeps its reason and its end."""
    form = await ctx.form()
    queues = await _read_selection(ctx, form)
    try:
        until = read_until(form)
    except BadInput as error:
        return await _render_dialog(ctx, "pause", queues, form, by_field(error)["until"])

    async def pause(context: ActionContext, name: str) -> bool:
        is_paused = (await ctx.store.run(get_queue(name))).paused  # a long selection takes seconds
        return not is_paused and await actions.pause_queue(context, name, until)

    done = await act_on_each(ctx, [queue.name for queue in queues if not queue.paused], pause)
    end = f" until {when(until, datetime.now(UTC))}" if until and done else ""
    skipped = f" {plural(len(queues) - done, 'was', 'were')} already paused." if done < len(queues) else ""
    return ctx.redirect(list_path(ctx, "/queues"), f"Paused {plural(done, 'queue')}{end}.{skipped}")


@post("/selected-queues/resume", **performs(catalog.QUEUE_RESUME))
async def resume_selection(ctx: Ctx) -> Response[Any]:
    """Ends the pauses that the user has seen and chosen. A pause that has changed since the dialog stays."""
    form = await ctx.form()
    queues, chosen = await _read_selection(ctx, form), form.values("pause", limit=limits.MAX_QUEUES)
    if not chosen:
        return await _render_dialog(ctx, "resume", queues, form, "Choose the pauses to end.")

    def is_chosen(queue: QueueInfo) -> bool:
        return queue.paused and _identify_pause(queue) in chosen

    async def resume(context: ActionContext, name: str) -> bool:
        return is_chosen(await ctx.store.run(get_queue(name))) and await actions.resume_queue(context, name)

    done = await act_on_each(ctx, [queue.name for queue in queues if is_chosen(queue)], resume)
    left = sum(queue.paused for queue in queues) - done
    rest = f" {plural(left, 'stays', 'stay')} paused." if left else ""
    return ctx.redirect(list_path(ctx, "/queues"), f"Resumed {plural(done, 'queue')}.{rest}")


async def _read_selection(ctx: RequestContext, form: FormData) -> list[QueueInfo]:
    """Leaves out unknown and damaged queues. Raises QueueNotPermitted."""
    snapshot = await ctx.fresh_snapshot()  # not cached: the dialog must show the current reasons
    queues = [queue for queue in snapshot.queues if not queue.error]
    if form.text("all"):
        rows = find_all_matches(form, views.TABLE, [views.queue_row(queue, snapshot) for queue in queues])
        return [row.info for row in rows]
    names = set(form.values("queue", limit=limits.MAX_QUEUES))
    ctx.identity.require_queues(*sorted(names))
    return [queue for queue in queues if queue.name in names]


def _identify_pause(queue: QueueInfo) -> str:
    """Queues that one user paused with one reason and one end have the same value."""
    return edits.fingerprint({"reason": queue.pause_reason, "by": queue.paused_by, "until": str(queue.paused_until)})


async def _render_dialog(
    ctx: RequestContext, verb: str, queues: Sequence[QueueInfo], form: FormData, error: str = ""
) -> Response[str]:
    pauses: dict[str, list[QueueInfo]] = {}
    for queue in queues:
        if queue.paused:
            pauses.setdefault(_identify_pause(queue), []).append(queue)
    to_pause = [queue.name for queue in queues if verb == "pause" and not queue.paused]
    types = await read_job_types(ctx, to_pause[:MAX_DESCRIBED_QUEUES])
    page = {"queues": queues, "pauses": pauses, "types": types, "form": form, "error": error}
    info = PageInfo(f"{verb.capitalize()} queues", "queues")
    template = "queues/confirm_pause_selection.html" if verb == "pause" else "queues/confirm_resume_selection.html"
    return await ctx.render_dialog(template, page, info, status=422 if error else 200)


routes = [confirm_selection, pause_selection, resume_selection]
