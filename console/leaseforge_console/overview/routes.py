"""The overview page."""

from collections.abc import Callable
from functools import partial
from typing import Any

from litestar import Response, get
from litestar.params import FromQuery

from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.composition import Composition, composition_call
from leaseforge.features.statistics.history import (
    DAY_S,
    WEEK_S,
    BucketSize,
    find_data_age,
    fit_period,
    get_rates,
    get_throughput,
    get_waiting,
)
from leaseforge.features.statistics.releases import list_deploys
from leaseforge.features.statistics.trends import compare_types
from leaseforge.model.jobs import JobState
from leaseforge.store.async_store import Store
from leaseforge.store.call import Call, Plan
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.cache import TimedCache
from leaseforge_console.context import Ctx
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.overview import views
from leaseforge_console.steps.waits import count_approvals
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot


async def load_overview(store: Store, snapshot: Snapshot, cache: TimedCache, seconds: int) -> views.OverviewData:
    """Reads the statistics of the last `seconds`, and those of the stuck queues."""
    stuck = views.find_stuck_queues(snapshot)
    names = [queue.name for queue, _ in stuck]
    age_s = await store.run(find_data_age())
    length, step = fit_period(seconds, age_s)
    has_last_week = (age_s or 0) >= WEEK_S
    read: Callable[[str], Call[Any]] = partial(composition_call, state=JobState.READY)
    plan: Plan[list[Composition | None]] = read_each(names, read, lambda *_: None)
    compositions = await cache.get(("overview waiting", *names), lambda: store.run(plan), ttl_s=10)
    return views.OverviewData(
        seconds=seconds,
        approvals=await count_approvals(store, snapshot, cache),
        queues=views.queue_rows(stuck, await store.run(get_rates(names)), await store.run(get_waiting(names))),
        throughput=await store.run(get_throughput(seconds=length, step=step)),
        last_week=await store.run(get_throughput(seconds=DAY_S, step=BucketSize.HOUR, ago_s=WEEK_S)),
        compositions=compositions,
        releases=await store.run(list_deploys()),
        types=await cache.get("overview types", lambda: store.run(compare_types()), ttl_s=60) if has_last_week else (),
    )


@get("/", **permission(Permission.QUEUES_READ))
async def show_overview(
    ctx: Ctx, seconds: FromQuery[int] = views.DEFAULT_RANGE_S, offset: FromQuery[int] = 0
) -> Response[Any]:
    """Shows what is broken and what to do first. `offset` pages the incidents."""
    topic = Topic(load_overview, (ctx.console.cache, seconds if seconds in views.RANGES else views.DEFAULT_RANGE_S))
    build = partial(views.overview_page, identity=ctx.identity, offset=offset)
    return await ctx.render_live("overview/index.html", LivePage(topic, PageInfo("Overview", "overview"), build))


routes = [show_overview]
