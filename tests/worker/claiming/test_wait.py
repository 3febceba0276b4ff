"""Waiting for work: when, over which queues, and what a token leads to."""

import asyncio
from collections.abc import Sequence
from typing import Any

from leaseforge.model.errors import StoreUnavailable
from leaseforge_worker.claiming.poller import TokenPoller
from leaseforge_worker.claiming.wait import WakeupWaiter
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.queue_order import QueueSelection
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.runtime.periodic import end_tasks
from tests.support.waiting import eventually
from tests.worker.builders import claimed_job


class TokenStore:
    """A store whose waits are answered by the test."""

    concurrent_waits = 1

    def __init__(self, *answers: Any) -> None:
        self.answers = list(answers)
        self.waits: list[list[str]] = []

    async def wait(self, queues: Sequence[str], *, timeout_s: float) -> str | None:
        self.waits.append(list(queues))
        if not self.answers:
            await asyncio.Event().wait()
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return str(answer) if answer is not None else None


class WaiterHarness:
    """A waiter and the slots of a worker that serves two queues."""

    def __init__(self, *answers: Any, slots: int = 2) -> None:
        self.store = TokenStore(*answers)
        self.slots = Slots(
            count=slots,
            batch_size=10,
            selection=QueueSelection(("a", "b")),
            claimed_jobs=ClaimedJobs(),
        )
        self.wakeups = {"a": asyncio.Event(), "b": asyncio.Event()}
        for queue, wakeup in self.wakeups.items():
            self.slots.add_queue(queue, wakeup)
        self.woken: list[str] = []
        self.monitor = Monitor()
        poller = TokenPoller(store=self.store, slots=self.slots, wake=self.woken.append, clock=self.monitor.clock)
        self.waiter = WakeupWaiter(
            store=self.store, slots=self.slots, poller=poller, wake=self.woken.append, monitor=self.monitor
        )

    def found_empty(self, *names: str) -> None:
        for name in names:
            self.slots.admit(name, [], reserved=self.slots.reserve(name), more=0)
            self.slots.plan_next_claim()


async def test_the_worker_waits_only_when_every_queue_is_known_to_be_empty() -> None:
    harness = WaiterHarness()
    assert not harness.slots.idle.is_set()
    assert not harness.wakeups["b"].is_set()

    harness.found_empty("a")
    assert not harness.slots.idle.is_set()
    assert harness.wakeups["b"].is_set()

    harness.found_empty("b")
    assert harness.slots.idle.is_set()


async def test_a_wake_token_wakes_its_queue() -> None:
    harness = WaiterHarness("b")
    harness.found_empty("a", "b")

    await harness.waiter.run_once()

    assert harness.store.waits == [["a", "b"]]
    assert harness.woken == ["b"]


async def test_concurrent_waits_share_the_queues() -> None:
    harness = WaiterHarness()
    harness.store.concurrent_waits = 3
    harness.found_empty("a", "b")

    task = asyncio.create_task(harness.waiter.run())
    await eventually(lambda: len(harness.store.waits) == 2)
    await end_tasks([task])

    assert harness.store.waits == [["a"], ["b"]]


async def test_a_wait_that_times_out_causes_nothing() -> None:
    harness = WaiterHarness(None)
    harness.found_empty("a", "b")
    for wakeup in harness.wakeups.values():
        wakeup.clear()

    await harness.waiter.run_once()

    assert harness.woken == []
    assert not any(wakeup.is_set() for wakeup in harness.wakeups.values())
    assert harness.slots.idle.is_set()


async def test_it_does_not_wait_without_a_free_slot_and_waits_again_when_one_is_free() -> None:
    harness = WaiterHarness(slots=1)
    harness.found_empty("a", "b")
    job = claimed_job(lambda: 0.0)
    harness.slots.admit("a", [job], reserved=0, more=0)
    harness.slots.take_next()
    harness.slots.plan_next_claim()
    assert not harness.slots.idle.is_set()

    harness.slots.free(job)

    assert harness.slots.idle.is_set()


async def test_a_quiet_worker_does_not_wait_and_a_resumed_one_asks_every_queue() -> None:
    harness = WaiterHarness()
    harness.found_empty("a", "b")

    harness.slots.pause()
    assert not harness.slots.idle.is_set()

    harness.slots.resume()
    assert harness.slots.should_claim("a")
    harness.found_empty("a")
    assert harness.slots.should_claim("b")


async def test_after_an_outage_every_queue_is_asked_because_tokens_may_be_lost() -> None:
    harness = WaiterHarness(StoreUnavailable("away"))
    harness.found_empty("a", "b")

    task = asyncio.create_task(harness.waiter.run())
    await eventually(lambda: harness.slots.should_claim("a"))
    task.cancel()

    assert harness.monitor.redis_status.degraded
    harness.found_empty("a")
    assert harness.slots.should_claim("b")


async def test_queue_that_woke_last_comes_last_in_the_next_wait() -> None:
    harness = WaiterHarness("a", "b", None)
    harness.found_empty("a", "b")

    for _ in range(3):
        await harness.waiter.run_once()

    assert harness.store.waits == [["a", "b"], ["b", "a"], ["a", "b"]]
