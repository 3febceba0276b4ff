"""Pausing a queue and resuming it: each is asked about first, so that a reason can be given."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.queries.queues import get_queue
from leaseforge_api.actions import queues as actions
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import queues


@get("/queues/{queue:str}/pause", **permission(Permission.QUEUES_WRITE))
async def confirm_pause(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[str]:
    """Shows what a pause means for what waits and what runs."""
    return await _ask(ctx, queue, "pages/queues/pause.html", f"Pause {queue}")


@post("/queues/{queue:str}/pause", **permission(Permission.QUEUES_WRITE, audit="queue.pause"))
async def pause_queue(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[Any]:
    """Nothing more is claimed from the queue; what runs goes on."""
    is_new = await actions.pause_queue(ctx.action, queue)
    told = f"Paused {queue}. Running jobs continue." if is_new else f"{queue} was already paused."
    return ctx.redirect(ctx.page_behind_dialog(f"/console/queues/{queue}"), told)


@get("/queues/{queue:str}/resume", **permission(Permission.QUEUES_WRITE))
async def confirm_resume(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[str]:
    """Shows what waits to be claimed."""
    return await _ask(ctx, queue, "pages/queues/resume.html", f"Resume {queue}")


@post("/queues/{queue:str}/resume", **permission(Permission.QUEUES_WRITE, audit="queue.resume"))
async def resume_queue(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[Any]:
    """Claims go on."""
    is_new = await actions.resume_queue(ctx.action, queue)
    told = f"Resumed {queue}." if is_new else f"{queue} was not paused."
    return ctx.redirect(ctx.page_behind_dialog(f"/console/queues/{queue}"), told)


async def _ask(ctx: RequestContext, queue: str, template: str, title: str) -> Response[str]:
    info, snapshot = await ctx.store.run(get_queue(queue)), await ctx.snapshot()
    return await ctx.render(template, queues.row(info, snapshot), PageInfo(title, "queues"), snapshot)
