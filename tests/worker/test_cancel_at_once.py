"""A cancellation reaches a running job by a message. Renewals and sweeps make up for a lost one."""

import asyncio

import pytest

from leaseforge import AsyncClient, AsyncSteps, task
from leaseforge.core.transitions.steps.calls import skip_step
from leaseforge.model.keys import waiter_channel
from leaseforge.store import subscriptions
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.loops import follow_up_forwarder, sweeper
from leaseforge_worker.loops.cancel_listener import CancelListener
from leaseforge_worker.running import prefetch, slots
from tests.engine.client.test_notifications import old_users  # noqa: F401 -- a fixture
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children
from tests.support.waiting import eventually
from tests.worker.builders import Clock, claimed, claimed_job
from tests.worker.workers import a_worker, ended, running

pytestmark = [pytest.mark.slow, pytest.mark.one_server]

CHANNEL = waiter_channel("workers")


class Family:
    """Workflows whose last descendant runs until it is stopped. Each level is in another queue than its parent."""

    def __init__(self):
        self.running, self.may_finish = [], asyncio.Event()

        @task(queue="line")
        async def flow(ctx, depth: int):
            if depth:
                child = flow.using(queue="side" if ctx.job.queue == "line" else "line")
                return await AsyncSteps().call("child", child.job(depth - 1))
            self.running.append(ctx.job_id)
            await self.may_finish.wait()

        self.flow = flow

    async def start(self, client, depth):
        """Returns the first job and the one that runs."""
        root = await client.enqueue(self.flow.job(depth))
        await eventually(lambda: self.running)
        return root.id, self.running.pop()


@pytest.fixture
def live_queue(redis_url):
    with LiveQueue(redis_url) as queue:
        yield queue


@pytest.fixture
async def client(redis_url):
    async with AsyncClient(redis_url) as client:
        yield client


@pytest.fixture
async def family(redis_url, live_queue, monkeypatch):
    """Its worker neither renews nor forwards by itself during a test."""
    monkeypatch.setattr(follow_up_forwarder, "EVERY_S", 600)
    monkeypatch.setattr(follow_up_forwarder.FollowUpForwarder, "check_soon", lambda *_: None)
    monkeypatch.setattr(subscriptions, "RECONNECT_S", 0.01)
    family = Family()
    async with a_worker(redis_url, family.flow, queues="line,side", lease_s=600, drain_s=600) as family.worker:
        await eventually(lambda: live_queue.raw.pubsub_numsub(CHANNEL)[0][1])
        yield family
        family.may_finish.set()


async def end_of(client, job_id):
    return (await client.wait(job_id, timeout=20)).state


@pytest.mark.parametrize("depth", [0, 1, 2])
@pytest.mark.parametrize("is_bulk", [False, True])
async def test_job_child_and_grandchild_stop_without_a_renewal(family, client, live_queue, depth, is_bulk):
    root, running = await family.start(client, depth)

    if is_bulk:
        Runner(live_queue).do("cancel", queue="line", id=root)
    else:
        await client.cancel(root)

    assert await end_of(client, running) == "cancelled"


async def test_every_later_cancellation_of_children_is_as_quick(family, client):
    for _ in range(2):
        root, child = await family.start(client, 1)

        await client.cancel(root)

        assert await end_of(client, child) == "cancelled"


async def test_child_stops_when_its_wait_times_out(family, client):
    root, child = await family.start(client, 1)

    await client.run(skip_step(root, "child"))

    assert await end_of(client, child) == "cancelled"


async def test_draining_worker_still_listens(family, client):
    job, _ = await family.start(client, 0)
    family.worker.ask_to_stop()

    await client.cancel(job)

    assert await end_of(client, job) == "cancelled"


async def test_descendants_finish_their_attempt_without_interrupt(family, client, live_queue):
    root, grandchild = await family.start(client, 2)

    await client.cancel(root, interrupt=False)

    await eventually(lambda: live_queue.job(grandchild).cancel_after_attempt)
    family.may_finish.set()
    assert [await end_of(client, job) for job in (root, grandchild)] == ["cancelled", "completed"]
    assert not live_queue.job(root).cancel_after_attempt


@pytest.mark.parametrize("cause", ["closed", "new primary"])
async def test_listener_opens_a_new_connection(store, live_queue, monkeypatch, cause):
    def connections():
        return {client["id"] for client in live_queue.raw.client_list("pubsub")}

    monkeypatch.setattr(subscriptions, "RECONNECT_S", 0.01)
    received, others = [], connections()
    listening = asyncio.create_task(store.listen("test", received.append))
    await eventually(lambda: connections() - others)
    [first] = connections() - others

    if cause == "closed":
        live_queue.raw.client_kill_filter(_id=first)
    else:
        await store._reconnect()

    await eventually(lambda: connections() - others - {first})
    # redis-py subscribes once more before it reports a closed connection. Nobody reads that one's messages.
    await eventually(lambda: live_queue.raw.publish(waiter_channel("test"), b"\xff") and received)
    assert set(received) == {"\N{REPLACEMENT CHARACTER}"}
    listening.cancel()
    await asyncio.wait([listening])
    await eventually(lambda: not connections() - others)


async def test_worker_that_may_not_use_messages_cancels_by_sweep_and_renewal(client, old_users, monkeypatch):  # noqa: F811
    monkeypatch.setattr(follow_up_forwarder, "EVERY_S", 0.05)
    monkeypatch.setattr(sweeper, "LONGEST_S", 0.1)
    family = Family()
    async with a_worker(old_users["worker"], family.flow, queues="line,side") as worker:
        root, child = await family.start(client, 1)

        await client.cancel(root)

        assert await end_of(client, child) == "cancelled"
        assert not worker.heartbeats.crashes


def test_bulk_operation_sends_one_message_for_each_call(live_queue):
    for _ in range(3):
        start_children(live_queue, start(live_queue), ["side"])
    running = [start(live_queue).id for _ in range(3)]
    live_queue.add()

    with live_queue.raw.pubsub() as pubsub:
        pubsub.subscribe(CHANNEL)
        pubsub.get_message(timeout=20)
        Runner(live_queue).do("cancel")
        live_queue.raw.publish(CHANNEL, "end")
        (queue, *ids), last = (pubsub.get_message(timeout=20)["data"].decode().split() for _ in range(2))

    assert (queue, set(ids), last) == ("line", {"outbox", *running}, ["end"])


async def test_message_that_overtakes_the_reply_of_the_claim_still_counts():
    jobs, calls, job = ClaimedJobs(), [], claimed_job(Clock(), claimed("work"))
    listener = CancelListener(
        store=None,
        claimed_jobs=jobs,
        queues=["default"],
        consumers=dict,
        renew=lambda: calls.append("renew"),
        forward=calls.append,
    )

    for message in ("", "other outbox", "default unknown", f"default {job.claim.id}"):
        listener.receive(message)
    jobs.add(job)

    await eventually(lambda: calls)
    assert calls == ["renew"]


async def test_job_that_is_cancelled_while_claimed_ahead_does_not_start(client, store, redis_url, monkeypatch):
    monkeypatch.setattr(prefetch.Prefetch, "depth", lambda *_: 1)
    monkeypatch.setattr(slots, "STALLED_S", 60)
    started, go_on = [], asyncio.Event()

    @task
    async def work(name: str):
        started.append(name)
        await go_on.wait()

    async with a_worker(redis_url, work, concurrency=1) as worker:
        _, ahead = await client.enqueue_many([work.job("first"), work.job("ahead")])
        await running(store, 2)
        await client.cancel(ahead.id)

        assert (await ended(store, ahead.id)).state == "cancelled"
        go_on.set()
        await client.wait(await client.enqueue(work.job("last")), timeout=30)

    assert started == ["first", "last"]
    assert worker.meters.settled.get("cancelled") == 1  # by the worker, not by the end of its lease
