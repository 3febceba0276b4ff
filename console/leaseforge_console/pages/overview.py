"""The Overview page."""

from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromQuery

from leaseforge.statistics.history import get_throughput
from leaseforge.store.async_store import Store
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.cache import TimedCache
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.pages.metrics import shapes
from leaseforge_console.signs import read_signs
from leaseforge_console.views import metrics, overview
from leaseforge_console.views.trends import RANGES, step_of

_CHOICES = frozenset(seconds for seconds, _ in RANGES)
_SIGNS_S = 10
_DEFAULT = RANGES[0][0]


async def load(store: Store, snapshot: Snapshot, recently: TimedCache, seconds: int) -> overview.Reading:
    """The throughput of all queues; less often, being dear, the figures of types and the signs of trouble."""
    busiest = metrics.busiest(snapshot)
    return overview.Reading(
        throughput=await store.run(get_throughput(seconds=seconds, step=step_of(seconds))),
        shapes=await shapes(store, recently, busiest, seconds),
        signs=await recently.get("signs", lambda: read_signs(store, snapshot), ttl_s=_SIGNS_S),
    )


def watched(recently: TimedCache, seconds: int) -> LivePage:
    """The page's live side. `seconds` is one of the ranges on offer; anything else shows the first."""
    seconds = seconds if seconds in _CHOICES else _DEFAULT

    def view(snapshot: Snapshot, reading: Any) -> overview.Overview:
        return overview.build(snapshot, reading, seconds)

    place = PageInfo("Overview", "overview")
    return LivePage(Topic(load, (recently, seconds)), place, view)


@get("/", **permission(Permission.QUEUES_READ))
async def show_overview(ctx: NamedDependency[RequestContext], seconds: FromQuery[int] = _DEFAULT) -> Response[str]:
    """What is wrong, how much there is, how fast it goes."""
    return await ctx.render_live("pages/overview.html", watched(ctx.console.cache, seconds))
