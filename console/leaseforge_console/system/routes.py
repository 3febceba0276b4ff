"""The system page."""

from dataclasses import replace
from typing import Any

from litestar import Response, get

from leaseforge.features.journal.lag import read_journal_lag
from leaseforge.features.statistics.memory import MemoryUse, estimate_memory
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import is_event_stream, permission
from leaseforge_console.system import views
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.live import LivePage
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

MAX_SAMPLED_QUEUES = 200


async def load_system(store: Store, snapshot: Snapshot) -> views.SystemPage:
    """Reads the state of each Redis server and of the Postgres journal."""
    return views.system_page(snapshot, await store.servers(), await store.run(read_journal_lag()))


@get("/system", **permission(Permission.SYSTEM_READ))
async def show_system(ctx: Ctx) -> Response[Any]:
    """Shows Redis, the journal and their incidents."""
    memory_use: list[MemoryUse] = []
    # Not live: the sample is too costly, and its numbers would flicker.
    if ctx.identity.can(Permission.QUEUES_READ) and not is_event_stream(ctx.request):
        queues = sorted((await ctx.snapshot()).queues, key=lambda queue: -sum(queue.counts.values()))
        memory_use = await ctx.store.run(estimate_memory([queue.name for queue in queues[:MAX_SAMPLED_QUEUES]]))
    live_page = LivePage(
        Topic(load_system), PageInfo("System", "system"), lambda _, page: replace(page, memory_use=memory_use)
    )
    return await ctx.render_live("system/index.html", live_page)


routes = [show_system]
