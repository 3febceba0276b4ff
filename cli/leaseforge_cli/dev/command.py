"""`leaseforge dev`: runs server, worker and Redis on one machine without any setup."""

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Coroutine, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import click

from leaseforge.common.config import read_settings
from leaseforge.features.embedded.binary import EmbeddedServerError
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.observability.output import standard_output
from leaseforge.store.async_store import Store, connect
from leaseforge_api.settings import HttpSettings, ServerSettings
from leaseforge_cli.dev import shop
from leaseforge_cli.dev.data_folder import DataFolder, is_in_use, mark_in_use
from leaseforge_cli.dev.demo_load import close_shop, run_demo_load
from leaseforge_cli.dev.first_login import (
    Login,
    banner,
    first_login,
    log_environment,
    server_environment,
    worker_environment,
)
from leaseforge_cli.dev.ports import check_free, local_url, wait_until_ready
from leaseforge_cli.dev.processes import DevProcesses, StopRequests, child_process
from leaseforge_cli.dev.settings import DevSettings
from leaseforge_cli.dev.upgrade import upgrade_data
from leaseforge_worker.processes.process import restart_delays
lazy from leaseforge_cli.dev.reload import watch_python_files  # needs the extra `local`

REDIS_CHECK_INTERVAL_S = 0.5
DRAIN = "LEASEFORGE_DRAIN_SECONDS"
RELOAD_DRAIN_S = 1.0
"""Default drain time with --reload, so that a long job does not delay the new code."""


@dataclass(frozen=True, slots=True)
class WorkerCode:
    """The user's code: the arguments that name it for `leaseforge worker`, and its changes with --reload."""

    arguments: Sequence[str]
    changes: AsyncIterator[str] | None


@click.command()
@click.argument("modules", nargs=-1, metavar="[MODULE[:TASK]]...")
@click.option("--app", metavar="MODULE:NAME", help="The App with lifespan and middleware, if no task module has it.")
@click.option(
    "--data-dir",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path(".leaseforge"),
    show_default=True,
    help="Folder for the embedded Redis data and the signing secret.",
)
@click.option("--load/--no-load", default=None, help="Run the demo shop (LEASEFORGE_DEMO_LOAD). Off with a MODULE.")
@click.option("--reload", is_flag=True, help="Restart the worker when a Python file below the current folder changes.")
def dev(modules: tuple[str, ...], app: str | None, data_dir: Path, load: bool | None, reload: bool) -> None:
    """Run everything on this machine: server, worker and an embedded Redis.

    The worker serves every queue with the tasks of the given modules, and prints one line for each of their jobs.
    Without a module, it runs a demo shop.

    If LEASEFORGE_REDIS_URL is set, that Redis is used instead of the embedded one. Processes that crash are restarted.
    Press Ctrl-C to stop everything in order, and again to stop at once.
    """
    # Demo jobs would hide the user's own jobs in the console.
    defaults = {"LEASEFORGE_DEMO_LOAD": "false"} if modules else {}
    settings = read_settings(DevSettings, {**defaults, **os.environ})
    if load is not None:
        settings = replace(settings, demo_load=load)
    arguments = modules if app is None else ("--app", app, *modules)
    changes = None
    if reload:
        changes = watch_python_files(Path.cwd())
        if not os.environ.get(DRAIN):
            settings = replace(settings, drain_s=RELOAD_DRAIN_S)
    if is_in_use(data_dir):
        fix = "Stop it first: two workers on one Redis take each other's jobs"
        click.echo(f"warning: `leaseforge dev` already runs in this folder. {fix}", err=True)
    check_free(read_settings(HttpSettings, os.environ).api_addr)
    folder = DataFolder(data_dir)
    with mark_in_use(folder.path):
        asyncio.run(_run(settings, folder, WorkerCode(arguments, changes)))


async def _run(settings: DevSettings, folder: DataFolder, code: WorkerCode) -> None:
    """Starts the embedded Redis if none is configured, then everything else."""
    requests = StopRequests()
    if settings.redis_url is not None:
        await _run_with_redis(settings.redis_url, settings, folder, code, requests)
        return
    redis = EmbeddedServer(folder.redis)
    await asyncio.to_thread(redis.start)
    _say("redis is already running" if redis.is_reused else f"redis started, data in {folder.redis}")
    try:
        await asyncio.to_thread(upgrade_data, redis, folder, _say)
        await _run_with_redis(redis.url, settings, folder, code, requests, _keep_running(redis))
    finally:
        await asyncio.to_thread(redis.stop)
        _say("redis stopped" if redis.pid is None else "redis keeps running: another program uses it")


async def _run_with_redis(
    redis_url: str,
    settings: DevSettings,
    folder: DataFolder,
    code: WorkerCode,
    requests: StopRequests,
    *background: Coroutine[object, object, None],
) -> None:
    """Runs server and worker until a stop is requested or one of them cannot start."""
    async with contextlib.AsyncExitStack() as cleanup:
        for coroutine in background:
            cleanup.callback(coroutine.close)  # in case of an error before it starts
        store = connect(redis_url)
        cleanup.push_async_callback(store.aclose)
        await store.check()
        await store.run(close_shop())  # an earlier run may have been killed
        environ = {**os.environ, "LEASEFORGE_REDIS_URL": redis_url, DRAIN: f"{settings.drain_s:f}"}
        standard_output.attach()
        environ |= log_environment(environ, is_terminal=sys.stdout.isatty())
        environ.pop("LEASEFORGE_REDIS_URL_FILE", None)  # the two variables exclude each other
        login = await first_login(store, environ, folder)
        server_environ = server_environment(environ, folder, login)
        # Check the server's settings here, so that an error is reported once and not by every restart.
        server_settings = ServerSettings.read(server_environ)
        worker_environ = worker_environment(
            environ, api_port=server_settings.http.api_addr[1], has_demo_load=settings.demo_load
        )
        worker_arguments = ["worker", "--demo", "--queues", "*", "--processes", "1"]
        if settings.demo_load:  # first, so that the error for two tasks of one name suggests renaming the user's
            worker_arguments.append(shop.__name__)
        worker_arguments += code.arguments
        processes = DevProcesses(
            worker=child_process(worker_arguments, worker_environ),
            server=child_process(["server"], server_environ),
            drain_s=settings.drain_s,
            say=_say,
            file_changes=code.changes,
        )
        load = _show_login_and_load(store, settings, server_settings, folder, login, code)
        await processes.run(requests, load=load, background=background)


async def _show_login_and_load(
    store: Store, settings: DevSettings, server: ServerSettings, folder: DataFolder, login: Login, code: WorkerCode
) -> None:
    """Waits for the server, prints its address and the login, then runs the demo shop if enabled."""
    address, root_path = server.http.api_addr, server.auth.root_path
    await wait_until_ready(address, root_path)
    with contextlib.suppress(OSError):
        click.echo(banner(local_url(address) + root_path, login, has_own_tasks=bool(code.arguments)))
        folder.forget_first_password()
    if settings.demo_load:
        await run_demo_load(store)


async def _keep_running(redis: EmbeddedServer) -> None:
    """Restarts the embedded Redis with the same data after a crash."""
    delays = restart_delays()
    while True:
        await asyncio.sleep(REDIS_CHECK_INTERVAL_S)
        if not await asyncio.to_thread(redis.has_died):
            continue
        _say("redis died; restarting it with the same data")
        try:
            await asyncio.to_thread(redis.start)
            delays.reset()
        except EmbeddedServerError as error:
            delay_s = delays.next_s()
            _say(f"redis: {error}; next attempt in {delay_s:.1f} s")
            await asyncio.sleep(delay_s)


def _say(line: str) -> None:
    """Prints one line. Does nothing if the terminal is closed, or its reader is stalled."""
    standard_output.write_line(f"leaseforge: {line}")
