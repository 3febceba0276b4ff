"""A drain that begins while a claim is under way, or while Redis is away."""

import asyncio

import pytest

from leaseforge import AsyncSteps, Context, JobState, task
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.store.scripts import SCRIPTS
from tests.support import eventually
from tests.support.proxy import calls_of, never, proxied
from tests.support.raw_client import raw_client
from tests.worker.workers import a_worker, counts, enqueue, running, the_job

pytestmark = pytest.mark.slow


@task
async def quick(ctx: Context) -> None:
    ctx.progress(50)


@pytest.mark.parametrize("concurrency", [1, 4])
@pytest.mark.one_server
@pytest.mark.slow
async def test_jobs_of_a_claim_under_way_are_finished_or_given_back(
    store: Store, redis_url: str, concurrency: int
) -> None:
    with proxied(redis_url) as (proxy, url):
        proxy.latency_s = 0.1
        async with a_worker(url, quick, concurrency=concurrency, lease_s=10.0) as worker:
            ids = await enqueue(store, *[new_job("quick") for _ in range(4)])
            await running(store, concurrency)  # and the reply that says so is on its way
            worker.ask_to_stop()

    jobs = [await the_job(store, job_id) for job_id in ids]
    assert [job.state for job in jobs[:concurrency]] == [JobState.COMPLETED] * concurrency
    assert {job.state for job in jobs[concurrency:]} <= {JobState.READY}


@task
async def longer() -> None:
    await asyncio.sleep(0.5)


@pytest.mark.one_server
async def test_jobs_of_a_claim_whose_reply_was_lost_are_finished(store, redis_url, monkeypatch):
    monkeypatch.setattr("leaseforge_worker.drain._CLAIM_TIMEOUT_S", 10.0)  # enough on a busy machine
    exchange = SCRIPTS.load("exchange")
    with raw_client(redis_url) as raw:
        raw.script_load(exchange.text)
    [job_id] = await enqueue(store, new_job("longer"))
    with proxied(redis_url) as (proxy, url):
        proxy.loses = lambda request: exchange.sha.encode() in request
        async with a_worker(url, longer, lease_s=60.0, drain_s=15.0) as worker:
            await running(store, 1)
            await eventually(lambda: proxy.lost)
            worker.ask_to_stop()
            proxy.loses = never

    assert (await the_job(store, job_id)).state is JobState.COMPLETED


@pytest.fixture
def no_time_after_drain(monkeypatch):
    monkeypatch.setattr("leaseforge_worker.drain._AFTER_DRAIN_S", 0.0)
    monkeypatch.setattr("leaseforge_worker.drain._CLAIM_TIMEOUT_S", 0.0)


@pytest.mark.slow
@pytest.mark.one_server
@pytest.mark.usefixtures("no_time_after_drain")
@pytest.mark.parametrize("script", ["save_step", "log", "exchange", "read_outbox"])
async def test_a_stopping_worker_waits_for_redis_to_take_all_that_a_job_left(store, redis_url, script):
    may_end = asyncio.Event()

    @task
    async def parent(ctx: Context) -> int:
        await may_end.wait()
        total = await AsyncSteps().run("three", asyncio.sleep, 0, 3)
        ctx.log("last line")
        ctx.enqueue("next", queue="elsewhere")
        return total

    [job_id] = await enqueue(store, new_job("parent"))
    with proxied(redis_url) as (proxy, url):
        async with a_worker(url, parent, lease_s=60.0, drain_s=15.0) as worker:
            await running(store, 1)
            proxy.blocks = calls_of(script)
            worker.ask_to_stop()
            may_end.set()
            await eventually(lambda: proxy.blocked >= 4)
            proxy.blocks = never

    job = await the_job(store, job_id)
    assert (job.state, job.result, job.attempts) == (JobState.COMPLETED, b"3", 1)
    assert await counts(store, "elsewhere") == {"ready": 1}
    with raw_client(redis_url) as raw:
        assert b"last line" in raw.lindex(f"lf:{{default}}:job:{job_id}:log", -1)


@pytest.mark.one_server
async def test_a_worker_without_results_does_not_wait_for_redis(redis_url):
    with proxied(redis_url) as (proxy, url):
        async with a_worker(url, quick, drain_s=3600.0) as worker:
            await eventually(lambda: worker.is_claiming)
            proxy.refuse = True
            proxy.cut()
            await eventually(lambda: worker.redis_status.degraded)

    assert worker.redis_status.degraded
