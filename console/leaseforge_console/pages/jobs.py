"""All jobs, narrowed by queue, state, type, tag, words of the error and time, as the address says."""

from dataclasses import replace
from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency

from leaseforge.jobs import JobState
from leaseforge.search.counts import JobCounts, count_jobs
from leaseforge.search.find import JobPage
from leaseforge.store.async_store import Store
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.pages.job_list import found_jobs, list_tools
from leaseforge_console.views import jobs as view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import ListTools, wanted


async def load_jobs(store: Store, snapshot: Snapshot, asked: Asked) -> tuple[JobPage, JobCounts | None]:
    """Reads one page. For a search, also counts its matches in all states."""
    page = await found_jobs(store, snapshot, JobList.JOBS, asked)
    if not asked.looks:
        return page, None
    query = wanted(JobList.JOBS, asked, snapshot.now).without("state")
    counts = await store.run(count_jobs(query.narrow(state=JobState)))
    if counts.by_state is None:
        return page, None
    # Deleted jobs have a tab, but the tab "All" leaves them out for most searches.
    return page, replace(counts, total=sum(counts.by_state.get(state, 0) for state in query.states))


def watched(asked: Asked, tools: ListTools | None = None) -> LivePage:
    """The page's live side, and the page itself with the tools above the list."""

    def build(snapshot: Snapshot, data: Any) -> view.Jobs:
        found, matches = data
        return view.build(found, asked, snapshot, tools, matches)

    place = PageInfo("Jobs", "jobs")
    return LivePage(Topic(load_jobs, (asked,)), place, build)


@get("/jobs", **permission(Permission.JOBS_READ))
async def show_jobs(ctx: NamedDependency[RequestContext], asked: NamedDependency[Asked]) -> Response[str]:
    """A page of the jobs that match."""
    tools = await list_tools(ctx, JobList.JOBS, asked)
    return await ctx.render_live("pages/jobs/index.html", watched(asked, tools))
