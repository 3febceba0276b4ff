"""A real worker starts no expired job, and follows the rate and the pause of a key."""

import asyncio
from datetime import UTC, datetime

from leaseforge import AsyncClient, task
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_worker.running import prefetch, slots
from tests.support.waiting import eventually
from tests.worker.workers import a_worker, ended, enqueue, the_job


async def test_job_that_expires_while_claimed_ahead_does_not_start(store, redis_url, monkeypatch):
    monkeypatch.setattr(prefetch.Prefetch, "depth", lambda *_: 1)
    monkeypatch.setattr(slots, "STALLED_S", 60)
    started, go_on = [], asyncio.Event()

    @task
    async def work(ctx, name: str):
        started.append(name)
        await go_on.wait()

    async with a_worker(redis_url, work, concurrency=1):
        _, late = await enqueue(store, new_job("work", "first"), new_job("work", "late", expires_ms=500))
        expires_at = (await the_job(store, late)).expires_at
        await eventually(lambda: datetime.now(UTC) > expires_at)
        go_on.set()
        job = await ended(store, late)

    assert (started, job.state, job.reason) == (["first"], JobState.CANCELLED, "expired")


async def test_resumed_key_runs_in_order_under_its_rate(redis_url):
    started = []

    @task(key="acme")
    async def work(number: int):
        started.append(number)

    async with AsyncClient(redis_url) as client, a_worker(redis_url, work):
        await client.set_limits("default", key_rate=50)
        await client.pause("default", key="acme")
        jobs = await client.enqueue_many([work.job(number) for number in range(5)])
        await client.wait(await client.enqueue(work.using(key="other").job(-1)), timeout=30)

        await client.resume("default", key="acme")
        await client.wait(jobs[-1], timeout=30)

    assert started == [-1, 0, 1, 2, 3, 4]
