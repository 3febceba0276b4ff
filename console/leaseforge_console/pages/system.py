"""The System page."""

import platform
from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency

from leaseforge.journal.lag import JournalLag, read_journal_lag
from leaseforge.store.async_store import Store
from leaseforge.store.server_report import ServerReport
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.settings import ConsoleSettings
from leaseforge_console.views import system as view

PLACE = PageInfo("System", "system")


async def load(store: Store, _snapshot: Snapshot) -> tuple[list[ServerReport], JournalLag]:
    """Reads the state of each Redis server and of the Postgres journal."""
    return await store.servers(), await store.run(read_journal_lag())


def watched(settings: ConsoleSettings) -> LivePage:
    """The page's live side."""

    def build(_snapshot: Snapshot, loaded: Any) -> view.System:
        reports, journal = loaded
        return view.build(
            reports,
            journal,
            version=settings.version,
            python=platform.python_version(),
            environment=settings.environment,
        )

    return LivePage(Topic(load), PLACE, build)


@get("/system", **permission(Permission.SYSTEM_READ))
async def show_system(ctx: NamedDependency[RequestContext]) -> Response[str]:
    """What runs, on which Redis, and what is not right with it."""
    return await ctx.render_live("pages/system.html", watched(ctx.console.settings))
