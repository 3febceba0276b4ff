"""A claim that waits in Redis, with real workers."""

import asyncio
from collections import Counter

import pytest
from structlog.testing import capture_logs

from leaseforge import Context, JobState, task
from leaseforge.model.validation import new_job
from leaseforge.store.kept_connection import send_together
from leaseforge_worker.running.slots import STALLED_S
from tests.support import eventually
from tests.support.proxy import calls_of, never, proxied
from tests.support.raw_client import raw_client
from tests.worker.workers import a_worker, all_ended, counts, ended, enqueue, many, running, the_job

pytestmark = [pytest.mark.slow, pytest.mark.one_server]

LEASE_S = 60.0
"""A job that nobody reads would outlast the test."""


@task
async def quick() -> None: ...


@task
async def nap(ctx: Context, seconds: float) -> None:
    await asyncio.sleep(seconds)


@pytest.fixture
def raw(redis_url):
    with raw_client(redis_url) as client:
        yield client


async def waiting_in_redis(raw, count=1):
    """Waits until this many connections to the test's database are blocked."""
    database = str(raw.get_connection_kwargs().get("db", 0))
    await eventually(
        lambda: sum("b" in each["flags"] and each["db"] == database for each in raw.client_list()) >= count
    )


async def test_redis_gives_an_idle_worker_its_job_without_a_further_call(store, redis_url, raw):
    with proxied(redis_url) as (proxy, url):
        async with a_worker(url, quick, lease_s=LEASE_S):
            await waiting_in_redis(raw)
            proxy.blocks = calls_of("exchange")

            [job_id] = await enqueue(store, new_job("quick"))

            await running(store, 1)
            proxy.blocks = never
            assert (await ended(store, job_id)).attempts == 1


async def test_the_job_of_a_lost_reply_runs_once_and_loses_no_lease(store, redis_url, raw):
    with proxied(redis_url) as (proxy, url):
        async with a_worker(url, quick, lease_s=LEASE_S):
            await waiting_in_redis(raw)
            proxy.mute = True
            [job_id] = await enqueue(store, new_job("quick"))
            await running(store, 1)

            proxy.cut()
            proxy.mute = False

            job = await ended(store, job_id)
    assert (job.state, job.attempts, job.recoveries) == (JobState.COMPLETED, 1, 0)


async def test_a_claim_that_the_worker_has_given_up_takes_no_job(store, redis_url, raw, monkeypatch):
    """The worker's side of the connection fails, and Redis does not notice."""
    monkeypatch.setattr("leaseforge_worker.claiming.wait.WAIT_S", 10.0)
    stale = raw.connection_pool.get_connection()

    async def send_elsewhere(_source, commands):
        monkeypatch.setattr("leaseforge.store.async_store.send_together", send_together)
        stale.send_packed_command(stale.pack_commands(commands))
        raise ConnectionResetError

    monkeypatch.setattr("leaseforge.store.async_store.send_together", send_elsewhere)
    async with a_worker(redis_url, quick, lease_s=LEASE_S):
        await waiting_in_redis(raw, 2)

        [job_id] = await enqueue(store, new_job("quick"))

        assert (await ended(store, job_id)).attempts == 1
    stale.disconnect()


async def test_a_repeat_ends_the_outage_unless_waits_keep_failing(redis_url):
    with proxied(redis_url) as (proxy, url), capture_logs() as logs:
        proxy.blocks = lambda request: b"BLPOP" in request
        async with a_worker(url, quick, lease_s=LEASE_S):
            await eventually(lambda: proxy.blocked >= 4)

    events = [log["event"] for log in logs if log.get("part") == "standing claim"]
    assert events[:2] == ["redis_lost", "redis_back"]
    assert set(events[2:]) == {"redis_lost"}


async def test_scripts_that_redis_has_lost_during_the_wait_are_sent_again(store, redis_url, raw):
    async with a_worker(redis_url, quick, lease_s=LEASE_S) as worker:
        await waiting_in_redis(raw)
        raw.script_flush()

        [job_id] = await enqueue(store, new_job("quick"))

        assert (await ended(store, job_id)).attempts == 1
        assert worker.health().redis_ok


async def test_the_wait_does_not_count_against_the_expiry(store, redis_url, raw):
    async with a_worker(redis_url, quick, lease_s=LEASE_S):
        await waiting_in_redis(raw)
        await asyncio.sleep(1.2)

        [job_id] = await enqueue(store, quick.using(expires=1).job())

        assert (await ended(store, job_id)).state is JobState.COMPLETED


async def test_a_draining_worker_leaves_a_new_job_ready(store, redis_url, raw):
    async with a_worker(redis_url, nap, quick, lease_s=LEASE_S) as worker:
        await enqueue(store, new_job("nap", 1.0))
        await running(store, 1)
        await waiting_in_redis(raw)
        last_claim = raw.get(key := f"lf:{{default}}:claim:{worker.run_id}:2")
        worker.ask_to_stop()
        await eventually(lambda: raw.get(key) != last_claim)

        [job_id] = await enqueue(store, new_job("quick"))

    job = await the_job(store, job_id)
    assert (job.state, job.attempts) == (JobState.READY, 0)
    assert raw.llen("lf:{default}:wake") == 1


async def test_a_drain_waits_for_a_job_that_is_on_its_way(store, redis_url, raw):
    with proxied(redis_url) as (proxy, url):
        proxy.latency_s = 0.05
        async with a_worker(url, quick, lease_s=LEASE_S, drain_s=15.0) as worker:
            await waiting_in_redis(raw)
            proxy.bits_per_s = 1_000_000  # two seconds for the payload
            [job_id] = await enqueue(store, new_job("quick", "x" * 250_000))
            await running(store, 1)
            worker.ask_to_stop()

    assert (await the_job(store, job_id)).state is not JobState.RUNNING


async def test_a_worker_that_is_full_of_slow_jobs_leaves_an_urgent_job_to_others(store, redis_url, raw):
    async with a_worker(redis_url, nap, queues="urgent,default", concurrency=2, lease_s=LEASE_S, drain_s=0.0) as worker:
        await waiting_in_redis(raw, 2)
        await enqueue(store, *many("nap", 2, 60.0))
        await running(store, 2)
        await eventually(lambda: raw.exists(f"lf:{{urgent}}:claim:{worker.run_id}:2"))

        [job_id] = await enqueue(store, new_job("nap", 0.0, queue="urgent"))
        await asyncio.sleep(STALLED_S / 2)

        assert (await the_job(store, job_id)).attempts == 0


@pytest.mark.parametrize("slots", [1, 4], ids=["that only waits for tokens", "with a standing claim"])
async def test_an_idle_worker_gets_the_urgent_jobs_before_busy_ones(store, redis_url, raw, slots):
    await enqueue(store, *many("nap", 5000, 0.02))
    busy = {"queues": "urgent,default", "concurrency": 8, "lease_s": LEASE_S}
    workers = Counter()
    async with (
        a_worker(redis_url, nap, **busy),
        a_worker(redis_url, nap, **busy),
        a_worker(redis_url, nap, queues="urgent", concurrency=slots, lease_s=LEASE_S) as idle,
    ):
        await eventually(lambda: idle.is_claiming and raw.zcard("lf:{default}:completed") > 100)
        for _ in range(20):
            await asyncio.sleep(0.05)
            [job_id] = await enqueue(store, new_job("nap", 0.0, queue="urgent"))
            workers[(await ended(store, job_id)).worker] += 1
        assert (await counts(store))["ready"] > 0

    assert workers[idle.run_id] >= 18  # a poll can find a token between two of its waits


async def test_a_worker_with_max_jobs_claims_no_more(store, redis_url):
    async with a_worker(redis_url, quick, max_jobs=3, concurrency=8) as worker:
        await eventually(lambda: worker.is_claiming)
        await enqueue(store, *many("quick", 10))
        await all_ended(store, 3)

    assert await counts(store) == {"completed": 3, "ready": 7}
