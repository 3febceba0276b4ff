"""The Metrics page."""

from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromQuery

from leaseforge.errors import QueueNotFound
from leaseforge.statistics.history import Throughput, get_throughput, get_type_statistics
from leaseforge.store.async_store import Store
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.cache import TimedCache
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.views import metrics as view
from leaseforge_console.views.figures import Shapes
from leaseforge_console.views.trends import SHAPES_S, step_of

_SHORT_S = 3600


async def load(store: Store, snapshot: Snapshot, recently: TimedCache, asked: view.Asked) -> tuple[Throughput, Shapes]:
    """What went through, and the shapes of the queues on show. Raises QueueNotFound."""
    if asked.queue and all(queue.name != asked.queue for queue in snapshot.queues):
        raise QueueNotFound(asked.queue)
    throughput = await store.run(
        get_throughput(seconds=asked.seconds, step=step_of(asked.seconds), queue=asked.queue or None)
    )
    return throughput, await shapes(store, recently, view.queues_read(asked, snapshot), asked.seconds)


async def shapes(store: Store, recently: TimedCache, queues: tuple[str, ...], seconds: int) -> Shapes:
    """What the queues counted by type. It is many buckets and changes slowly: read every 10 s, of a day each minute."""
    seconds = min(seconds, SHAPES_S)

    async def read() -> Shapes:
        return {name: await store.run(get_type_statistics(name, seconds=seconds)) for name in queues}

    return await recently.get(("shapes", queues, seconds), read, ttl_s=10 if seconds <= _SHORT_S else 60)


def watched(recently: TimedCache, asked: view.Asked) -> LivePage:
    """The page's live side."""

    def build(snapshot: Snapshot, data: Any) -> view.Metrics:
        throughput, found = data
        return view.build(asked, throughput, found, snapshot)

    place = PageInfo("Metrics", "metrics")
    return LivePage(Topic(load, (recently, asked)), place, build)


@get("/metrics", **permission(Permission.METRICS_READ))
async def show_metrics(
    ctx: NamedDependency[RequestContext],
    seconds: FromQuery[int] = 0,
    queue: FromQuery[str] = "",
    order: FromQuery[str] = "",
) -> Response[str]:
    """What went through, what went wrong, how long jobs waited and ran."""
    asked = view.chosen(seconds, queue, order)
    return await ctx.render_live("pages/metrics.html", watched(ctx.console.cache, asked))
