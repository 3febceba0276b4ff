"""The page "Leases": running jobs, their stacks, and restarts."""

import uuid
from dataclasses import dataclass
from typing import Annotated, Any

from litestar import Response, get, post
from litestar.params import FromPath, FromQuery, QueryParameter

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.features.leases.running import RunningJob, list_running, read_running_jobs, select_stuck
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.job_detail.action_routes import confirm_action, refuse_if_changed, run_action
from leaseforge_console.leases import views
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.forms import MAX_TEXT, FromForm
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_control.actions import catalog
from leaseforge_control.actions import leases as actions
from leaseforge_control.jobs.arguments import add_arguments
from leaseforge_control.jobs.leases import LeaseFilter, describe_leases, find_unresponsive_workers
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import CACHE_S

_MANY_RUNNING = 2000
"""With this many running jobs, all pages and filters share one list for a few seconds. Each row is still current."""


@dataclass(frozen=True, slots=True)
class RestartForm:
    """The attempt that the user saw. The audit log reads `reason` itself."""

    attempt: int = 0
    reason: str = ""


async def load_running(store: Store, snapshot: Snapshot, cache: TimedCache) -> list[RunningJob]:
    """Lists the running jobs of all queues."""
    if snapshot.total(JobState.RUNNING) < _MANY_RUNNING:
        return await store.run(list_running(snapshot.queues))
    return await cache.get("running jobs", lambda: store.run(list_running(snapshot.queues)), ttl_s=CACHE_S)


async def _load(
    store: Store, snapshot: Snapshot, cache: TimedCache, chosen: LeaseFilter, offset: int
) -> views.LeaseList:
    running = await load_running(store, snapshot, cache)
    matches = chosen.apply(running, snapshot.workers)
    if unresponsive := find_unresponsive_workers(snapshot):
        matches.sort(key=lambda job: job.worker not in unresponsive)
    offset = offset if 0 <= offset < len(matches) else 0
    jobs = await store.run(read_running_jobs(matches[offset : offset + views.PAGE_SIZE]))
    leases = await store.run(describe_leases(await store.run(add_arguments(jobs)), snapshot))
    stuck = await store.run(select_stuck(snapshot.queues, matches, snapshot.now))
    return views.LeaseList(chosen, running, leases, offset, len(matches), stuck)


@get("/leases", before_request=refuse_unknown(), **permission(Permission.JOBS_READ))
async def list_leases(
    ctx: Ctx,
    queue: FromQuery[str] = "",
    job_type: Annotated[str, QueryParameter(name="type")] = "",
    worker: FromQuery[str] = "",
    offset: FromQuery[int] = 0,
) -> Response[Any]:
    """Lists the running jobs: those of unresponsive workers first, then the longest running."""
    chosen = LeaseFilter(*(text.strip()[:MAX_TEXT] for text in (queue, job_type, worker)))
    if chosen.queue:
        ctx.identity.require_queues(chosen.queue)
    live_page = LivePage(Topic(_load, (ctx.cache, chosen, offset)), PageInfo("Leases", "leases"), views.build)
    return await ctx.render_live("leases/index.html", live_page)


@post("/jobs/{job_id:str}/stack", **performs(catalog.JOB_STACK))
async def show_stack(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Shows where the job's code is right now. The form names the worker of an ended attempt."""
    worker = (await ctx.form()).text("worker")
    job, stack = await actions.read_stack(ctx.action, job_id, worker)
    page = {"job": job, "stack": stack, "worker": worker}
    return await ctx.render_dialog("leases/stack.html", page, PageInfo("Stack", "leases"))


@get("/jobs/{job_id:str}/restart", **confirms(catalog.JOB_RESTART))
async def confirm_restart(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Warns that the old attempt may run on."""
    return await confirm_action(ctx, await ctx.reader.run(get_job_summary(job_id)), "restart")


@post("/jobs/{job_id:str}/restart", **performs(catalog.JOB_RESTART))
async def restart_job(ctx: Ctx, job_id: FromPath[str], data: FromForm[RestartForm]) -> Response[Any]:
    """Ends the attempt that the user saw, and queues the job again."""
    action_id = f"restart-{data.attempt or uuid.uuid4().hex}"
    if refusal := await refuse_if_changed(ctx, job_id, action_id):
        return refusal
    action = actions.restart_job(ctx.action, job_id, action_id=action_id, attempt=data.attempt)
    return await run_action(ctx, job_id, action, "Job restarted.")


routes = [list_leases, show_stack, confirm_restart, restart_job]
