"""The Queues page, and the purge of a queue."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.queries.queues import get_queue
from leaseforge_api.actions import queues as actions
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import CrossSiteRequest
from leaseforge_console.context import RequestContext
from leaseforge_console.filters import plural
from leaseforge_console.forms import FromForm
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage, load_nothing
from leaseforge_console.tables import TableQuery
from leaseforge_console.undo import redirect_after_purge
from leaseforge_console.views import queues


def watched(table_query: TableQuery) -> LivePage:
    """The page's live side: the same rows in the same order, as they are then."""

    def view(snapshot: Snapshot, _data: Any) -> queues.Queues:
        return queues.build(snapshot, table_query)

    place = PageInfo("Queues", "queues")
    return LivePage(Topic(load_nothing, (table_query,)), place, view)


@get("/queues", **permission(Permission.QUEUES_READ))
async def show_queues(ctx: NamedDependency[RequestContext], table_query: NamedDependency[TableQuery]) -> Response[str]:
    """All queues with their depths, or those looked for."""
    return await ctx.render_live("pages/queues/index.html", watched(table_query))


@get("/queues/{queue:str}/purge", **permission(Permission.QUEUES_WRITE))
async def confirm_purge(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[str]:
    """Shows what a purge would remove, frozen at this moment."""
    info = await ctx.store.run(get_queue(queue))
    return await _ask(ctx, queues.purge_form(info, ctx.identity.csrf_token))


@post("/queues/{queue:str}/purge", **permission(Permission.QUEUES_WRITE, audit="queue.purge"))
async def purge_queue(
    ctx: NamedDependency[RequestContext], queue: FromPath[str], data: FromForm[queues.PurgeSent]
) -> Response[Any]:
    """Removes the ready jobs that were shown, nothing that came later."""
    frozen, key = data.frozen(queue), ctx.identity.csrf_token
    if not queues.is_as_shown(frozen, data, key):
        raise CrossSiteRequest("the confirmation is not one this session was shown")
    if again := queues.problem_of(frozen, data, key):
        return await _ask(ctx, again)
    purge = await actions.purge_queue(ctx.action, queue, sequence=frozen.sequence, as_of_ms=frozen.as_of_ms)
    told = f"Purged {plural(purge.removed, 'ready job')} of {queue}. Jobs that came later were not touched."
    return redirect_after_purge(ctx, ctx.page_behind_dialog(f"/console/queues/{queue}"), told, purge)


async def _ask(ctx: RequestContext, form: queues.PurgeForm) -> Response[str]:
    """The confirmation; asked again in its place when something was wrong with it."""
    place, status = PageInfo(f"Purge {form.frozen.queue}", "queues"), 422 if form.problem else 200
    return await ctx.render_dialog("pages/queues/purge.html", form, place, await ctx.snapshot(), status=status)
