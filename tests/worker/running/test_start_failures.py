"""A worker that gets no thread or no child process for a job."""

import errno
import subprocess
import threading

import pytest

from leaseforge import task
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import command_worker
from leaseforge.store.async_store import Store
from leaseforge_worker.running import start_backoff
from tests.support.waiting import eventually
from tests.worker.workers import a_worker, all_ended, ended, enqueue, many, the_job, the_worker, until


@task
def in_thread() -> None:
    pass


@task(isolate=True)
def in_child() -> None:
    pass


@task(name="in_thread")
async def healthy_in_thread() -> None:
    pass


def refuse_threads(monkeypatch: pytest.MonkeyPatch, prefix: str) -> None:
    start = threading.Thread.start

    def refuse(thread: threading.Thread) -> None:
        if thread.name.startswith(prefix):
            raise RuntimeError("can't start new thread")
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", refuse)


@pytest.fixture(params=["thread", "process", "thread that watches a process"])
def refused(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, store: Store) -> str:
    """Returns the type of the jobs that cannot start."""

    def refuse_process(*_arguments: object, **_options: object) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    if request.param == "process":
        monkeypatch.setattr(subprocess, "Popen", refuse_process)
    else:
        refuse_threads(monkeypatch, "handler-" if request.param == "thread" else "child-")
    return "in_thread" if request.param == "thread" else "in_child"


async def registered(store: Store, worker, state: WorkerState = WorkerState.RUNNING) -> None:
    async def has_state() -> bool:
        info = await the_worker(store, worker.run_id)
        return info is not None and info.state is state

    await until(has_state)


@pytest.mark.slow
async def test_no_job_fails_beside_a_healthy_worker(store: Store, redis_url: str, refused: str, monkeypatch) -> None:
    monkeypatch.setattr(start_backoff, "FIRST_S", 600)
    monkeypatch.setattr(start_backoff, "LONGEST_S", 600)

    @task(name=refused)
    async def needs_no_thread() -> None:
        await eventually(lambda: sick.meters.claimed > 0)

    async with a_worker(redis_url, in_thread, in_child, concurrency=4) as sick:
        await registered(store, sick)
        async with a_worker(redis_url, needs_no_thread, concurrency=1) as healthy:
            await registered(store, healthy)
            ids = await enqueue(store, *many(refused, 40, {}, max_attempts=1))

            assert await all_ended(store, 40) == {"completed": 40}
            assert (sick.state, sick.health().accepts_work) == (WorkerState.RUNNING, True)

    jobs = [await the_job(store, job_id) for job_id in ids]
    assert {job.failures for job in jobs} == {0}
    assert sick.meters.claimed <= 4  # one job for each slot, before its first failure
    assert {attempt.outcome for job in jobs for attempt in job.history} == {"snoozed"}
    assert sick.meters.attempts.of("default", refused).error > 0  # so that an incident can name the worker


async def test_a_lone_worker_fails_the_job(store: Store, redis_url: str, refused: str) -> None:
    [job_id] = await enqueue(store, *many(refused, 1, {}, max_attempts=1))

    async with a_worker(redis_url, in_thread, in_child):
        job = await ended(store, job_id)

    assert (job.state, job.attempts) == ("dead", 1)
    assert job.error.kind == ("RuntimeError" if refused == "in_thread" else "child_not_started")


@pytest.mark.slow
async def test_quiet_workers_and_those_of_other_queues_do_not_count(store: Store, redis_url: str, monkeypatch) -> None:
    refuse_threads(monkeypatch, "handler-")
    async with (
        a_worker(redis_url, healthy_in_thread, queues="other") as elsewhere,
        a_worker(redis_url, healthy_in_thread, lease_s=0.6) as quiet,
    ):
        await registered(store, elsewhere)
        await registered(store, quiet)
        await store.run(command_worker(quiet.run_id, "quiet"))
        await registered(store, quiet, WorkerState.QUIET)
        [job_id] = await enqueue(store, *many("in_thread", 1, {}, max_attempts=1))

        async with a_worker(redis_url, in_thread):
            assert (await ended(store, job_id)).attempts == 1


async def test_workers_that_are_all_sick_wait_and_work_again_when_they_can(store, redis_url, monkeypatch) -> None:
    monkeypatch.setattr(start_backoff, "FIRST_S", 0.2)
    async with a_worker(redis_url, in_thread, concurrency=2) as one, a_worker(redis_url, in_thread) as other:
        await registered(store, one)
        await registered(store, other)
        with monkeypatch.context() as sickness:
            refuse_threads(sickness, "handler-")
            await enqueue(store, *many("in_thread", 200, {}, max_attempts=1))
            await eventually(lambda: one.meters.claimed > 2)

        assert await all_ended(store, 200) == {"completed": 200}


async def test_a_worker_without_threads_still_stops_cleanly(store: Store, redis_url: str, monkeypatch) -> None:
    async with a_worker(redis_url, in_thread) as worker:
        await registered(store, worker)
        refuse_threads(monkeypatch, "shutdown")

    assert await the_worker(store, worker.run_id) is None


async def test_a_start_ends_the_delay_but_no_quiet_command(running) -> None:
    runner = running(in_thread)
    slots, backoff = runner.attempts._slots, runner.attempts._backoff
    backoff.delay_claims()
    slots.resume()
    assert not slots.has_free_slot()

    await runner.settlement("in_thread", b"{}")
    assert slots.has_free_slot()

    backoff.delay_claims()
    slots.pause()
    await runner.settlement("in_thread", b"{}")
    assert not slots.has_free_slot()
