"""The metrics page and its export."""

from datetime import UTC, datetime
from typing import Annotated, Any, Literal

from litestar import Response, get
from litestar.di import NamedDependency, Provide
from litestar.params import FromQuery, QueryParameter

from leaseforge.features.statistics.history import DAY_S, BucketSize, find_data_age, redis_time_s
from leaseforge.features.statistics.releases import list_deploys
from leaseforge.features.statistics.trends import History, get_history, get_recent_history
from leaseforge.model.errors import QueueNotFound
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting.tables import TableQuery
from leaseforge_console.metrics import views
from leaseforge_console.metrics.views import MetricsData, MetricsQuery
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.reads.limited_store import whole_store


async def _read_query(
    job_type: Annotated[str, QueryParameter(name="type", max_length=256)] = "",
    queue: FromQuery[str] = "",
    period: Annotated[Literal["15m", "1h", "3h", "24h", "7d", "90d"], QueryParameter(name="range")] = "24h",
    compare: FromQuery[Literal["week", "day", "none"]] = "week",
) -> MetricsQuery:
    return MetricsQuery(job_type, queue, period, compare)


async def _load(store: Store, snapshot: Snapshot, cache: TimedCache, query: MetricsQuery) -> MetricsData:
    if query.queue and all(queue.name != query.queue for queue in snapshot.queues):
        raise QueueNotFound(query.queue)

    age_s = await whole_store(store).run(find_data_age(query.queue or None))
    # A fifth more than the age, because the first bucket starts earlier. Whole minutes, so that the cache applies.
    seconds = query.seconds if age_s is None else min((age_s // 50 + 1) * 60, query.seconds)

    async def read(ago_s: int) -> History:
        queue = query.queue or None
        plan = get_history(queue, seconds=seconds, ago_s=ago_s) if ago_s else get_recent_history(queue, seconds=seconds)
        ttl_s = 300 if ago_s or seconds > DAY_S else 30 if seconds > BucketSize.FIVE_MINUTES else 10
        return await cache.get(("history", query.queue, seconds, ago_s), lambda: store.run(plan), ttl_s=ttl_s)

    comparisons = query.comparisons(age_s)
    before = await read(views.COMPARISONS[query.compare][1]) if query.compare in comparisons else None
    first_at = None if age_s is None else datetime.fromtimestamp(await store.run(redis_time_s()) - age_s, UTC)
    deploys = await store.run(list_deploys())
    return MetricsData(await read(0), before, deploys, comparisons, first_at)


_DEPENDENCIES = {"metrics_query": Provide(_read_query)}


@get("/metrics", dependencies=_DEPENDENCIES, **permission(Permission.METRICS_READ))
async def show_metrics(
    ctx: Ctx, metrics_query: NamedDependency[MetricsQuery], table_query: NamedDependency[TableQuery]
) -> Response[Any]:
    """Charts of one job type or of all, and the table of types."""

    def build(snapshot: Snapshot, data: MetricsData) -> views.MetricsPage:
        return views.build_page(metrics_query, table_query, data, [queue.name for queue in snapshot.queues])

    topic = Topic(_load, (ctx.cache, metrics_query))
    page = LivePage(topic, PageInfo("Metrics", "metrics"), build)
    return await ctx.render_live("metrics/index.html", page, snapshot=await ctx.snapshot(metrics_query.queue))


@get(
    "/metrics/types.csv",
    before_request=refuse_unknown(),
    dependencies=_DEPENDENCIES,
    **permission(Permission.METRICS_READ),
)
async def export_metrics(ctx: Ctx, metrics_query: NamedDependency[MetricsQuery]) -> Response[str]:
    """Downloads the table of types."""
    data = await _load(ctx.store, await ctx.snapshot(metrics_query.queue), ctx.cache, metrics_query)
    headers = {"Content-Disposition": f'attachment; filename="job-types-{metrics_query.range}.csv"'}
    return Response(views.build_csv(data), media_type="text/csv", headers=headers)


routes = [show_metrics, export_metrics]
