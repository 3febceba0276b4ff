"""Dead letters: groups first, then the jobs of one; retry and delete of one, and purge."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery

from leaseforge import limits
from leaseforge.errors import QueueNotFound
from leaseforge.jobs import ErrorGroup, JobState
from leaseforge.queries.error_groups import get_error_group, list_error_groups
from leaseforge.queries.jobs import Page, get_job
from leaseforge.queries.queues import get_queue, list_queues
from leaseforge.search.find import JobPage
from leaseforge.store.async_store import Store
from leaseforge_api.actions.jobs import delete_job, retry_job
from leaseforge_api.actions.queues import mark_error_group, purge_dead_jobs
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import CrossSiteRequest
from leaseforge_console.context import RequestContext
from leaseforge_console.filters import plural
from leaseforge_console.forms import FromForm
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.moved_on import carried_out
from leaseforge_console.pages.job_list import found_jobs, list_tools
from leaseforge_console.undo import redirect_after_delete, redirect_after_purge
from leaseforge_console.views import dead as view
from leaseforge_console.views import job as job_view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import ListTools


async def load_groups(store: Store, snapshot: Snapshot, queue: str, offset: int) -> Page[ErrorGroup]:
    """One page of the groups, the largest first."""
    if queue and all(info.name != queue for info in snapshot.queues):
        raise QueueNotFound(queue)
    return await store.run(list_error_groups(queue or None, offset=offset, limit=view.PAGE_SIZE))


async def load_jobs(store: Store, snapshot: Snapshot, asked: Asked) -> tuple[JobPage, ErrorGroup | None]:
    """One page of the jobs, newest first, and the group they are of."""
    found = await found_jobs(store, snapshot, JobList.DEAD, asked)
    return found, await store.run(get_error_group(asked.queue, asked.group)) if asked.group else None


def watched_groups(asked: Asked, offset: int, tools: ListTools | None = None) -> LivePage:
    """The live side of the groups, and their page with the tools above them."""

    def build(snapshot: Snapshot, found: Any) -> view.Groups:
        return view.groups(found, asked, snapshot, tools)

    offset = min(max(offset, 0), limits.MAX_OFFSET)
    place = PageInfo("Dead letters", "failed")
    return LivePage(Topic(load_groups, (asked.queue, offset)), place, build)


def watched_jobs(asked: Asked, tools: ListTools | None = None) -> LivePage:
    """The live side of the jobs, and their page with the tools above the list."""

    def build(snapshot: Snapshot, data: Any) -> view.Jobs:
        found, group = data
        return view.jobs(found, group, asked, snapshot, tools)

    place = PageInfo("Dead jobs", "failed")
    return LivePage(Topic(load_jobs, (asked,)), place, build)


@get("/dead", **permission(Permission.DLQ_READ))
async def show_groups(
    ctx: NamedDependency[RequestContext], asked: NamedDependency[Asked], offset: FromQuery[int] = 0
) -> Response[str]:
    """Dead jobs by kind of error."""
    tools = await list_tools(ctx, JobList.DEAD, Asked(queue=asked.queue))
    return await ctx.render_live("pages/dead/groups.html", watched_groups(asked, offset, tools))


@get("/dead/jobs", **permission(Permission.DLQ_READ))
async def show_jobs(ctx: NamedDependency[RequestContext], asked: NamedDependency[Asked]) -> Response[str]:
    """Dead jobs one by one: of a group, or of any kind."""
    tools = await list_tools(ctx, JobList.DEAD, asked)
    return await ctx.render_live("pages/dead/jobs.html", watched_jobs(asked, tools))


@post("/dead/known", **permission(Permission.DLQ_WRITE, audit="dlq.mark_known"))
async def mark_known(ctx: NamedDependency[RequestContext], data: FromForm[view.MarkKnownForm]) -> Response[Any]:
    """Marks an error group as known."""
    await mark_error_group(ctx.action, data.queue, data.group, known=True)
    return ctx.redirect(ctx.current_page(), "Marked as known.")


@post("/dead/{job_id:str}/retry", **permission(Permission.DLQ_WRITE, audit="dlq.retry"))
async def retry_dead(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[job_view.ActionSent]
) -> Response[Any]:
    """Dead -> ready, with fresh budgets; sent twice it is done once. The list stays on screen."""
    action = retry_job(ctx.action, job_id, action_id=data.operation)
    is_new = await carried_out(ctx, job_id, action, undone="put back")
    told = f"Put back job {job_id[:8]}: it is ready." if is_new else f"Job {job_id[:8]} was put back already."
    return ctx.redirect(ctx.current_page(), told)


@get("/dead/{job_id:str}/delete", **permission(Permission.DLQ_WRITE))
async def confirm_delete_dead(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[str]:
    """Shows what would be deleted."""
    snapshot = await ctx.snapshot()
    page = job_view.build(await ctx.store.run(get_job(job_id)), snapshot.now, may_read_payload=False)
    place = PageInfo(f"Delete job {job_id[:8]}", "failed")
    return await ctx.render("pages/dead/delete.html", page, place, snapshot)


@post("/dead/{job_id:str}/delete", **permission(Permission.DLQ_WRITE, audit="dlq.delete"))
async def delete_dead(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[Any]:
    """Removes the dead job with its history; one that is not dead any more is refused."""
    job = await ctx.store.run(get_job(job_id))
    await carried_out(ctx, job_id, delete_job(ctx.action, job_id, allowed_states=(JobState.DEAD,)), undone="deleted")
    back = ctx.page_behind_dialog("/console/dead/jobs" + Asked(queue=job.queue).query())
    return await redirect_after_delete(ctx, back, job)


@get("/dead/purge", **permission(Permission.DLQ_WRITE))
async def confirm_purge_dead(ctx: NamedDependency[RequestContext], asked: NamedDependency[Asked]) -> Response[str]:
    """Shows what a purge would remove, frozen at this moment."""
    infos = [await ctx.store.run(get_queue(asked.queue))] if asked.queue else await ctx.store.run(list_queues())
    return await _ask(ctx, view.purge_form(asked.queue, infos, ctx.identity.csrf_token))


@post("/dead/purge", **permission(Permission.DLQ_WRITE, audit="dlq.purge"))
async def purge_dead(ctx: NamedDependency[RequestContext], data: FromForm[view.PurgeSent]) -> Response[Any]:
    """Removes the jobs that were dead when they were shown, nothing that died later."""
    frozen, key = data.frozen(), ctx.identity.csrf_token
    if not view.is_as_shown(frozen, data, key):
        raise CrossSiteRequest("the confirmation is not one this session was shown")
    if again := view.problem_of(frozen, data, key):
        return await _ask(ctx, again)
    purge = await purge_dead_jobs(ctx.action, frozen.queue or None, before_ms=frozen.before_ms)
    told = f"Purged {plural(purge.removed, 'dead job')}. Jobs that died later were not touched."
    back = ctx.page_behind_dialog("/console/dead" + Asked(queue=frozen.queue).query())
    return redirect_after_purge(ctx, back, told, purge)


async def _ask(ctx: RequestContext, form: view.PurgeForm) -> Response[str]:
    """The confirmation; asked again in its place when something was wrong with it."""
    place, status = PageInfo("Purge dead letters", "failed"), 422 if form.problem else 200
    return await ctx.render_dialog("pages/dead/purge.html", form, place, await ctx.snapshot(), status=status)
