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
from leaseforge_console.console import Place
from leaseforge_console.filters import plural
from leaseforge_console.forms import FromForm
from leaseforge_console.moved_on import carried_out
from leaseforge_console.pages.job_list import found_jobs, list_tools, live_path
from leaseforge_console.stream import Watched
from leaseforge_console.undo import redirect_after_delete, redirect_after_purge
from leaseforge_console.views import dead as view
from leaseforge_console.views import job as job_view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import ListTools
from leaseforge_console.visit import Visit


async def load_groups(store: Store, snapshot: Snapshot, queue: str, offset: int) -> Page[ErrorGroup]:
    """One page of the groups, the largest first."""
    if queue and all(info.name != queue for info in snapshot.queues):
        raise QueueNotFound(queue)
    return await store.run(list_error_groups(queue or None, offset=offset, limit=view.PAGE_SIZE))


async def load_jobs(store: Store, snapshot: Snapshot, asked: Asked) -> tuple[JobPage, ErrorGroup | None]:
    """One page of the jobs, newest first, and the group they are of."""
    found = await found_jobs(store, snapshot, JobList.DEAD, asked)
    return found, await store.run(get_error_group(asked.queue, asked.group)) if asked.group else None


def watched_groups(asked: Asked, offset: int, tools: ListTools | None = None) -> Watched:
    """The live side of the groups, and their page with the tools above them."""

    def build(snapshot: Snapshot, found: Any) -> view.Groups:
        return view.groups(found, asked, snapshot, tools)

    offset = min(max(offset, 0), limits.MAX_OFFSET)
    query = Asked(queue=asked.queue).query()
    place = Place("Dead letters", "dead", f"/live/dead{query}{'&' if query else '?'}offset={offset}")
    return Watched(Topic(load_groups, (asked.queue, offset)), "live/dead_groups.html", place, build)


def watched_jobs(asked: Asked, tools: ListTools | None = None) -> Watched:
    """The live side of the jobs, and their page with the tools above the list."""

    def build(snapshot: Snapshot, data: Any) -> view.Jobs:
        found, group = data
        return view.jobs(found, group, asked, snapshot, tools)

    place = Place("Dead jobs", "dead", live_path("/dead/jobs", asked))
    return Watched(Topic(load_jobs, (asked,)), "live/dead_jobs.html", place, build)


@get("/dead", **permission(Permission.DLQ_READ))
async def show_groups(
    visit: NamedDependency[Visit], asked: NamedDependency[Asked], offset: FromQuery[int] = 0
) -> Response[str]:
    """Dead jobs by kind of error."""
    tools = await list_tools(visit, JobList.DEAD, Asked(queue=asked.queue))
    return await visit.show("pages/dead/groups.html", watched_groups(asked, offset, tools))


@get("/dead/jobs", **permission(Permission.DLQ_READ))
async def show_jobs(visit: NamedDependency[Visit], asked: NamedDependency[Asked]) -> Response[str]:
    """Dead jobs one by one: of a group, or of any kind."""
    tools = await list_tools(visit, JobList.DEAD, asked)
    return await visit.show("pages/dead/jobs.html", watched_jobs(asked, tools))


@post("/dead/known", **permission(Permission.DLQ_WRITE, audit="dlq.mark_known"))
async def mark_known(visit: NamedDependency[Visit], data: FromForm[view.MarkKnownForm]) -> Response[Any]:
    """Marks an error group as known."""
    await mark_error_group(visit.context, data.queue, data.group, known=True)
    return visit.go(visit.page_on_screen(), "Marked as known.")


@post("/dead/{job_id:str}/retry", **permission(Permission.DLQ_WRITE, audit="dlq.retry"))
async def retry_dead(
    visit: NamedDependency[Visit], job_id: FromPath[str], data: FromForm[job_view.ActionSent]
) -> Response[Any]:
    """Dead -> ready, with fresh budgets; sent twice it is done once. The list stays on screen."""
    action = retry_job(visit.context, job_id, action_id=data.operation)
    is_new = await carried_out(visit, job_id, action, undone="put back")
    told = f"Put back job {job_id[:8]}: it is ready." if is_new else f"Job {job_id[:8]} was put back already."
    return visit.go(visit.page_on_screen(), told)


@get("/dead/{job_id:str}/delete", **permission(Permission.DLQ_WRITE))
async def confirm_delete_dead(visit: NamedDependency[Visit], job_id: FromPath[str]) -> Response[str]:
    """Shows what would be deleted."""
    snapshot = await visit.snapshot()
    page = job_view.build(await visit.store.run(get_job(job_id)), snapshot.now, may_read_payload=False)
    place = Place(f"Delete job {job_id[:8]}", "dead")
    return visit.page("pages/dead/delete.html", page, place, snapshot)


@post("/dead/{job_id:str}/delete", **permission(Permission.DLQ_WRITE, audit="dlq.delete"))
async def delete_dead(visit: NamedDependency[Visit], job_id: FromPath[str]) -> Response[Any]:
    """Removes the dead job with its history; one that is not dead any more is refused."""
    job = await visit.store.run(get_job(job_id))
    await carried_out(
        visit, job_id, delete_job(visit.context, job_id, allowed_states=(JobState.DEAD,)), undone="deleted"
    )
    back = visit.after_confirmation("/console/dead/jobs" + Asked(queue=job.queue).query())
    return await redirect_after_delete(visit, back, job)


@get("/dead/purge", **permission(Permission.DLQ_WRITE))
async def confirm_purge_dead(visit: NamedDependency[Visit], asked: NamedDependency[Asked]) -> Response[str]:
    """Shows what a purge would remove, frozen at this moment."""
    infos = [await visit.store.run(get_queue(asked.queue))] if asked.queue else await visit.store.run(list_queues())
    return await _ask(visit, view.purge_form(asked.queue, infos, visit.identity.csrf_token))


@post("/dead/purge", **permission(Permission.DLQ_WRITE, audit="dlq.purge"))
async def purge_dead(visit: NamedDependency[Visit], data: FromForm[view.PurgeSent]) -> Response[Any]:
    """Removes the jobs that were dead when they were shown, nothing that died later."""
    frozen, key = data.frozen(), visit.identity.csrf_token
    if not view.is_as_shown(frozen, data, key):
        raise CrossSiteRequest("the confirmation is not one this session was shown")
    if again := view.problem_of(frozen, data, key):
        return await _ask(visit, again)
    purge = await purge_dead_jobs(visit.context, frozen.queue or None, before_ms=frozen.before_ms)
    told = f"Purged {plural(purge.removed, 'dead job')}. Jobs that died later were not touched."
    back = visit.after_confirmation("/console/dead" + Asked(queue=frozen.queue).query())
    return redirect_after_purge(visit, back, told, purge)


async def _ask(visit: Visit, form: view.PurgeForm) -> Response[str]:
    """The confirmation; asked again in its place when something was wrong with it."""
    place, status = Place("Purge dead letters", "dead"), 422 if form.problem else 200
    return visit.question("pages/dead/purge.html", form, place, await visit.snapshot(), status=status)
