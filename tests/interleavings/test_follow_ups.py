"""Follow-ups on their way to another queue: several workers forward the same outbox, and each job arrives once."""

from collections.abc import Iterator
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.validation import new_job
from tests.interleavings.explorer import Run, TurnStore
from tests.interleavings.flow_worker import FlowWorker
from tests.interleavings.races import Race, job_number
from tests.support.live_queue import LiveQueue

PARENT, CHILD, OTHER = (job_number(number) for number in (1, 2, 3))


@pytest.fixture
def target(redis_url: str) -> Iterator[LiveQueue]:
    """The queue that follow-ups are for."""
    with LiveQueue(redis_url, "target") as queue:
        yield queue


def complete_with_follow_ups(live_queue: LiveQueue, *ids: str) -> None:
    """A job of `line` completes and asks for further ones in the queue `target`, which has had jobs before."""
    live_queue.raw.hset("lf:{target}:meta", "seq", 0)
    live_queue.add(id=PARENT)
    jobs = tuple(new_job("next", id=job_id, queue="target") for job_id in ids)
    assert live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=jobs) == "ok"


async def forwarding(store: TurnStore) -> Any:
    return await store.run(forward_follow_ups("line"))


def test_two_workers_forward_one_outbox(live_queue: LiveQueue, target: LiveQueue) -> None:
    def judge(run: Run) -> None:
        assert live_queue.raw.hlen(live_queue.key("outbox")) == 0
        assert live_queue.count("forwarded") == 2
        assert target.count("enqueued") == 2
        assert sorted(target.ready()) == [CHILD, OTHER]

    Race(
        live_queue,
        lambda: complete_with_follow_ups(live_queue, CHILD, OTHER),
        {"one": forwarding, "other": forwarding},
        compare="state",
        others=(target,),
    ).check(judge, outcomes=1)


def test_a_forwarded_job_that_ran_and_was_deleted_does_not_come_back(live_queue: LiveQueue, target: LiveQueue) -> None:
    """A worker that is slow between reading the outbox and storing what it read repeats nothing."""

    def arrange() -> None:
        complete_with_follow_ups(live_queue, CHILD)

    async def swift(store: TurnStore) -> Any:
        await forwarding(store)
        await store.befall(run_and_delete)

    def run_and_delete() -> None:
        target.settle(target.claim_one(), Outcome.COMPLETE)
        target.run(delete_job(CHILD))

    def judge(run: Run) -> None:
        assert target.count("enqueued") == 1
        assert not target.snapshot().undeleted

    flows = {"slow": forwarding, "swift": swift}
    Race(live_queue, arrange, flows, compare="none", others=(target,)).check(judge, outcomes=1)


def test_a_follow_up_whose_idempotency_key_is_taken_is_dead(live_queue: LiveQueue, target: LiveQueue) -> None:
    target.add(idempotency_key="order-7")
    live_queue.add(idempotency_key="order-7", priority=-1)
    live_queue.add(id=PARENT)
    jobs = tuple(
        new_job("next", id=job_id, queue=queue, idempotency_key="order-7")
        for job_id, queue in ((CHILD, "target"), (OTHER, "line"))
    )
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=jobs)

    forwarded = live_queue.run(forward_follow_ups("line"))

    assert (forwarded.forwarded, forwarded.refused, forwarded.left) == (1, 0, 0)
    for queue, job_id in ((target, CHILD), (live_queue, OTHER)):
        assert (queue.state(job_id), queue.job(job_id).reason) == ("dead", "idempotency_conflict")
        queue.run(retry_job(job_id, action_id="retry"))
        assert job_id in queue.ready()


def test_a_parent_settled_again_writes_its_follow_ups_once(live_queue: LiveQueue, target: LiveQueue) -> None:
    """The settlement's reply was lost while another worker already forwards what it wrote."""
    child = new_job("next", id=CHILD, queue="target")
    sibling = new_job("next", id=OTHER, queue="line", delay_ms=60_000)

    async def worker(store: TurnStore) -> list[str]:
        hands = FlowWorker(store)
        [job] = await hands.claim()
        return [await hands.settle(job, follow_ups=(child, sibling)) for _ in range(2)]

    def judge(run: Run) -> None:
        assert run.answers["worker"] == ["completed", "already_done"]
        assert target.count("enqueued") + live_queue.raw.hlen(live_queue.key("outbox")) == 1
        assert live_queue.count("enqueued") == 2

    flows = {"worker": worker, "forwarder": forwarding}
    Race(live_queue, lambda: live_queue.add(id=PARENT), flows, others=(target,)).check(judge)


@pytest.mark.parametrize("by_sweep", [False, True])
def test_a_fenced_completion_writes_no_follow_ups(live_queue: LiveQueue, target: LiveQueue, by_sweep: bool) -> None:
    """Its job was taken back meanwhile, and perhaps given to another worker."""
    child = new_job("next", id=CHILD, queue="target")

    async def worker(store: TurnStore) -> list[str]:
        hands = FlowWorker(store)
        return [await hands.settle(job, follow_ups=(child,)) for job in await hands.claim()]

    async def rest(store: TurnStore) -> Any:
        await store.befall(lambda: live_queue.expire(PARENT))
        await store.befall(live_queue.sweep)
        if not by_sweep:
            hands = FlowWorker(store, run_id="w2")
            return [await hands.settle(job, Outcome.FAIL, permanent="broken") for job in await hands.claim()]
        return []

    def judge(run: Run) -> None:
        accepted = run.answers["worker"] == ["completed"]
        assert live_queue.raw.hlen(live_queue.key("outbox")) == accepted

    flows = {"worker": worker, "rest": rest}
    Race(live_queue, lambda: live_queue.add(id=PARENT), flows, others=(target,)).check(judge)
