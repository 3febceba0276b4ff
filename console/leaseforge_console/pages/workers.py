"""The Workers page."""

from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency

from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage, load_nothing
from leaseforge_console.tables import TableQuery
from leaseforge_console.views import workers


def watched(table_query: TableQuery) -> LivePage:
    """The page's live side: the same rows in the same order, as they are then."""

    def view(snapshot: Snapshot, _data: Any) -> workers.Workers:
        return workers.build(snapshot, table_query)

    place = PageInfo("Workers", "workers")
    return LivePage(Topic(load_nothing, (table_query,)), place, view)


@get("/workers", **permission(Permission.WORKERS_READ))
async def show_workers(ctx: NamedDependency[RequestContext], table_query: NamedDependency[TableQuery]) -> Response[str]:
    """All workers and what they run, or those looked for."""
    return await ctx.render_live("pages/workers/index.html", watched(table_query))
