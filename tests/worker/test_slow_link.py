"""A worker on a slow link: large calls get through, and unsettled results do not fill its memory."""

import asyncio

import pytest
import redis

from leaseforge import AsyncClient, AsyncSteps, task
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge_worker.claiming import loop as claim_loop
from leaseforge_worker.jobs import unsettled_bytes
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.queue_order import parse_queues
from leaseforge_worker.running.slots import Slots
from tests.support.proxy import proxied
from tests.support.waiting import eventually
from tests.worker.builders import Clock, claimed, claimed_job
from tests.worker.workers import a_worker

pytestmark = pytest.mark.one_server

LARGE = "x" * 200_000


@task(name="carry")
async def carry(ctx, request: tuple[str, str]):
    match request[0]:
        case "result":
            return LARGE
        case "step":
            await AsyncSteps().run("large", asyncio.sleep, 0, LARGE)
            await AsyncSteps().sleep("reload", 0.01)
        case "follow-up":
            ctx.enqueue(carry, ("", LARGE), queue="elsewhere")
        case "log":
            for _ in range(200):
                ctx.log("x " * 500)
    return None


@pytest.mark.slow
async def test_each_kind_of_call_gets_through_although_it_outlasts_the_first_timeout(redis_url):
    async def run(kind):
        with proxied(redis_url) as (proxy, url):
            async with a_worker(url, carry, queues=kind, lease_s=3.0):
                await client.result(await client.enqueue(carry, ("", ""), queue=kind), timeout=60)
                proxy.bits_per_s = 1_250_000  # 1.3 s for each, and a first try has 1 s
                large = await client.enqueue(carry, (kind, LARGE if kind == "claim" else ""), queue=kind)
                await client.result(large, timeout=60)
                await client.result(await client.enqueue(carry, ("", ""), queue=kind), timeout=60)
                if kind == "follow-up":
                    await eventually(has_forwarded, within_s=60)

    def has_forwarded():
        return not raw.exists("lf:{follow-up}:outbox") and raw.exists("lf:{elsewhere}:ready")

    async with AsyncClient(redis_url) as client:
        with redis.Redis.from_url(redis_url) as raw:
            await asyncio.gather(*map(run, ["claim", "result", "step", "follow-up", "log"]))


async def test_quick_jobs_do_not_run_far_ahead_of_their_large_settlements(redis_url, monkeypatch):
    monkeypatch.setattr(unsettled_bytes, "MAX_BYTES", 6 * len(LARGE))
    monkeypatch.setattr(claim_loop, "MAX_BYTES", len(LARGE))
    unsettled = []

    @task(name="quick")
    async def quick():
        unsettled.append(len(unsettled) + 1 - int(raw.hget("lf:{default}:counts", "completed") or 0))
        return LARGE

    with redis.Redis.from_url(redis_url) as raw:
        async with AsyncClient(redis_url) as client:
            jobs = await client.enqueue_many(quick.job() for _ in range(60))
            async with a_worker(redis_url, quick, concurrency=4, lease_s=15.0):
                ended = [await client.wait(job, timeout=30) for job in jobs]

    assert len(unsettled) == 60
    assert max(unsettled) <= 6 + 4
    assert sum(job.attempts for job in ended) < 90  # the worker does not claim ahead what it would give back


@pytest.mark.parametrize("queues", ["large,small", "small,large", "large=5,small=1"])
async def test_a_queue_with_many_unsettled_bytes_leaves_its_turn_and_its_slots_to_others(monkeypatch, queues):
    def admit(queue, count):
        jobs = [claimed_job(Clock(), claimed(queue=queue)) for _ in range(count)]
        slots.admit(queue, jobs, reserved=0, more=1000)
        return jobs

    monkeypatch.setattr(unsettled_bytes, "MAX_BYTES", unsettled_bytes.QUEUE_BYTES)
    claimed_jobs, given_back = ClaimedJobs(), []
    slots = Slots(
        count=2, batch_size=10, selection=parse_queues(queues), claimed_jobs=claimed_jobs, give_back=given_back.extend
    )
    for queue in ("large", "small"):
        slots.add_queue(queue, asyncio.Event())
    [large, *claimed_ahead], [small] = admit("large", 3), admit("small", 1)
    assert slots.take_next() is large

    large.settlement = Settlement(large.claim.id, "", Outcome.COMPLETE, result=b"x" * unsettled_bytes.QUEUE_BYTES)
    slots.free(large)

    assert (given_back, slots.take_next()) == (claimed_ahead, small)
    for _ in range(2):  # also after a wake token, and an answer that leaves the queue full
        assert (slots.should_claim("small"), slots.reserve("large")) == (True, 0)
        slots.expect_work_everywhere()
        admit("large", 0)

    claimed_jobs.discard(large)
    admit("large", 0)
    slots.admit("small", [], reserved=0, more=0)
    assert slots.should_claim("large")
