"""The system page."""

from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency

from leaseforge.journal.lag import read_journal_lag
from leaseforge.store.async_store import Store
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.system import views


async def load_system(store: Store, snapshot: Snapshot) -> views.SystemPage:
    """Reads the state of each Redis server and of the Postgres journal."""
    return views.system_page(snapshot, await store.servers(), await store.run(read_journal_lag()))


@get("/system", **permission(Permission.SYSTEM_READ))
async def show_system(ctx: NamedDependency[RequestContext]) -> Response[Any]:
    """Shows Redis, the journal and their incidents."""
    live_page = LivePage(Topic(load_system), PageInfo("System", "system"), lambda _, page: page)
    return await ctx.render_live("system/index.html", live_page)


routes = [show_system]
