"""Isolated tasks in whole workers on a real server: leases, budgets, signals, and how workers end."""

import json
import os
import resource
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from leaseforge import Worker
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.job_request import Enqueued
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.store.sync_store import SyncStore
from leaseforge.tasks.decorator import task
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.registry import Registry
from leaseforge_worker.settings import WorkerSettings
from leaseforge_worker.worker import BaseWorker
from tests.support.processes import Process
from tests.support.waiting import eventually, eventually_sync
from tests.worker import isolated_tasks as tasks
from tests.worker.isolation.test_isolation import is_alive, noted
from tests.worker.workers import a_worker, all_ended, ended, enqueue, many, the_job

ROOT = Path(__file__).parents[3]
AT_ONCE: dict[str, Any] = {"backoff_base_ms": 10, "backoff_cap_ms": 10}

pytestmark = [pytest.mark.slow, pytest.mark.linux]

StartProcess = Callable[..., Process]


@pytest.fixture
def start(processes: StartProcess, redis_url: str) -> Callable[..., Process]:
    """Starts a worker process with the isolated tasks, as its command does, and waits until it works."""

    def started(**env: str) -> Process:
        command = [sys.executable, "-c", "from leaseforge_cli.main import main; main()", "worker"]
        settings = {
            "LEASEFORGE_REDIS_URL": redis_url,
            "LEASEFORGE_METRICS_ADDR": "off",
            "LEASEFORGE_LEASE_SECONDS": "1.5",
            "LEASEFORGE_WORKER_CONCURRENCY": "4",
            "LEASEFORGE_DRAIN_SECONDS": "1",
        }
        child = processes([*command, "tests.worker.isolated_tasks"], cwd=ROOT, env=settings | env)
        child.wait_for_output("worker_started")
        return child

    return started


async def test_a_job_that_kills_its_process_is_poison_when_its_budget_is_spent(store: Store, redis_url: str) -> None:
    async with a_worker(redis_url, tasks.dies, tasks.who, concurrency=2):
        poison, *others = await enqueue(store, new_job("dies", "segfault", max_attempts=1, **AT_ONCE), *many("who", 20))
        dead = await ended(store, poison, within_s=40)
        for job_id in others:
            assert (await ended(store, job_id)).state is JobState.COMPLETED

    assert (dead.state, dead.reason, dead.failures, dead.recoveries) == (JobState.DEAD, "poison", 0, 4)
    # While child processes start slowly, a waiting job may also be given back. That does not count as an attempt.
    attempts = [entry for entry in dead.history if entry.outcome != "released"]
    assert [(entry.outcome, entry.error.kind if entry.error else "") for entry in attempts] == [
        ("crashed", "SIGSEGV")
    ] * 4
    assert dead.group == "poison:dies"


async def test_a_handler_that_keeps_the_interpreter_keeps_its_lease_and_stops_nobody(
    store: Store, redis_url: str, tmp_path: Path
) -> None:
    async with a_worker(redis_url, tasks.holds_the_interpreter, tasks.who, lease_s=0.6, concurrency=2):
        [stuck] = await enqueue(
            store, new_job("holds_the_interpreter", str(tmp_path / "began"), timeout_ms=3_000, max_attempts=1)
        )
        [pid] = await noted(tmp_path / "began")
        beside = await enqueue(store, *many("who", 10))
        for job_id in beside:
            assert (await ended(store, job_id)).state is JobState.COMPLETED
        job = await ended(store, stuck)

    assert (job.state, job.recoveries, job.attempts) == (JobState.DEAD, 0, 1)
    assert job.error is not None
    assert job.error.kind == "timeout"
    assert not is_alive(pid)


async def test_a_job_times_out_in_a_child_that_froze_while_it_was_idle(store: Store, redis_url: str) -> None:
    async with a_worker(redis_url, tasks.who, concurrency=1):
        [first] = await enqueue(store, new_job("who"))
        pid = json.loads((await ended(store, first)).result)["pid"]
        os.kill(pid, signal.SIGSTOP)
        [second] = await enqueue(store, new_job("who", timeout_ms=200, max_attempts=1))
        job = await ended(store, second)

    assert (job.state, job.error.kind) == (JobState.DEAD, "timeout")
    assert not is_alive(pid)


async def test_an_operator_cancels_a_job_in_a_child(store: Store, redis_url: str, tmp_path: Path) -> None:
    async with a_worker(redis_url, tasks.waits):
        [job_id] = await enqueue(store, new_job("waits", str(tmp_path / "began")))
        await noted(tmp_path / "began")
        await store.run(cancel_job(job_id, action_id="stop"))
        job = await ended(store, job_id)

    assert job.state is JobState.CANCELLED
    assert (tmp_path / "began.stopped").read_text() == "True"


async def test_follow_ups_progress_and_log_lines_of_a_child_are_stored(store: Store, redis_url: str) -> None:
    async with a_worker(redis_url, tasks.speaks, tasks.echo, concurrency=2):
        [job_id] = await enqueue(store, new_job("speaks"))
        job = await ended(store, job_id)
        follow_ups = json.loads(job.result or b"[]")
        assert (await ended(store, follow_ups[0])).result == b'{"n":1}'
        assert await all_ended(store, 200) == {"completed": 200}

    assert job.progress is not None
    assert job.progress.percent == 100


async def test_a_drain_waits_for_children_and_leaves_none(store: Store, redis_url: str, tmp_path: Path) -> None:
    async with a_worker(redis_url, tasks.deaf, tasks.waits, drain_s=0.2):
        jobs = await enqueue(store, new_job("deaf", str(tmp_path / "deaf")), new_job("waits", str(tmp_path / "waits")))
        pids = [*await noted(tmp_path / "deaf"), *await noted(tmp_path / "waits")]

    assert not any(map(is_alive, pids))
    for job_id in jobs:
        job = await the_job(store, job_id)
        assert (job.state, job.releases, job.failures, job.recoveries) == (JobState.READY, 1, 0, 0)


async def assert_all_end(pids: Sequence[int]) -> None:
    try:
        await eventually(lambda: not any(map(is_alive, pids)))
    finally:
        for pid in filter(is_alive, pids):
            os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("name", "process_count", "signals", "status"),
    [
        ("has_children", "1", [signal.SIGKILL], -signal.SIGKILL),
        ("holds_on_with_children", "1", [signal.SIGKILL], -signal.SIGKILL),
        ("has_children", "1", [signal.SIGTERM, signal.SIGINT], 130),
        ("holds_on_with_children", "2", [signal.SIGTERM, signal.SIGINT], 130),
    ],
)
async def test_a_forced_exit_ends_child_processes_and_their_programs(
    store, start, tmp_path, name, process_count, signals, status
):
    worker = start(LEASEFORGE_WORKER_PROCESSES=process_count, LEASEFORGE_DRAIN_SECONDS="60")
    [job_id] = await enqueue(store, new_job(name, str(tmp_path / "began")))
    pids = await noted(tmp_path / "began")
    assert all(map(is_alive, pids))

    for number in signals:
        worker.signal(number)
        if number == signal.SIGTERM:
            worker.wait_for_output("worker_draining")

    await assert_all_end(pids)
    assert worker.wait() == status
    assert (await the_job(store, job_id)).state is JobState.RUNNING


async def test_a_fork_of_a_killed_worker_keeps_no_program_of_an_isolated_task_alive(store, start, tmp_path):
    worker = start()
    await enqueue(store, new_job("holds_on_with_children", str(tmp_path / "began")))
    pids = await noted(tmp_path / "began")
    await enqueue(store, new_job("forks_the_worker", str(tmp_path / "forked")))
    [fork] = await noted(tmp_path / "forked")

    try:
        assert all(map(is_alive, pids))
        worker.signal(signal.SIGKILL)
        await assert_all_end(pids)
    finally:
        os.kill(fork, signal.SIGKILL)


async def test_a_stop_sent_to_the_worker_and_its_children_is_obeyed_by_the_worker(
    store: Store, start: Callable[..., Process], tmp_path: Path
) -> None:
    worker = start()
    [job_id] = await enqueue(store, new_job("waits", str(tmp_path / "began")))
    [pid] = await noted(tmp_path / "began")

    for target in (pid, worker.pid):
        os.kill(target, signal.SIGTERM)

    assert worker.wait() == 0
    job = await the_job(store, job_id)
    assert (job.state, job.releases, job.recoveries) == (JobState.READY, 1, 0)
    assert not is_alive(pid)


def test_a_worker_beside_a_program_runs_isolated_tasks_and_leaves_no_process(
    sync_store: SyncStore, redis_url: str
) -> None:
    with Worker([tasks.who], redis_url=redis_url, concurrency=2):
        stored = sync_store.run(enqueue_jobs(many("who", 6)))
        eventually_sync(lambda: len(_results(sync_store, stored)) == 6, within_s=40)
        pids = {json.loads(result)["pid"] for result in _results(sync_store, stored)}
        assert pids
        assert all(map(is_alive, pids))

    assert not any(map(is_alive, pids))


def _results(store: SyncStore, stored: Sequence[Enqueued]) -> list[bytes]:
    jobs = [store.run(get_job(one.id)) for one in stored]
    return [job.result for job in jobs if job.state is JobState.COMPLETED and job.result is not None]


def test_a_worker_refuses_a_task_that_its_children_could_not_find() -> None:
    @task(isolate=True)
    def local(ctx: Any) -> None: ...

    with pytest.raises(TaskError, match="'local' cannot run in a child process"):
        BaseWorker(WorkerSettings(), Registry([local]))


async def test_a_worker_without_descriptors_for_another_child_process_says_so_once(store, start, tmp_path):
    worker = start()
    await enqueue(store, new_job("has_children", str(tmp_path / "began")))
    await noted(tmp_path / "began")
    limit = len(list(Path(f"/proc/{worker.pid}/fd").iterdir())) + 4
    resource.prlimit(worker.pid, resource.RLIMIT_NOFILE, (limit, limit))

    await enqueue(store, *many("who", 3))

    worker.wait_for_output("Too many open files")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert worker.output().count("child_not_started") == 1
