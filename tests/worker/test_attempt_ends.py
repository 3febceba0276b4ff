"""How attempts end on a real server: stopped code keeps its job, and one job's trouble stays its own."""

import asyncio
import threading
import time
from datetime import datetime

import pytest

from leaseforge import Client, Worker, task
from leaseforge.core.transitions.actions.jobs import cancel_job, restart_job
from leaseforge.features.workers.stacks import StackStatus, fetch_stack
from leaseforge.features.workers.stopping import StopState, get_stop_state
from leaseforge.features.workers.task_info import publish_task_defaults
from leaseforge.model.errors import WorkerStuck
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_worker.demo.tasks import TASKS as DEMO
from leaseforge_worker.running import stopping
from tests.support.waiting import eventually
from tests.worker.workers import a_worker, ended, enqueue, many, the_job, the_worker, until

pytestmark = pytest.mark.slow


async def test_a_timed_out_thread_keeps_its_key_until_it_has_ended(store, redis_url, monkeypatch):
    monkeypatch.setattr(stopping, "GRACE_S", 0.05)
    steps = []

    @task(timeout=0.02, max_attempts=1)
    def locked(ctx):
        try:
            steps.append("start")
            while True:
                time.sleep(0.005)
        finally:
            steps.append("end")

    async with a_worker(redis_url, locked):
        for job_id in await enqueue(store, *many("locked", 3, key="one", key_limit=1)):
            await ended(store, job_id)

    assert steps in [["start", "end"] * count for count in (1, 2, 3)]  # a busy machine may stop one before it starts


async def test_operators_see_the_stack_and_the_state_of_code_that_does_not_stop(store, redis_url):
    release, started = threading.Event(), []

    def connect(password):
        started.append(None)
        release.wait(60) or connect("redis://user:hunter2hunter2@localhost")

    @task
    def in_thread(ctx):
        connect("local" + "value")

    @task
    async def in_coroutine(ctx):
        await asyncio.to_thread(connect, "local" + "value")

    worker = await asyncio.to_thread(
        Worker([in_thread, in_coroutine], redis_url=redis_url, lease=1, stop_timeout=0).start
    )
    try:
        ids = await enqueue(store, new_job("in_thread"), new_job("in_coroutine"))
        await eventually(lambda: len(started) == 2)
        await until(lambda: the_worker(store, worker.run_id))
        stacks = await asyncio.gather(*(fetch_stack(store, worker.run_id, job_id, timeout=60) for job_id in ids))
        for name, stack in zip(("in_thread", "in_coroutine"), stacks, strict=True):
            assert f"in {name}\n" in stack.text
            assert "in connect\n" in stack.text
            assert not [word for word in ("hunter2", "localvalue", "leaseforge_worker") if word in stack.text]

        for job_id in ids:
            await store.run(cancel_job(job_id, action_id="stop"))
        jobs = [await ended(store, job_id) for job_id in ids]

        async def states():
            return {await store.run(get_stop_state(job.id, job.history[0])) for job in jobs}

        async def have_stopped():
            return await states() == {StopState.STOPPED}

        assert await states() == {StopState.MAY_STILL_RUN}
        release.set()
        await until(have_stopped)
        assert (await fetch_stack(store, worker.run_id, ids[0], timeout=60)).status is StackStatus.NOT_RUNNING
    finally:
        release.set()
        await asyncio.to_thread(worker.stop)
    assert (await fetch_stack(store, worker.run_id, ids[0])).status is StackStatus.NO_WORKER


async def test_a_worker_that_lacks_a_published_type_leaves_the_job_its_attempts(store, redis_url):
    await store.run(publish_task_defaults({"new": RetryPolicy()}))
    new, unknown = await enqueue(store, new_job("new", max_attempts=1), new_job("unknown", max_attempts=1))

    async def was_passed_on():
        return (await the_job(store, new)).history

    async with a_worker(redis_url, *DEMO):
        assert (await ended(store, unknown)).state is JobState.DEAD
        assert (await until(was_passed_on))[0].outcome == "snoozed"
    async with a_worker(redis_url, task(name="new")(lambda ctx: None)):
        job = await ended(store, new)

    assert (job.state, job.failures) == (JobState.COMPLETED, 0)


async def test_a_settlement_that_cannot_be_sent_fails_only_its_own_job(store, redis_url):
    @task
    async def follows(ctx, is_bad: bool):
        job = new_job("next", queue="other")
        job.at = datetime(2030, 1, 1) if is_bad else None
        ctx._run.follow_up(job)  # past the check of ctx.enqueue

    ids = await enqueue(store, *[new_job("follows", is_bad) for is_bad in (False, True, False)])
    async with a_worker(redis_url, follows):
        jobs = [await ended(store, job_id) for job_id in ids]

    assert [(job.state, job.reason) for job in jobs] == [
        ("completed", None),
        ("dead", "bad_result"),
        ("completed", None),
    ]


async def test_a_job_that_no_code_works_on_loses_its_lease(store, redis_url, monkeypatch):
    async with a_worker(redis_url, *DEMO, lease_s=0.5, retry_delay_s=0.01) as worker:
        await eventually(lambda: worker.is_claiming)
        monkeypatch.setattr(worker._jobs._settlements, "settle", lambda job, buffered: monkeypatch.undo())
        [job_id] = await enqueue(store, new_job("echo", 1))

        job = await ended(store, job_id)

    assert (job.state, job.recoveries > 0) == (JobState.COMPLETED, True)


def test_a_worker_whose_threads_for_to_thread_are_all_stuck_stops(redis_url):
    release = threading.Event()

    @task
    async def leaves_threads(ctx):
        await asyncio.wait(
            [asyncio.ensure_future(asyncio.to_thread(release.wait, 60)) for _ in range(50)], timeout=0.01
        )

    with Client(redis_url) as client:
        client.enqueue(leaves_threads)
    worker = Worker([leaves_threads], redis_url=redis_url, concurrency=2, lease=1, stop_timeout=0).start()

    with pytest.raises(WorkerStuck):
        worker.wait(60)
    release.set()


async def test_stack_has_both_attempts_of_a_job_that_was_restarted_on_the_same_worker(store, redis_url):
    release, started = threading.Event(), []

    @task
    def hangs(ctx):
        started.append(None)
        release.wait(60)

    worker = await asyncio.to_thread(Worker([hangs], redis_url=redis_url, lease=1, stop_timeout=0).start)
    try:
        [job_id] = await enqueue(store, new_job("hangs"))
        await eventually(lambda: started)
        await store.run(restart_job(job_id, action_id="again"))
        await eventually(lambda: len(started) == 2)
        await until(lambda: the_worker(store, worker.run_id))

        text = (await fetch_stack(store, worker.run_id, job_id, timeout=60)).text

        assert text.count("Attempt with fencing token") == text.count("in hangs\n") == 2
    finally:
        release.set()
        await asyncio.to_thread(worker.stop)
