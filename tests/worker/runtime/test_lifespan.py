"""The lifespan of an App and `ctx.state`: in a program, in worker processes and in child processes."""

import asyncio
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest

from leaseforge import App, Client, Context, JobState, LifespanFailed, Worker, task
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.registry import Registry
from leaseforge.testing import run_task
from leaseforge_worker.isolation import pool
from leaseforge_worker.runtime import lifespan
from tests.faults.workers import log_lines
from tests.support.leaseforge_processes import start_worker
from tests.support.processes import StartProcess
from tests.support.waiting import eventually, eventually_sync
from tests.worker import lifespan_tasks
from tests.worker.isolation.test_isolation import is_alive
from tests.worker.runner import Runner


@task
async def on_loop(ctx: Context[list[str]]) -> None:
    ctx.state.append("job")


@task
def in_thread(ctx: Context[list[str]]) -> None:
    ctx.state.append("job")


def recording_app(phases: list[str], *, fails: str = "", hangs: str = "") -> App[list[str]]:
    async def reach(phase: str) -> None:
        phases.append(phase)
        if phase == fails:
            raise ConnectionError("postgres://ada:secret@db")
        if phase == hangs:
            await asyncio.Event().wait()

    @asynccontextmanager
    async def resources() -> AsyncIterator[list[str]]:
        await reach("startup")
        yield phases
        await reach("shutdown")

    return App(lifespan=resources)


def phases_by_process(folder: Path) -> list[str]:
    return sorted(file.read_text().strip() for file in folder.glob("*.phases"))


def test_jobs_run_between_startup_and_shutdown_and_share_the_state(redis_url: str) -> None:
    phases: list[str] = []
    with Client(redis_url) as client:
        client.enqueue_many([on_loop.job(), in_thread.job()])

    Worker([on_loop, in_thread], app=recording_app(phases), redis_url=redis_url).run_until_idle()

    assert phases == ["startup", "job", "job", "shutdown"]


@pytest.mark.parametrize(
    ("fault", "message", "state"),
    [
        ({"fails": "startup"}, r"startup: ConnectionError: postgres://\[masked\]@db", JobState.READY),
        ({"fails": "shutdown"}, "shutdown: ConnectionError", JobState.COMPLETED),
        ({"hangs": "shutdown"}, "shutdown: TimeoutError", JobState.COMPLETED),
    ],
)
def test_a_failed_lifespan_ends_the_worker_and_loses_no_job(
    redis_url: str, monkeypatch: pytest.MonkeyPatch, fault: dict[str, str], message: str, state: JobState
) -> None:
    monkeypatch.setattr(lifespan, "SHUTDOWN_S", 0.01)
    with Client(redis_url) as client:
        job = client.enqueue("on_loop")

        with pytest.raises(LifespanFailed, match=message):
            Worker([on_loop], app=recording_app([], **fault), redis_url=redis_url).run_until_idle()

        assert client.job(job.id).state is state


async def test_a_stop_cancels_a_startup_that_hangs(redis_url: str) -> None:
    phases: list[str] = []
    worker = Worker([on_loop], app=recording_app(phases, hangs="startup"), redis_url=redis_url)
    running = asyncio.create_task(worker.run())
    await eventually(lambda: phases == ["startup"])

    worker.ask_to_stop()

    assert (await running, worker.is_claiming) == (0, False)


async def test_a_cancelled_worker_leaves_the_lifespan(redis_url: str) -> None:
    phases: list[str] = []
    worker = Worker([on_loop], app=recording_app(phases), redis_url=redis_url)
    running = asyncio.create_task(worker.run())
    await eventually(lambda: worker.is_claiming)

    running.cancel()
    await asyncio.wait([running])

    assert (running.cancelled(), phases) == (True, ["startup", "shutdown"])


def test_run_task_takes_a_state_and_explains_a_missing_one() -> None:
    fake: list[str] = []

    run_task(in_thread, state=fake)

    assert fake == ["job"]
    assert "ctx.state needs App(lifespan=...)" in str(run_task(in_thread).exception)


async def undecorated() -> AsyncIterator[None]:
    yield


@contextmanager
def not_async() -> Iterator[None]:
    yield


@pytest.mark.parametrize(
    ("given", "advice"),
    [(undecorated, "@asynccontextmanager"), (not_async, "async def"), (lifespan_tasks.resources(), "a function")],
)
def test_a_wrong_lifespan_is_refused(given: Any, advice: str) -> None:
    with pytest.raises(TaskError, match=advice):
        App(lifespan=given)


@pytest.mark.slow
def test_each_worker_process_and_child_process_has_one_lifespan(
    processes: StartProcess, redis_url: str, tmp_path: Path
) -> None:
    module, env = lifespan_tasks.__name__, {"LIFESPAN_FOLDER": str(tmp_path)}
    worker = start_worker(processes, redis_url, module, "--processes", "2", env=env)
    with Client(redis_url) as client:
        client.enqueue("isolated")
    eventually_sync(lambda: phases_by_process(tmp_path) == ["startup", "startup", "startup job"], within_s=60)

    worker.signal(signal.SIGTERM)

    assert worker.wait() == 0
    assert phases_by_process(tmp_path) == ["startup job shutdown", "startup shutdown", "startup shutdown"]


@pytest.mark.slow
def test_a_failed_startup_ends_the_process_and_names_its_threads(processes: StartProcess, redis_url: str) -> None:
    app, env = f"{lifespan_tasks.__name__}:app", {"LIFESPAN_FAULT": "startup"}
    worker = start_worker(processes, redis_url, "--demo", "--app", app, env=env, wait=False)

    assert worker.wait(within_s=60) == 1
    assert "no database" in str(log_lines(worker, "lifespan_failed"))
    assert [line["threads"] for line in log_lines(worker, "worker_cut_off")] == [["forgotten-pool"]]


@pytest.fixture
async def runner(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> AsyncIterator[Runner]:
    monkeypatch.setenv("LIFESPAN_FOLDER", str(tmp_path))
    runner = Runner(registry=Registry([lifespan_tasks.isolated], app=lifespan_tasks.app))
    yield runner
    runner.attempts.close()


@pytest.mark.slow
async def test_a_failed_startup_in_a_child_fails_the_attempt(runner: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LIFESPAN_FAULT", "startup")

    settlement = await runner.settlement("isolated")

    assert settlement.error_kind == "child_not_started"
    assert "no database" in settlement.error_message


@pytest.mark.slow
async def test_an_idle_child_is_killed_if_its_shutdown_hangs(runner: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LIFESPAN_FAULT", "shutdown")
    monkeypatch.setattr(pool, "IDLE_S", 0.0)
    monkeypatch.setattr(pool, "SHUTDOWN_S", 0.1)

    pid = int((await runner.settlement("isolated")).result)

    await eventually(lambda: not is_alive(pid))
