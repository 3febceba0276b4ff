"""Badly behaved tasks beside healthy ones, on a real worker."""

import os
import random
import signal

import pytest

from leaseforge.features.workers.queries import list_workers
from leaseforge.model.validation import new_job
from tests.support.leaseforge_processes import start_worker
from tests.worker.unruly_tasks import EXPECTED
from tests.worker.workers import all_ended, counts, ended, enqueue, many, the_job, until

pytestmark = pytest.mark.slow

TASKS = "tests.worker.unruly_tasks"
BUFFERED = {"PYTHONUNBUFFERED": None}


@pytest.mark.parametrize("uvloop", ["true", "false"])
async def test_every_job_ends_every_slot_comes_back_and_sigterm_ends_the_worker(store, processes, redis_url, uvloop):
    seed = os.environ.get("LEASEFORGE_TEST_SEED", uvloop)
    types = [*EXPECTED, *[name for name in EXPECTED if name.startswith("healthy")] * 5]
    random.Random(seed).shuffle(types)
    flags = ["--concurrency", "6", "--stop-timeout", "2.5", "--drain", "0.2", "--lease", "5"]
    worker = start_worker(processes, redis_url, TASKS, *flags, env=BUFFERED, WORKER_UVLOOP=uvloop)

    ids = await enqueue(store, *map(new_job, types))
    await all_ended(store, len(ids), within_s=120)

    jobs = [await the_job(store, job_id) for job_id in ids]
    assert [(job.type, job.error and job.error.kind) for job in jobs] == [(name, EXPECTED[name]) for name in types]
    assert {job.attempts - job.releases for job in jobs} == {1}
    abandoned = {job.type for job in jobs if job.history and job.history[-1].abandoned}
    # On a busy machine the coroutine may time out before it starts its thread.
    assert abandoned - {"blocks_in_thread_async"} == {"swallows_everything_def"}
    assert "never_looks_isolated cleaned up after timeout" in worker.output()

    await enqueue(
        store, *many("never_looks_def", 3, timeout_ms=600_000), *many("blocks_in_thread_async", 3, timeout_ms=600_000)
    )

    async def uses_all_slots():
        return [(info.running_count, len(info.abandoned)) for info in (await store.run(list_workers())).items] == [
            (6, len(abandoned))
        ]

    await until(uses_all_slots)
    worker.signal(signal.SIGTERM)

    assert worker.wait() == 0
    assert (await counts(store))["ready"] == 6
    assert "never_looks_def cleaned up after timeout" in worker.output()


async def test_a_blocked_event_loop_is_interrupted_or_ends_the_process(store, processes, redis_url):
    worker = start_worker(processes, redis_url, TASKS, "--drain", "0")

    [job_id] = await enqueue(store, new_job("blocks_the_loop"))
    job = await ended(store, job_id, within_s=60)
    assert (job.error.kind, "time.sleep(600)" in job.history[0].traceback) == ("timeout", True)

    await enqueue(store, new_job("freezes_the_loop"))
    worker.wait_for_output("blocks the loop")
    worker.signal(signal.SIGTERM)

    assert worker.wait() == 75
    assert "worker_frozen" in worker.output()


async def test_a_worker_whose_loops_are_cancelled_exits_with_an_error(store, processes, redis_url):
    worker = start_worker(processes, redis_url, TASKS)

    await enqueue(store, new_job("cancels_all_tasks"))

    assert worker.wait() == 1


@pytest.mark.parametrize(
    ("limit", "sizes"),
    [(["--max-jobs", "2"], [0, 0, 0]), (["--max-memory", "250"], [0, 250, 0])],
    ids=["jobs", "memory"],
)
async def test_a_process_at_its_limit_is_replaced(store, processes, redis_url, limit, sizes):
    ids = await enqueue(store, *[new_job("process_id", size) for size in sizes])

    worker = start_worker(processes, redis_url, TASKS, "--concurrency", "1", *limit)

    first, second, third = [await ended(store, job_id, within_s=60) for job_id in ids]
    assert first.result == second.result != third.result
    assert [job.failures + job.recoveries for job in (first, second, third)] == [0, 0, 0]
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert "worker_recycled" in worker.output()
    assert "process_ended" not in worker.output()
