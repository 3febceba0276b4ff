"""The page of one worker, and what it can be told: quiet, resume, stop."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.store.async_store import Store
from leaseforge.workers.leases import LostJob, ReportedJobLease, get_reported_leases, lost_jobs
from leaseforge.workers.model import Command, WorkerInfo, WorkerState
from leaseforge.workers.queries import get_worker
from leaseforge_api.actions.workers import send_command
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.views import worker as view
from leaseforge_console.views.workers import path_of

_TOLD = {
    Command.QUIET: "Told {} to be quiet: from its next report on it claims nothing new.",
    Command.RESUME: "Told {} to resume: from its next report on it claims again.",
    Command.STOP: "Told {} to stop: from its next report on it drains, then exits.",
}


async def load(
    store: Store, _snapshot: Snapshot, worker_id: str
) -> tuple[WorkerInfo, tuple[ReportedJobLease, ...], tuple[LostJob, ...]]:
    """The worker's last report, how its jobs stand, and if it is lost, which jobs were taken back from it."""
    info = await store.run(get_worker(worker_id))
    lost = await store.run(lost_jobs(info)) if info.state is WorkerState.LOST else ()
    return info, await store.run(get_reported_leases(info)), lost


def watched(worker_id: str) -> LivePage:
    """The page's live side."""

    def build(snapshot: Snapshot, data: Any) -> view.Worker:
        info, leases, lost = data
        return view.build(info, leases, snapshot, lost)

    place = PageInfo(f"Worker {worker_id[:12]}", "workers")
    return LivePage(Topic(load, (worker_id,)), place, build)


@get("/workers/{worker_id:str}", **permission(Permission.WORKERS_READ))
async def show_worker(ctx: NamedDependency[RequestContext], worker_id: FromPath[str]) -> Response[str]:
    """One worker: its leases, and what it serves."""
    return await ctx.render_live("pages/workers/show.html", watched(worker_id))


@post("/workers/{worker_id:str}/quiet", **permission(Permission.WORKERS_WRITE, audit="worker.quiet"))
async def quiet_worker(ctx: NamedDependency[RequestContext], worker_id: FromPath[str]) -> Response[Any]:
    """The worker claims nothing new; what runs goes on."""
    return await _tell(ctx, worker_id, Command.QUIET)


@post("/workers/{worker_id:str}/resume", **permission(Permission.WORKERS_WRITE, audit="worker.resume"))
async def resume_worker(ctx: NamedDependency[RequestContext], worker_id: FromPath[str]) -> Response[Any]:
    """The worker claims again."""
    return await _tell(ctx, worker_id, Command.RESUME)


@get("/workers/{worker_id:str}/stop", **permission(Permission.WORKERS_WRITE))
async def confirm_stop(ctx: NamedDependency[RequestContext], worker_id: FromPath[str]) -> Response[str]:
    """Shows what a stop means for what runs and for the queues."""
    snapshot = await ctx.snapshot()
    info, leases, _ = await load(ctx.store, snapshot, worker_id)
    page = view.build(info, leases, snapshot)
    place = PageInfo(f"Stop worker {worker_id[:12]}", "workers")
    return await ctx.render("pages/workers/stop.html", page, place, snapshot)


@post("/workers/{worker_id:str}/stop", **permission(Permission.WORKERS_WRITE, audit="worker.stop"))
async def stop_worker(ctx: NamedDependency[RequestContext], worker_id: FromPath[str]) -> Response[Any]:
    """The worker drains and exits."""
    return await _tell(ctx, worker_id, Command.STOP)


async def _tell(ctx: RequestContext, worker_id: str, command: Command) -> Response[Any]:
    info = await ctx.store.run(get_worker(worker_id))
    await send_command(ctx.action, worker_id, command)
    return ctx.redirect(f"/console{path_of(worker_id)}", _TOLD[command].format(f"{info.host}:{info.pid}"))
