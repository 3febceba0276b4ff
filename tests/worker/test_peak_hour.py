"""The promises about time, order and share hold while all slots stay busy."""

import asyncio

import pytest

from leaseforge import AsyncClient, Schedule
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge_worker.loops.sweeper import QueueSweeper
from tests.support.live_queue import LiveQueue
from tests.support.proxy import calls_of, never, proxied
from tests.support.waiting import eventually
from tests.worker.peak import FAN_OUT, MOST_OVERTAKERS, SLOTS, Peak

pytestmark = pytest.mark.slow


@pytest.fixture
async def peak(redis_url):
    async with AsyncClient(redis_url) as client:
        yield Peak(client, redis_url)


# Each event makes a job with the given options ready, and returns its id.


def enqueued(how="", **more):
    return lambda peak, options: peak.enqueue(how, options, **options | more)


def after_another(**more):
    async def event(peak, options):
        jobs = [peak.job(**{"key": "line"} | options | more) for _ in range(3)]
        return (await peak.client.enqueue_many(jobs))[-1].id

    return event


def acted_on(act, state, how="", **more):
    async def event(peak, options):
        await peak.reach(job := await peak.enqueue(how, **options | more), state)
        await act(peak.client, job)
        return job

    return event


def result_of(how):
    async def event(peak, options):
        await peak.reach(job := await peak.enqueue(how, options, **options), "completed")
        return await peak.client.result(job)

    return event


async def resumed_key(peak, options):
    options = {"key": "paused"} | options
    await peak.client.pause(options["queue"], key=options["key"])
    await peak.reach(job := await peak.enqueue(**options), "scheduled")
    await peak.client.resume(options["queue"], key=options["key"])
    return job


async def recovered(peak, options):
    with LiveQueue(peak.url, options["queue"]) as queue:  # a worker that dies
        while True:
            job = await peak.enqueue(**options | {"priority": 9, "delay": 3600})
            queue.make_due(job)
            # Under a rate, a claim can come too early. More such jobs would pile up, and starve all others.
            while queue.state(job) in ("scheduled", "ready"):
                if job in [claim.id for claim in queue.claim(1, lease_ms=100)]:
                    return job


async def scheduled(peak, options):
    name, queue = f"every-second-{options.get('key', '')}", options["queue"]
    await peak.client.schedule(name, peak.job(**options), Schedule(every=1))
    while not (runs := (await peak.client.get_schedule(name, queue=queue)).runs):
        await peak.next_starts(20)
    return runs[-1].job_id


async def batch_ended(peak, options):
    return (await peak.client.batch([peak.job(**options)], then=peak.job(**options))).id


async def resumed_queue(peak, options):
    await peak.client.pause(options["queue"])
    job = await peak.enqueue(**options)
    await peak.client.resume(options["queue"])
    return job


def under_limit(**limits):
    async def event(peak, options):
        await peak.client.set_limits(options["queue"], **limits)
        return await after_another()(peak, options)

    return event


EVENTS = {
    "a new job": enqueued(),
    "a delay ends": enqueued(delay=0.1),
    "a debounce ends": enqueued(debounce=0.1, unique="debounced"),
    "a retry after a failure": enqueued("fail"),
    "a retry that the task asked for": enqueued("snooze"),
    "the next part": enqueued("continue"),
    "a sleep ends": enqueued("sleep"),
    "a signal": acted_on(lambda client, job: client.signal(job, "go"), "scheduled", "signal"),
    "a child": result_of("child"),
    "a parent after its child": enqueued("child"),
    "a follow-up": result_of("follow up"),
    "the end of a batch": batch_ended,
    "a schedule fires": scheduled,
    "a lease expires": recovered,
    "the next job of a line": after_another(ordered=True),
    "the next job of a lock": after_another(key_limit=1),
    "run now": acted_on(AsyncClient.run_now, "scheduled", delay=3600),
    "a dead job is retried": acted_on(AsyncClient.retry, "dead", "die"),
    "a key is resumed": resumed_key,
}
EVENTS_OF_A_QUEUE = {
    "a queue is resumed": resumed_queue,
    "the running limit has room": under_limit(max_running=1),
    "the rate of a key allows it": under_limit(key_rate=20),
}
OWN_QUEUES = [f"urgent-{number}" for number in range(len(EVENTS | EVENTS_OF_A_QUEUE))]
WAYS = {
    # the worker's queues, the floods, the limits of their queue, the options of the job that must not wait for them
    "strict order": (",".join([*OWN_QUEUES, "mail"]), [{}], {}, None),
    "weights": (",".join(f"{queue}=100" for queue in OWN_QUEUES) + ",mail=1", [{}], {}, None),
    "every queue": ("*", [{}], {}, None),
    "priority": ("mail", [{}], {}, {"priority": 1}),
    "keys": ("mail", [{"key": "acme"}], {}, {}),
    "keys beside jobs without one": ("mail", [{}], {}, {}),
    "limited floods fill the slots": ("mail", [{"key": f"flood {n}", "key_limit": 2} for n in range(2)], {}, {}),
    "a limited flood uses the rate": ("mail", [{"key": "flood", "key_limit": 3}], {"rate": 50, "burst": 1}, {}),
}


@pytest.mark.parametrize("way", WAYS)
async def test_few_jobs_of_a_backlog_overtake_a_job_that_becomes_ready(peak, subtests, way):
    queues, floods, limits, options = WAYS[way]
    events = EVENTS | (EVENTS_OF_A_QUEUE if options is None else {})
    for queue in OWN_QUEUES:
        await peak.client.set_limits(queue, max_running=None)
    for flood in floods:
        await peak.fill(300, queue="mail", **flood)
        if "key_limit" in flood:
            with LiveQueue(peak.url, "mail") as queue:  # a worker with free slots has held the flood
                queue.claim(200, lease_ms=100)
            await peak.fill(1, queue="mail", **flood)  # the turn is now past all held jobs
    await peak.client.set_limits("mail", **{"rate": None} | limits)

    async def count(event, own_queue):
        own = {"queue": own_queue} if options is None else {"queue": "mail", "key": own_queue} | options
        return await peak.overtakers(await event(peak, own))

    async with peak.worker(queues):
        await peak.next_starts(10 * SLOTS)
        found = await asyncio.gather(*map(count, events.values(), OWN_QUEUES, strict=False), return_exceptions=True)

    for name, overtakers in zip(events, found, strict=True):
        with subtests.test(name):
            if isinstance(overtakers, BaseException):
                raise overtakers
            print(f"{way} | {name} | {overtakers}")
            assert overtakers <= MOST_OVERTAKERS


@pytest.mark.parametrize(
    ("limits", "options"),
    [({"max_running": 1}, {}), ({}, {"key": "a", "ordered": True}), ({}, {"key": "a", "key_limit": 1})],
    ids=["running limit", "ordered key", "key limit"],
)
async def test_job_that_an_end_makes_claimable_comes_before_a_later_queue(peak, limits, options):
    jobs = 20
    await peak.client.set_limits("urgent", **{"rate": None} | limits)
    await peak.client.enqueue_many(peak.job(queue="urgent", **options) for _ in range(jobs + 1))
    with LiveQueue(peak.url, "urgent") as queue:  # holds the jobs behind the first
        queue.settle(queue.claim(jobs + 1)[0], Outcome.COMPLETE)
    await peak.fill(queue="mail")

    async with peak.worker("urgent,mail", slots=1):
        await eventually(lambda: len(peak.starts) > jobs)

    assert [start.queue for start in peak.starts[: jobs + 1]] == ["urgent"] * jobs + ["mail"]


async def test_next_part_comes_before_a_later_queue(peak):
    await peak.enqueue("continue", {"parts": 20}, queue="urgent")
    await peak.fill(queue="mail")

    async with peak.worker("urgent,mail", slots=1):
        await eventually(lambda: len(peak.starts) > 20)

    assert [start.queue for start in peak.starts[:21]] == ["urgent"] * 20 + ["mail"]


@pytest.mark.one_server
@pytest.mark.parametrize("latency_s", [0, 0.015])
async def test_endless_quick_jobs_leave_their_free_slots_to_a_later_queue(peak, latency_s):
    for queue in ("first", "second"):
        await peak.enqueue("continue", {"parts": 10**9}, queue=queue)
    await peak.fill(queue="mail")

    with proxied(peak.url) as (proxy, url):
        proxy.latency_s = latency_s
        async with peak.worker("empty,first,second,mail", url=url):
            await peak.next_starts(20)
            shares = await peak.shares(60, by="queue")

    assert shares["mail"] > 0


async def test_call_that_settles_a_later_queue_does_not_pass_a_waiting_job(peak):
    async with peak.worker("urgent,mail", slots=1):
        await peak.enqueue("gate", queue="mail")
        await eventually(lambda: peak.starts)
        await peak.enqueue(queue="mail")
        await peak.enqueue(queue="urgent")
        await asyncio.sleep(0.5)  # the last poll is then old, and the job long beside a busy machine's round trip
        peak.gate.set()
        await eventually(lambda: len(peak.starts) == 3)

    assert [start.queue for start in peak.starts] == ["mail", "urgent", "mail"]


@pytest.mark.one_server
async def test_urgent_job_starts_although_the_reply_to_its_look_is_lost(peak, monkeypatch):
    monkeypatch.setattr(QueueSweeper, "run", lambda _self: asyncio.Event().wait())  # a sweep would replace the token
    await peak.fill(queue="mail")
    with proxied(peak.url) as (proxy, url):
        async with peak.worker("urgent,mail", url=url):
            await peak.next_starts(10 * SLOTS)
            proxy.loses = calls_of("take_wake_tokens")

            await peak.reach(await peak.enqueue(queue="urgent"), "completed")

    assert proxy.lost > 0


@pytest.mark.one_server
async def test_ended_job_whose_log_cannot_be_sent_leaves_its_slot_to_a_later_queue(peak):
    await peak.enqueue("log", queue="urgent")
    await peak.fill(queue="mail")
    with proxied(peak.url) as (proxy, url):
        proxy.loses = calls_of("log")
        async with peak.worker("urgent,mail", slots=1, url=url):
            await eventually(lambda: len(peak.starts) > 1)
            proxy.loses = never

    assert [start.queue for start in peak.starts[:2]] == ["urgent", "mail"]


@pytest.mark.parametrize(("queues", "share"), [("mail=3,late=1", 0.25), ("mail=1,late=3", 0.75)])
async def test_weights_hold_for_a_queue_that_fills_later(peak, queues, share):
    await peak.fill(queue="mail")
    async with peak.worker(queues):
        await peak.next_starts(10 * SLOTS)
        await peak.fill(queue="late")
        await peak.next_starts(MOST_OVERTAKERS)

        shares = await peak.shares(1200, by="queue")

    assert shares["late"] == pytest.approx(share, abs=0.025)


async def test_workers_share_the_running_limit(peak):
    await peak.client.set_limits("mail", max_running=2 * SLOTS)
    await peak.fill(queue="mail")
    async with peak.worker("mail"):
        await peak.next_starts(10 * SLOTS)
        async with peak.worker("mail", number=1):
            await peak.next_starts(MOST_OVERTAKERS)

            shares = await peak.shares(400, by="worker")

    assert min(shares[0], shares[1]) > 0.35


async def test_follow_ups_for_another_queue_keep_up(peak):
    await peak.client.enqueue_many(peak.job("fan out", {"queue": "other"}, queue="mail") for _ in range(150))

    async with peak.worker("mail", slots=1):
        await eventually(lambda: len(peak.starts) >= 120, within_s=120)

        assert (await peak.client.queue("other")).counts["ready"] > 0.6 * 120 * FAN_OUT


@pytest.mark.parametrize("options", [{}, {"key": "acme", "key_limit": 1}, {"key": "acme", "ordered": True}], ids=str)
async def test_jobs_start_in_the_order_enqueued(peak, options):
    for number in range(SLOTS):
        await peak.fill(20, queue="mail", key=f"flood {number}", key_limit=2)
    async with peak.worker("mail"):
        jobs = []
        for _ in range(8):
            jobs += [
                job.id for job in await peak.client.enqueue_many(peak.job(queue="mail", **options) for _ in range(5))
            ]
            await peak.next_starts(SLOTS)
        await peak.reach(jobs[-1], "completed")

    assert [start.id for start in peak.starts if not start.is_backlog] == jobs


async def test_pause_expiry_cancellation_and_timeout_act_during_a_backlog(peak):
    await peak.fill(queue="mail")
    async with peak.worker("urgent,mail,later"):
        await peak.next_starts(10 * SLOTS)
        hanging = await peak.enqueue("gate", queue="urgent")
        await peak.reach(hanging, "running")
        await peak.client.cancel(hanging)
        await peak.reach(hanging, "cancelled")
        await peak.reach(await peak.enqueue("gate", queue="urgent", timeout=0.05, max_attempts=1), "dead")
        expiring, waiting = await peak.enqueue(queue="later", expires=0.01), await peak.enqueue(queue="later")
        assert "later" not in {start.queue for start in await peak.next_starts(10 * SLOTS)}

        await peak.client.pause("mail")
        paused_at = len(peak.starts)
        await peak.client.result(waiting, timeout=30)

        assert (await peak.client.job(expiring)).state == "cancelled"
    assert len(peak.starts) - paused_at <= MOST_OVERTAKERS
