"""Waiting for work: when, over which queues, and what a token leads to."""

import asyncio
from collections.abc import Sequence
from typing import Any

from leaseforge.model.errors import StoreUnavailable
from leaseforge_worker.claiming.queue_order import QueueSelection
from leaseforge_worker.claiming.slots import Slots
from leaseforge_worker.claiming.wait import WakeupWaiter
from leaseforge_worker.loops.supervisor import end_tasks
from leaseforge_worker.redis_status import RedisStatus
from leaseforge_worker.running.job import ClaimedJobs
from tests.support.waiting import eventually
from tests.worker.builders import held


class Tokens:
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


class Lobby:
    """A waiter and the slots of a worker that serves two queues."""

    def __init__(self, *answers: Any, slots: int = 2) -> None:
        self.store = Tokens(*answers)
        self.slots = Slots(
            count=slots,
            batch_size=10,
            selection=QueueSelection(("a", "b")),
            claimed_jobs=ClaimedJobs(),
            start=lambda job: None,
            renew_soon=lambda: None,
            give_back=lambda jobs: None,
        )
        self.wakeups = {"a": asyncio.Event(), "b": asyncio.Event()}
        for queue, wakeup in self.wakeups.items():
            self.slots.add_queue(queue, wakeup)
        self.woken: list[str] = []
        self.redis_status = RedisStatus()
        self.waiter = WakeupWaiter(
            store=self.store, slots=self.slots, wake=self.woken.append, redis_status=self.redis_status
        )

    def found_empty(self, *names: str) -> None:
        for name in names:
            self.slots.admit(name, [], reserved=self.slots.reserve(name), has_more=False)


async def test_the_worker_waits_only_when_every_queue_is_known_to_be_empty() -> None:
    lobby = Lobby()
    assert not lobby.slots.idle.is_set()
    assert not lobby.wakeups["b"].is_set()

    lobby.found_empty("a")
    assert not lobby.slots.idle.is_set()
    assert lobby.wakeups["b"].is_set()

    lobby.found_empty("b")
    assert lobby.slots.idle.is_set()


async def test_it_waits_over_all_queues_and_tells_whose_token_came() -> None:
    lobby = Lobby("b")
    lobby.found_empty("a", "b")

    await lobby.waiter.run_once()

    assert lobby.store.waits == [["a", "b"]]
    assert lobby.woken == ["b"]


async def test_concurrent_waits_share_the_queues() -> None:
    lobby = Lobby()
    lobby.store.concurrent_waits = 3
    lobby.found_empty("a", "b")

    task = asyncio.create_task(lobby.waiter.run())
    await eventually(lambda: len(lobby.store.waits) == 2)
    await end_tasks([task])

    assert lobby.store.waits == [["a"], ["b"]]


async def test_a_wait_that_times_out_causes_nothing() -> None:
    lobby = Lobby(None)
    lobby.found_empty("a", "b")
    for wakeup in lobby.wakeups.values():
        wakeup.clear()

    await lobby.waiter.run_once()

    assert lobby.woken == []
    assert not any(wakeup.is_set() for wakeup in lobby.wakeups.values())
    assert lobby.slots.idle.is_set()


async def test_it_does_not_wait_without_a_free_slot_and_waits_again_when_one_is_free() -> None:
    lobby = Lobby(slots=1)
    lobby.found_empty("a", "b")
    job = held(lambda: 0.0)
    lobby.slots.admit("a", [job], reserved=0, has_more=None)
    assert not lobby.slots.idle.is_set()

    lobby.slots.job_ended(job)

    assert lobby.slots.idle.is_set()


async def test_a_quiet_worker_does_not_wait_and_a_resumed_one_asks_every_queue() -> None:
    lobby = Lobby()
    lobby.found_empty("a", "b")

    lobby.slots.pause()
    assert not lobby.slots.idle.is_set()

    lobby.slots.resume()
    assert lobby.slots.should_claim("a")
    lobby.found_empty("a")
    assert lobby.slots.should_claim("b")


async def test_after_an_outage_every_queue_is_asked_because_tokens_may_be_lost() -> None:
    lobby = Lobby(StoreUnavailable("away"))
    lobby.found_empty("a", "b")

    task = asyncio.create_task(lobby.waiter.run())
    await eventually(lambda: lobby.slots.should_claim("a"))
    task.cancel()

    assert lobby.redis_status.degraded
    lobby.found_empty("a")
    assert lobby.slots.should_claim("b")
