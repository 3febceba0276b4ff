"""One thread can run several quick jobs in a row. No job may wait for another because of that."""

import asyncio
import threading
from contextvars import Context

import pytest

from leaseforge import JobState, task
from leaseforge_worker.running import threads
from tests.worker.builders import Clock, claimed_job
from tests.worker.workers import a_worker, all_ended, ended, enqueue, many

pytestmark = pytest.mark.slow


async def test_jobs_of_one_claim_run_at_the_same_time(store, redis_url):
    barrier = threading.Barrier(8, timeout=15)

    @task
    def meet() -> None:
        barrier.wait()

    await enqueue(store, *many("meet", 24))

    async with a_worker(redis_url, meet, concurrency=8):
        assert await all_ended(store, 24) == {"completed": 24}


async def test_a_quick_job_is_settled_while_its_thread_runs_a_slow_one(store, redis_url):
    release = threading.Event()

    @task
    def quick() -> None: ...

    @task
    def slow() -> None:
        release.wait(30)

    quick_id, *_ = await enqueue(store, *many("quick", 1), *many("slow", 3))

    async with a_worker(redis_url, quick, slow, concurrency=4):
        try:
            assert (await ended(store, quick_id)).state is JobState.COMPLETED
        finally:
            release.set()


async def test_a_late_job_wakes_a_thread_for_each_waiting_one(monkeypatch):
    """Beside computing tasks, each thread waits long for the GIL. In a chain, these waits would add up."""
    monkeypatch.setattr(threads, "_LATE_S", 0.0)
    pool = threads.HandlerThreads(size=5, loop=asyncio.get_running_loop(), deliver=lambda *_: None)
    for _ in range(5):
        pool.submit(claimed_job(Clock()), Context(), lambda: None, None)
    woken_at_first = pool._wakeups.qsize()

    pool._take_work()

    assert (woken_at_first, pool._wakeups.qsize()) == (1, 4)
