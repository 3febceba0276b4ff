"""The search: a page without script, a list that answers while somebody types with it."""

import re
from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromQuery

from leaseforge import limits
from leaseforge.errors import BadInput, JobNotFound, QueueNotFound
from leaseforge.jobs import ENDED, Job, JobState
from leaseforge.queries.jobs import get_job
from leaseforge.search.find import JobPage, find_jobs
from leaseforge.search.query import JobQuery, parse_query
from leaseforge.validation import is_job_id
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import any_identity
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import palette

_ID_BEGINS = re.compile(r"[0-9a-f]{6}[0-9a-f-]{0,29}")
_OPEN = tuple(state for state in JobState if state not in (*ENDED, JobState.DELETED))
_MAX_MATCHES = 5


@get("/find", **any_identity())
async def find(ctx: NamedDependency[RequestContext], q: FromQuery[str] = "") -> Response[Any]:
    """Goes to a job or queue that is called just so; lists whatever else may be meant."""
    query, snapshot = _read(q), await ctx.layout_snapshot()
    jobs = await _jobs(ctx, query)
    if is_job_id(query.lower()) and jobs:
        return ctx.redirect(f"/console/jobs/{jobs[0].id}")
    if snapshot and any(queue.name == query for queue in snapshot.queues):
        return ctx.redirect(f"/console/queues/{query}")
    page = await _found(ctx, query, snapshot, jobs)
    return await ctx.render("pages/find.html", page, PageInfo("Find", ""), snapshot)


@get("/palette", **any_identity())
async def look_up(ctx: NamedDependency[RequestContext], q: FromQuery[str] = "") -> Response[str]:
    """The same as options of a list, for the field that Ctrl-K opens."""
    query, snapshot = _read(q), await ctx.layout_snapshot()
    page = await _found(ctx, query, snapshot, await _jobs(ctx, query))
    return ctx.render_fragment("partials/shared/palette_options.html", page)


def _read(query: str) -> str:
    return query.strip()[: palette.MAX_QUERY]


async def _found(ctx: RequestContext, query: str, snapshot: Snapshot | None, jobs: list[Job]) -> palette.Found:
    hits = palette.find(query, ctx.identity, snapshot, jobs, await _search(ctx, query))
    return palette.Found(query, hits, is_job_id(query.lower()))


async def _search(ctx: RequestContext, query: str) -> JobPage | None:
    """Finds the first jobs for a text such as `4711` or `order:4711`. A half-typed query is not an error."""
    if not query or not ctx.identity.can(Permission.JOBS_READ):
        return None
    try:
        return await ctx.store.run(find_jobs(parse_query(query), limit=_MAX_MATCHES))
    except (BadInput, QueueNotFound):
        return None


async def _jobs(ctx: RequestContext, query: str) -> list[Job]:
    """The job of this id; of an id's beginning, those among the jobs that move or have ended lately.

    Ids are random: there is nothing they could be looked up by but whole, so only a page of each is looked at.
    """
    text = query.lower()
    if not ctx.identity.can(Permission.JOBS_READ):
        return []
    if is_job_id(text):
        try:
            return [await ctx.store.run(get_job(text))]
        except JobNotFound:
            return []
    if not _ID_BEGINS.fullmatch(text):
        return []
    pages = [
        await ctx.store.run(find_jobs(JobQuery().narrow(state=states), limit=limits.MAX_PAGE))
        for states in (_OPEN, ENDED)
    ]
    return [job for page in pages for job in page.items if job.id.startswith(text)]
