"""The worker pages and their actions: quiet, resume, stop, dismiss a crash."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.features.leases.interrupted import list_interrupted_jobs
from leaseforge.features.leases.running import read_running_jobs
from leaseforge.features.statistics.releases import Release, list_releases
from leaseforge.features.workers.leases import get_reported_leases
from leaseforge.features.workers.model import Command, WorkerInfo, WorkerState
from leaseforge.features.workers.queries import get_worker
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting.tables import TableQuery
from leaseforge_console.leases.routes import load_running
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_console.web.paths import HOME
from leaseforge_console.workers import selection_routes, views
from leaseforge_control.actions import catalog
from leaseforge_control.actions.workers import dismiss_worker, send_command
from leaseforge_control.jobs.arguments import add_arguments
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

LATEST_CRASHES = 3


async def _load_crashes(
    store: Store, snapshot: Snapshot, cache: TimedCache, lost: Sequence[WorkerInfo]
) -> list[views.Worker]:
    running = await load_running(store, snapshot, cache) if lost else []
    crashes = []
    for info in lost:
        found = await store.run(list_interrupted_jobs(info, running, snapshot.now))
        jobs = await store.run(add_arguments([entry.job for entry in found]))
        interrupted = [replace(entry, job=job) for entry, job in zip(found, jobs, strict=True)]
        crashes.append(views.worker_details(info, snapshot, interrupted=interrupted))
    return crashes


async def _load_worker(store: Store, snapshot: Snapshot, cache: TimedCache, worker_id: str) -> views.Worker:
    info = await store.run(get_worker(worker_id))
    if info.state is WorkerState.LOST:
        [crash] = await _load_crashes(store, snapshot, cache, [info])
        return crash
    leases = await store.run(get_reported_leases(info))
    running = await store.run(read_running_jobs(entry.job for entry in leases if entry.lease))
    jobs = await store.run(add_arguments(running))
    return replace(views.worker_details(info, snapshot, leases), jobs={job.id: job for job in jobs})


async def _load_list(store: Store, snapshot: Snapshot, cache: TimedCache) -> tuple[list[views.Worker], list[Release]]:
    lost = sorted(snapshot.lost_workers, key=lambda worker: worker.last_seen_at, reverse=True)
    return await _load_crashes(store, snapshot, cache, lost[:LATEST_CRASHES]), await store.run(list_releases())


@get("/workers", before_request=refuse_unknown(), **permission(Permission.WORKERS_READ))
async def list_workers(ctx: Ctx, table_query: NamedDependency[TableQuery]) -> Response[Any]:
    """Shows the latest crashes and all workers."""
    build = partial(views.worker_list, query=table_query)
    return await ctx.render_live(
        "workers/index.html", LivePage(Topic(_load_list, (ctx.cache,)), PageInfo("Workers", "workers"), build)
    )


@get("/workers/{worker_id:str}", **permission(Permission.WORKERS_READ))
async def show_worker(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Shows a worker with its jobs, or its crash."""
    topic = Topic(_load_worker, (ctx.cache, worker_id))
    page = LivePage(topic, PageInfo("Worker", "workers"), lambda _, worker: worker)
    return await ctx.render_live("workers/show.html", page)


@post("/workers/{worker_id:str}/quiet", **performs(catalog.WORKER_QUIET))
async def quiet_worker(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Stops a worker from claiming jobs."""
    return await _send(ctx, worker_id, Command.QUIET)


@post("/workers/{worker_id:str}/resume", **performs(catalog.WORKER_RESUME))
async def resume_worker(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Lets a quiet worker claim jobs again."""
    return await _send(ctx, worker_id, Command.RESUME)


@get("/workers/{worker_id:str}/stop", **confirms(catalog.WORKER_STOP))
async def confirm_stop(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Shows what a stop means for jobs and queues."""
    snapshot = await ctx.fresh_snapshot()  # not cached: the warning must count a worker that has just exited
    page = views.worker_details(await ctx.store.run(get_worker(worker_id)), snapshot)
    return await ctx.render_dialog("workers/confirm_stop.html", page, PageInfo("Stop worker", "workers"), snapshot)


@post("/workers/{worker_id:str}/stop", **performs(catalog.WORKER_STOP))
async def stop_worker(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Drains a worker. Leads to the list, because the worker's page disappears when it exits."""
    return await _send(ctx, worker_id, Command.STOP, back=f"{HOME}/workers")


@post("/workers/{worker_id:str}/dismiss", **performs(catalog.WORKER_DISMISS))
async def dismiss_crash(ctx: Ctx, worker_id: FromPath[str]) -> Response[Any]:
    """Removes a lost worker from the list. If it still runs, its next report adds it again."""
    if not await dismiss_worker(ctx.action, worker_id):
        return ctx.refuse(f"{HOME}/workers", "This worker is running again.")
    return ctx.redirect(f"{HOME}/workers", "Crash dismissed.")


async def _send(ctx: RequestContext, worker_id: str, command: Command, *, back: str = "") -> Response[Any]:
    worker = views.Worker(await ctx.store.run(get_worker(worker_id)))
    back = back or ctx.page_behind_dialog(HOME + worker.path)
    # The command would replace someone else's: a stop that the worker has not read yet, or a quiet with an end.
    if command is not Command.STOP and command not in worker.commands:
        return ctx.refuse(back, f"The state of {worker.name} changed in the meantime. Nothing was sent.")
    await send_command(ctx.action, worker_id, command)
    return ctx.redirect(back, views.describe_sent(command, worker.name))


routes = [
    list_workers,
    show_worker,
    quiet_worker,
    resume_worker,
    confirm_stop,
    stop_worker,
    dismiss_crash,
    *selection_routes.routes,
]
