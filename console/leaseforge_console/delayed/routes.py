"""The page "Delayed": scheduled and retrying jobs by due time."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

from litestar import Response, get
from litestar.params import FromQuery

from leaseforge.core.queries.due_times import count_due
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.query import JobQuery, parse_query
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.cache import TimedCache
from leaseforge_console.context import Ctx
from leaseforge_console.delayed.views import RANGES, STEPS_S, DelayedPage, DueTimes, choose_range
from leaseforge_console.jobs.argument_search import offer_search
from leaseforge_console.jobs.query_times import field_text, resolve_typed_query
from leaseforge_console.jobs.routes import describe_search_error, is_search, load_jobs
from leaseforge_console.jobs.short_ids import expand_short_id
from leaseforge_console.jobs.views import JobList
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.paths import HOME
from leaseforge_control.actions.catalog import DELAYED
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import MIN_CACHED_SIZE
from leaseforge_control.reads.reader import SHARED, Reader

INFO = PageInfo("Delayed", "delayed")
_Data = tuple[JobList, DueTimes]


async def _load_shared(store: Store, snapshot: Snapshot, *args: Any) -> _Data:
    return await _load(Reader(store, SHARED), snapshot, *args)


async def _load(
    reader: Reader, snapshot: Snapshot, cache: TimedCache, query: JobQuery, cursor: str, seconds: int
) -> _Data:
    store = reader.store
    jobs = await load_jobs(reader, snapshot, query, cursor)
    sizes = {queue.name: sum(queue.counts[state] for state in DELAYED) for queue in snapshot.queues}
    queues = [name for name, size in sizes.items() if size and query.allows("queue", name)]
    read = partial(_read_due_times, store, snapshot.now, queues, seconds, sum(sizes[name] for name in queues))
    if len(queues) < MIN_CACHED_SIZE:
        return jobs, await read()
    return jobs, await cache.get(("due times", seconds, *queues), read, ttl_s=10)


async def _read_due_times(store: Store, now: datetime, queues: list[str], seconds: int, total: int) -> DueTimes:
    if not seconds:
        within = await store.run(count_due(queues, [now + timedelta(seconds=each) for each in RANGES]))
        seconds = choose_range(within, total)
    step_s = STEPS_S[seconds]
    start = datetime.fromtimestamp(now.timestamp() // step_s * step_s, UTC)
    ends = [start + timedelta(seconds=end_s) for end_s in range(step_s, seconds + 2 * step_s, step_s)]
    return DueTimes(seconds, start, await store.run(count_due(queues, ends)), total)


@get("/delayed", **permission(Permission.DELAYED_READ))
async def list_delayed(
    ctx: Ctx, q: FromQuery[str] = "", add: FromQuery[str] = "", cursor: FromQuery[str] = "", seconds: FromQuery[int] = 0
) -> Response[Any]:
    """Lists the delayed jobs that match `q`. `seconds` is the range of the chart.

    The search field sends its text as `add`.
    """
    search, seconds = add.strip() or field_text(q.strip()), seconds if seconds in RANGES else 0

    def build(snapshot: Snapshot, data: _Data) -> DelayedPage:
        held = sum(queue.held for queue in snapshot.queues if data[0].query.allows("queue", queue.name))
        return DelayedPage(search, seconds, *data, held)

    try:
        if add:
            typed = await ctx.store.run(resolve_typed_query(add))
            return ctx.redirect(HOME + DelayedPage(str(typed), seconds).path())
        query = (await ctx.store.run(resolve_query(parse_query(search)))).narrow(state=DELAYED)
        if is_search(query):
            snapshot = await ctx.snapshot()
            jobs, due = await _load(ctx.reader, snapshot, ctx.console.cache, query, cursor, seconds)
            if not jobs.found.items and (by_id := await expand_short_id(ctx.reader, query)):
                jobs = await load_jobs(ctx.reader, snapshot, by_id, "")
            page = replace(build(snapshot, (jobs, due)), argument_path=offer_search(ctx.identity, query))
            return await ctx.render("delayed/index.html", page, INFO, snapshot)
        topic = Topic(_load_shared, (ctx.console.cache, query, cursor, seconds))
        return await ctx.render_live("delayed/index.html", LivePage(topic, INFO, build))
    except (BadInput, QueueNotFound) as error:
        status, text = describe_search_error(error)
    except QueueNotPermitted as error:
        status, text = 403, await ctx.explain_refusal(error)
    return await ctx.render("delayed/index.html", DelayedPage(search, error=text), INFO, status=status)


routes = [list_delayed]
