"""The page "Delayed": scheduled and retrying jobs by due time."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

from litestar import Response, get
from litestar.params import FromQuery

from leaseforge.core.queries.due_times import count_due
from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.query import JobQuery, parse_query
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.delayed.views import (
    RANGES,
    STEPS_S,
    TABS,
    DelayedPage,
    DueTimes,
    choose_range,
    count_tab,
    tab_query,
)
from leaseforge_console.jobs.argument_search import offer_search
from leaseforge_console.jobs.query_times import field_text, resolve_typed_query
from leaseforge_console.jobs.routes import count_held, describe_search_error, is_search, load_jobs
from leaseforge_console.jobs.short_ids import expand_short_id
from leaseforge_console.jobs.suggestions import offer_names
from leaseforge_console.jobs.views import JobList
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_console.web.paths import HOME
from leaseforge_control.diagnosis import will_need_worker
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import MIN_CACHED_SIZE
from leaseforge_control.reads.reader import SHARED, Reader

INFO = PageInfo("Delayed", "delayed")
_CACHE_S = 10
_MANY_HELD = 1000
"""A list reads each held job to leave it out. With this many, the list is cached."""
_Data = tuple[JobList, DueTimes | None]


async def _load_shared(store: Store, snapshot: Snapshot, cache: TimedCache, query: JobQuery, *args: Any) -> _Data:
    load = partial(_load, Reader(store, SHARED), snapshot, cache, query, *args)
    if count_held(snapshot, query) < _MANY_HELD:
        return await load()
    return await cache.get(("delayed jobs", query, *args), load, ttl_s=_CACHE_S)


async def _load(
    reader: Reader, snapshot: Snapshot, cache: TimedCache, query: JobQuery, tab: str, cursor: str, seconds: int
) -> _Data:
    store = reader.store
    held = count_held(snapshot, query)
    total = None if query.without("queue").terms or not held else count_tab(_queues_of(snapshot, query), tab)
    jobs = await load_jobs(reader, snapshot, tab_query(query, tab, has_held=held > 0), cursor, known_total=total)
    if tab:
        return jobs, None
    sizes = {queue.name: queue.delayed for queue in snapshot.queues}
    queues = [name for name, size in sizes.items() if size > 0 and query.allows("queue", name)]
    read = partial(_read_due_times, store, snapshot.now, queues, seconds, sum(sizes[name] for name in queues))
    if len(queues) < MIN_CACHED_SIZE:
        return jobs, await read()
    return jobs, await cache.get(("due times", seconds, *queues), read, ttl_s=_CACHE_S)


def _queues_of(snapshot: Snapshot, query: JobQuery) -> list[QueueInfo]:
    return [queue for queue in snapshot.queues if query.allows("queue", queue.name)]


async def _read_due_times(store: Store, now: datetime, queues: list[str], seconds: int, total: int) -> DueTimes:
    within = await store.run(count_due(queues, [now + timedelta(seconds=each) for each in RANGES]))
    seconds = seconds or choose_range(within, total)
    step_s = STEPS_S[seconds]
    start = datetime.fromtimestamp(now.timestamp() // step_s * step_s, UTC)
    ends = [start + timedelta(seconds=end_s) for end_s in range(step_s, seconds + 2 * step_s, step_s)]
    return DueTimes(seconds, start, await store.run(count_due(queues, ends)), total, within.total(0))


@get("/delayed", before_request=refuse_unknown(), **permission(Permission.DELAYED_READ))
async def list_delayed(
    ctx: Ctx,
    *,
    q: FromQuery[str] = "",
    add: FromQuery[str] = "",
    tab: FromQuery[str] = "",
    cursor: FromQuery[str] = "",
    seconds: FromQuery[int] = 0,
) -> Response[Any]:
    """Lists the delayed jobs that match `q`. `seconds` is the range of the chart.

    The search field sends its text as `add`.
    """
    search, seconds = add.strip() or field_text(q.strip()), seconds if seconds in RANGES else 0
    tab = tab if tab in TABS else ""

    def build(snapshot: Snapshot, data: _Data) -> DelayedPage:
        queues = filter(will_need_worker, _queues_of(snapshot, query))
        unserved = [queue for queue in queues if not snapshot.workers_of(queue.name)]
        return DelayedPage(search, seconds, tab, *data, query, unserved)

    try:
        if add:
            typed = await ctx.store.run(resolve_typed_query(add))
            return ctx.redirect(HOME + DelayedPage(str(typed), seconds, tab).path())
        query = await ctx.store.run(resolve_query(parse_query(search)))
        if is_search(query):
            snapshot = await ctx.snapshot()
            jobs, due = await _load(ctx.reader, snapshot, ctx.cache, query, tab, cursor, seconds)
            if not jobs.found.items and (by_id := await expand_short_id(ctx.reader, jobs.query)):
                jobs = await load_jobs(ctx.reader, snapshot, by_id, "")
            page = replace(build(snapshot, (jobs, due)), argument_path=offer_search(ctx.identity, jobs.query))
            if not (jobs.found.items or jobs.total or cursor):
                page = replace(page, offers=await offer_names(ctx, query))
            return await ctx.render("delayed/index.html", page, INFO, snapshot)
        topic = Topic(_load_shared, (ctx.cache, query, tab, cursor, seconds))
        return await ctx.render_live("delayed/index.html", LivePage(topic, INFO, build))
    except (BadInput, QueueNotFound) as error:
        status, text = describe_search_error(error)
    except QueueNotPermitted as error:
        status, text = 403, await ctx.explain_refusal(error)
    return await ctx.render("delayed/index.html", DelayedPage(search, tab=tab, error=text), INFO, status=status)


routes = [list_delayed]
