"""One thread can run several quick jobs in a row. No job may wait for another because of that."""

import threading

import pytest

from leaseforge import JobState, task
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
