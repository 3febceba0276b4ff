"""Routes for throughput and for statistics of job types."""

import asyncio
import time
from datetime import datetime
from typing import Annotated

from litestar import Router, get
from litestar.di import NamedDependency
from litestar.params import QueryParameter

from leaseforge.core.queries.queues import get_queue, list_queue_names
from leaseforge.features.statistics.history import (
    DAY_S,
    WEEK_S,
    BucketSize,
    get_throughput,
    get_type_statistics,
    step_for,
    sum_type_statistics,
)
from leaseforge.features.statistics.releases import list_releases
from leaseforge.features.statistics.trends import MAX_HISTORY_S, compare_types, get_history
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_api.dependencies import PageDep, StoreDep
from leaseforge_api.field_types import instant, unix_s
from leaseforge_api.metrics.schemas import (
    HistoryResponse,
    ReleaseResponse,
    ThroughputResponse,
    TrendResponse,
    TypeResponse,
    point_response,
    type_response,
)
from leaseforge_api.paging import PageResponse, QueueFilter
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission

_DEFAULT_S = 900

Period = Annotated[int, QueryParameter(ge=1, le=MAX_HISTORY_S, description="Length of the period, at most 90 days.")]


@get("/throughput", summary="Show throughput", **permission(Permission.METRICS_READ))
async def throughput(
    store: StoreDep,
    from_at: Annotated[
        datetime | None, QueryParameter(name="from", description="Default: 15 minutes before `to`.")
    ] = None,
    to_at: Annotated[datetime | None, QueryParameter(name="to", description="Default: now.")] = None,
    step: Annotated[
        BucketSize | None,
        QueryParameter(description="Seconds per interval. Default: the shortest with at most 312 intervals."),
    ] = None,
    queue: QueueFilter = None,
) -> ThroughputResponse:
    """Job counts over time. Steps of 10 s are kept for 2 h, of 5 min for 26 h, of 1 h for 8 days, of a day for 90."""
    now_s = time.time()
    to_s = now_s if to_at is None else unix_s(to_at)
    from_s = to_s - _DEFAULT_S if from_at is None else unix_s(from_at)
    if from_s >= to_s:
        raise BadInput([FieldProblem("from", "must be before `to` (default: now)")])
    if queue is not None:
        await store.run(get_queue(queue))
    reach_s = int(min(max(now_s - from_s, 1), MAX_HISTORY_S))
    chosen = step or step_for(reach_s)
    # Includes the interval that contains `from`.
    series = await store.run(get_throughput(seconds=reach_s + 2 * chosen, step=chosen, queue=queue))
    points = [point for point in series.points if from_s - chosen < point.at.timestamp() < to_s]
    return ThroughputResponse(queue, chosen, [point_response(point) for point in points])


@get("/types", summary="List job types", **permission(Permission.METRICS_READ))
async def types(
    store: StoreDep,
    page: PageDep,
    seconds: Annotated[
        int, QueryParameter(ge=1, le=DAY_S, description="Period in seconds up to now, at most one day.")
    ] = _DEFAULT_S,
    queue: QueueFilter = None,
) -> PageResponse[TypeResponse]:
    """Statistics of job types by name. Each queue records 100 types and counts all others as `other`."""
    if queue is not None:
        await store.run(get_queue(queue))
    names = [queue] if queue is not None else await store.run(list_queue_names())
    shapes = sum_type_statistics([await store.run(get_type_statistics(name, seconds=seconds)) for name in names])
    return page.response([type_response(shape) for shape in page.slice(shapes)], len(shapes))


@get("/history", summary="Show run and wait times", **permission(Permission.METRICS_READ))
async def history(
    history_lock: NamedDependency[asyncio.Lock],
    store: StoreDep,
    seconds: Period = DAY_S,
    ago: Annotated[int, QueryParameter(ge=0, le=MAX_HISTORY_S, description="Seconds since the period ended.")] = 0,
    job_type: Annotated[str | None, QueryParameter(name="type", description="Default: all types.")] = None,
    queue: QueueFilter = None,
) -> HistoryResponse:
    """Counts and percentiles over time: by 5 min for up to 6 hours, by hour for 8 days, then by UTC day."""
    if queue is not None:
        await store.run(get_queue(queue))
    async with history_lock:
        period = await store.run(get_history(queue, seconds=seconds, ago_s=ago, job_type=job_type))
    timeline = period.timeline(job_type)
    return HistoryResponse(instant(period.start), period.step_s, timeline.total, list(timeline.points))


@get("/trends", summary="Compare job types with last week", **permission(Permission.METRICS_READ))
async def trends(
    history_lock: NamedDependency[asyncio.Lock],
    store: StoreDep,
    page: PageDep,
    seconds: Period = DAY_S,
    ago: Annotated[
        int, QueryParameter(ge=1, le=MAX_HISTORY_S, description="Seconds since the earlier period ended.")
    ] = WEEK_S,
    queue: QueueFilter = None,
) -> PageResponse[TrendResponse]:
    """Each job type now and in an earlier period, the greatest slowdown first."""
    if queue is not None:
        await store.run(get_queue(queue))
    async with history_lock:
        found = await store.run(compare_types(queue, seconds=seconds, ago_s=ago))
    items = [TrendResponse(trend.type, trend.now, trend.before, trend.change) for trend in page.slice(found)]
    return page.response(items, len(found))


@get("/releases", summary="List releases", **permission(Permission.METRICS_READ))
async def releases(store: StoreDep, page: PageDep) -> PageResponse[ReleaseResponse]:
    """The latest 500 releases that workers reported, newest first."""
    found = await store.run(list_releases())
    return page.response([ReleaseResponse(name, instant(at)) for at, name in page.slice(found[::-1])], len(found))


metrics_router = Router("/metrics", route_handlers=[throughput, types, history, trends, releases], tags=["metrics"])
