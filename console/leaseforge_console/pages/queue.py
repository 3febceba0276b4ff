"""The page of one queue."""

from typing import Annotated, Any

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery, QueryParameter

from leaseforge import limits
from leaseforge.errors import QueueNotFound, WrongKeyType
from leaseforge.jobs import JobState
from leaseforge.queries.jobs import list_jobs
from leaseforge.search.composition import Composition, composition_call
from leaseforge.statistics.history import get_rates, get_throughput
from leaseforge.store.async_store import Store
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.views import queue as view
from leaseforge_console.views import queues

_SECONDS = 900


async def load(store: Store, snapshot: Snapshot, name: str, state: str, offset: int) -> view.Reading:
    """One page of the queue's jobs, its throughput and its present rate."""
    info = next((queue for queue in snapshot.queues if queue.name == name), None)
    if info is None:
        raise QueueNotFound(name)
    if info.error:
        raise WrongKeyType(info.error)
    offset = min(max(offset, 0), limits.MAX_OFFSET)
    jobs = await store.run(list_jobs(name, JobState(state), offset=offset, limit=view.PAGE_SIZE))
    throughput = await store.run(get_throughput(seconds=_SECONDS, queue=name))
    [rate] = await store.run(get_rates([name]))
    return view.Reading(jobs, throughput, rate)


def watched(name: str, state: JobState, offset: int, composition: Composition | None = None) -> LivePage:
    """The page's live side; the tab stays the one that is open, even when it runs empty."""

    def build(snapshot: Snapshot, reading: Any) -> view.Queue:
        return view.build(name, state, reading, snapshot, composition)

    place = PageInfo(name, "queues")
    return LivePage(Topic(load, (name, state.value, offset)), place, build)


@get("/queues/{queue:str}", **permission(Permission.QUEUES_READ))
async def show_queue(
    ctx: NamedDependency[RequestContext],
    queue: FromPath[str],
    in_state: Annotated[JobState | None, QueryParameter(name="state")] = None,
    offset: FromQuery[int] = 0,
) -> Response[str]:
    """One queue and a page of its jobs in one state."""
    snapshot = await ctx.snapshot()
    info = next((each for each in snapshot.queues if each.name == queue), None)
    if info is None:
        raise QueueNotFound(queue)
    state = in_state or view.first_state(queues.row(info, snapshot))
    # Read once and not live: a sample costs Redis milliseconds, and its numbers would flicker.
    composition = None
    if not info.error:
        composition = await ctx.store.run(composition_call(queue, state))
    return await ctx.render_live(
        "pages/queues/show.html", watched(queue, state, offset, composition), snapshot=snapshot
    )
