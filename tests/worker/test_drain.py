"""A drain that begins while a claim is under way: its jobs are this worker's, although it has not heard of them yet."""

import asyncio

import pytest

from leaseforge import Context, JobState, task
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.store.scripts import SCRIPTS
from tests.support import eventually
from tests.support.proxy import never, proxied
from tests.support.raw_client import raw_client
from tests.worker.workers import a_worker, enqueue, running, the_job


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
