"""Jobs that wait for their time: a start their producer chose, or the end of a backoff; promote and cancel one."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.queries.jobs import get_job
from leaseforge_api.actions import jobs as actions
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import FromForm
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.moved_on import carried_out
from leaseforge_console.pages.job_list import found_jobs, list_tools
from leaseforge_console.views import delayed as view
from leaseforge_console.views import job as job_view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import ListTools


def watched(asked: Asked, tools: ListTools | None = None) -> LivePage:
    """The page's live side, and the page itself with the tools above the list."""

    def build(snapshot: Snapshot, found: Any) -> view.Delayed:
        return view.build(found, asked, snapshot, tools)

    place = PageInfo("Delayed", "delayed")
    return LivePage(Topic(found_jobs, (JobList.DELAYED, asked)), place, build)


@get("/delayed", **permission(Permission.DELAYED_READ))
async def show_delayed(ctx: NamedDependency[RequestContext], asked: NamedDependency[Asked]) -> Response[str]:
    """A page of the jobs that wait for their time."""
    tools = await list_tools(ctx, JobList.DELAYED, asked)
    return await ctx.render_live("pages/delayed/index.html", watched(asked, tools))


@post("/delayed/{job_id:str}/promote", **permission(Permission.DELAYED_WRITE, audit="job.promote"))
async def promote_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[job_view.ActionSent]
) -> Response[Any]:
    """Lets the job run now, behind what is ready at its priority already; sent twice it is done once."""
    # The verb is part of the name: the same revision may be offered for another action, too.
    action = actions.promote_job(ctx.action, job_id, action_id=f"promote-{data.operation}")
    is_new = await carried_out(ctx, job_id, action, undone="promoted")
    told = f"Job {job_id[:8]} is ready to run." if is_new else f"Job {job_id[:8]} was promoted already."
    return ctx.redirect(ctx.current_page(), told)


@get("/delayed/{job_id:str}/cancel", **permission(Permission.DELAYED_WRITE))
async def confirm_cancel(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[str]:
    """Shows what would be cancelled."""
    snapshot = await ctx.snapshot()
    page = view.cancel_form(await ctx.store.run(get_job(job_id)), snapshot.now)
    place = PageInfo(f"Cancel job {job_id[:8]}", "delayed")
    return await ctx.render("pages/delayed/cancel.html", page, place, snapshot)


@post("/delayed/{job_id:str}/cancel", **permission(Permission.DELAYED_WRITE, audit="job.cancel"))
async def cancel_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[view.CancelSent]
) -> Response[Any]:
    """Cancels the job while it waits; one that runs or has ended is refused."""
    action = actions.cancel_job(ctx.action, job_id, action_id=f"cancel-{data.operation}", allowed_states=view.DELAYED)
    is_new = await carried_out(ctx, job_id, action, undone="cancelled")
    told = f"Cancelled job {job_id[:8]}: it will not run." if is_new else f"Job {job_id[:8]} was cancelled already."
    return ctx.redirect(ctx.page_behind_dialog("/console/delayed"), told)
