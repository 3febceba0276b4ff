"""The numbers of a workflow's failed attempts, after a real worker has run it."""

import re

import pytest
from msgspec import msgpack

from leaseforge import StepFailed, Steps, current_context, task
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue
from tests.support.memory import fail
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url
from tests.worker.workers import a_worker, ended, enqueue


def fail_until(attempt):
    if current_context().attempt < attempt:
        raise ConnectionError("no answer")


@task(name="order", max_attempts=3, retry_delay=0.02)
def order(reserves_at: int, charges_at: int, undoes: bool) -> None:
    steps = Steps()
    steps.run("reserve", fail_until, reserves_at)
    try:
        steps.run("charge", fail_until, charges_at)
    except StepFailed:
        if undoes:
            steps.run("release", fail_until, 0)
        raise


@pytest.mark.parametrize(
    ("reserves_at", "charges_at", "undoes", "numbers"),
    [(1, 9, False, "123"), (1, 9, True, "123"), (3, 9, False, "12123"), (2, 4, False, "112")],
    ids=["dies", "undoes its work and dies", "two steps fail", "completes"],
)
async def test_each_step_counts_from_one(operator, store, redis_url, reserves_at, charges_at, undoes, numbers):
    payload = {"reserves_at": reserves_at, "charges_at": charges_at, "undoes": undoes}
    async with a_worker(secure_url(redis_url, "worker"), order):
        [job_id] = await enqueue(store, new_job("order", payload))
        await ended(store, job_id)

    page = await operator.text(f"/console/jobs/{job_id}")

    assert re.findall(r"Attempt (\d) of 3 failed", page) == list(numbers)


async def test_dropped_attempts_leave_the_numbers_right_and_are_no_idle_time(operator, redis_url):
    with LiveQueue(redis_url, "default") as queue:
        [job_id] = fail(queue, 1, times=5)
    with raw_client(redis_url) as raw:
        key = queue.record_key(job_id, ":history")
        first, second, third, *_ = raw.lrange(key, 0, -1)
        raw.lset(key, 0, msgpack.encode(msgpack.decode(first) | {"s": 1000, "e": 2000}))
        for dropped in (second, third):
            raw.lrem(key, 1, dropped)
        raw.hset(queue.record_key(job_id), "details_dropped", 1)

    page = await operator.text(f"/console/jobs/{job_id}")

    assert re.findall(r"Attempt (\d) of 5 failed", page) == ["1", "4", "5"]
    assert ("No record for" in page, "Idle for" in page) == (True, False)
