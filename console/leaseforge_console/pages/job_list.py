"""What the pages of lists of jobs share: how a page of one is read, and what stands above it."""

from dataclasses import replace

from leaseforge.search.counts import count_jobs
from leaseforge.search.find import JobPage, find_jobs
from leaseforge.store.async_store import Store
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.accounts.saved_views import list_views
from leaseforge_console.context import RequestContext
from leaseforge_console.views import listing
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import ListTools, tools, wanted


async def found_jobs(store: Store, snapshot: Snapshot, list_: JobList, asked: Asked) -> JobPage:
    """One page of what is asked for, in the order of the list."""
    query = wanted(list_, asked, snapshot.now)
    page = await store.run(find_jobs(query, cursor=asked.place or None, limit=listing.PAGE_SIZE))
    return page if page.total is not None else replace(page, total=(await store.run(count_jobs(query))).total)


def live_path(path: str, asked: Asked) -> str | None:
    """Where the list's updates are; None for a search."""
    # A search reads thousands of jobs: it is made when it is asked for, not every two seconds.
    return None if asked.looks else f"/live{path}{asked.query()}"


async def list_tools(ctx: RequestContext, list_: JobList, asked: Asked) -> ListTools:
    """What stands above a list, with the views of whoever looks at it."""
    return tools(list_, asked, await list_views(ctx.store, ctx.user))
