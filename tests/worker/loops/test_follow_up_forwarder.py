"""Forwarding follow-ups: when, for how long, and what a queue in trouble does to the others."""

import asyncio
from typing import Any

import pytest
from structlog.testing import capture_logs

from leaseforge.core.transitions.outbox.follow_ups import ForwardResult, OutboxEntry, forward_follow_ups
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.limits import CHUNK
from leaseforge.store.call import Plan
from leaseforge_worker.loops.follow_up_forwarder import EVERY_S, FollowUpForwarder
from leaseforge_worker.monitoring.monitor import Monitor
from tests.support.waiting import eventually
from tests.worker.builders import Clock

NOTHING = ForwardResult(0, 0, 0)


class ForwarderHarness:
    """A forwarding loop over a store that answers each queue's rounds from a list, then with nothing left.

    The last sweeps found follow-ups in a and in b.
    """

    def __init__(self, **answers: list[Any]) -> None:
        self.clock = Clock()
        self.answers = answers
        self.rounds: list[str] = []
        self.monitor = Monitor(self.clock)
        self.beats = 0
        self.monitor.heartbeats.beat = self._beat
        self.forwarder = FollowUpForwarder(
            store=self,
            monitor=self.monitor,
            draw=lambda: 0.0,
        )
        self.sweeps_find_follow_ups()

    def sweeps_find_follow_ups(self) -> None:
        for queue in ("a", "b"):
            self.forwarder.forward_later(queue)

    def _beat(self, loop: str) -> None:
        self.beats += 1

    async def run(self, plan: Plan[ForwardResult], /) -> ForwardResult:
        queue = next(plan).keys[0][1].split("{")[1].split("}")[0]  # type: ignore[union-attr]  # the first is a Call
        plan.close()
        self.rounds.append(queue)
        answers = self.answers.get(queue, [])
        answer = answers.pop(0) if answers else NOTHING
        if isinstance(answer, Exception):
            raise answer
        assert isinstance(answer, ForwardResult)
        return answer


async def test_an_outbox_in_which_a_sweep_found_follow_ups_is_emptied_every_five_seconds() -> None:
    harness = ForwarderHarness()

    for _ in range(2):
        await harness.forwarder.run_once()
    harness.sweeps_find_follow_ups()
    await harness.forwarder.run_once()
    assert harness.rounds == ["a", "b"]
    harness.clock.now += EVERY_S
    await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b"] * 2


async def test_without_follow_ups_nothing_is_asked_of_redis() -> None:
    harness = ForwarderHarness()
    await harness.forwarder.run_once()

    for _ in range(100):
        harness.clock.now += EVERY_S
        await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b"]


async def test_a_queue_that_was_asked_for_is_emptied_at_once() -> None:
    harness = ForwarderHarness(b=[NOTHING, ForwardResult(16, 0, 9), ForwardResult(8, 1, 0)])
    task = asyncio.create_task(harness.forwarder.run())
    await eventually(lambda: harness.rounds == ["a", "b"])

    with capture_logs() as logs:
        harness.forwarder.forward_soon("b")
        assert harness.forwarder.is_busy
        await eventually(lambda: not harness.forwarder.is_busy)

    assert harness.rounds == ["a", "b", "b", "b"]
    assert [(entry["event"], entry["jobs"]) for entry in logs] == [("follow_ups_refused", 1)]
    assert harness.beats >= 3
    task.cancel()


async def test_blocked_follow_ups_wait_for_the_next_round_and_are_logged_once() -> None:
    blocked, only_new_entries = ForwardResult(0, 0, 3, is_blocked=True), ForwardResult(0, 0, 1)
    harness = ForwarderHarness(a=[ForwardResult(CHUNK, 0, 3), blocked, blocked], b=[only_new_entries])

    with capture_logs() as logs:
        await harness.forwarder.run_once()
        harness.sweeps_find_follow_ups()
        harness.clock.now += EVERY_S
        await harness.forwarder.run_once()

    assert harness.rounds == ["a", "a", "b", "a", "b"]
    assert [(entry["event"], entry["queue"], entry["jobs"]) for entry in logs] == [("follow_ups_stuck", "a", 3)]


@pytest.mark.parametrize("batch", [CHUNK, 16], ids=["small payloads", "large payloads"])
async def test_an_endless_outbox_lets_the_other_queues_have_their_turn(batch: int) -> None:
    harness = ForwarderHarness(a=[ForwardResult(batch, 0, 1000)] * 60)

    await harness.forwarder.run_once()

    assert harness.rounds == [*["a"] * 50, "b"]
    assert harness.forwarder.is_busy


async def test_a_queue_that_always_has_a_few_new_follow_ups_gets_one_batch_a_turn() -> None:
    harness = ForwarderHarness(a=[ForwardResult(5, 0, 5)] * 60)

    for _ in range(2):
        await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b", "a"]


async def test_a_queue_that_is_away_is_asked_again_and_does_not_hold_up_the_others() -> None:
    harness = ForwarderHarness(a=[StoreUnavailable("away")])

    with pytest.raises(StoreUnavailable):
        await harness.forwarder.run_once()
    assert harness.rounds == ["a", "b"]
    assert harness.monitor.redis_status.degraded
    await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b", "a"]
    assert not harness.monitor.redis_status.degraded


async def test_a_script_that_fails_in_one_queue_is_logged_and_the_others_go_on() -> None:
    harness = ForwarderHarness(a=[ScriptFault("wrong type")])

    with capture_logs() as logs:
        await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b"]
    assert [(entry["event"], entry["queue"]) for entry in logs] == [("forwarding_failed", "a")]


def test_a_target_whose_script_fails_keeps_its_follow_ups_in_the_outbox() -> None:
    plan = forward_follow_ups("a")
    next(plan)
    entry = OutboxEntry("parent", "b", ("id", "next", b"", 0, 0, b""), None)
    plan.send((1, [entry], 0, 0))

    with pytest.raises(StopIteration) as ended:
        plan.throw(ScriptFault("wrong type"))

    assert ended.value.value == ForwardResult(0, 0, 1, is_blocked=True)


async def test_queue_that_another_worker_forwards_is_tried_again_and_delays_no_drain(monkeypatch) -> None:
    monkeypatch.setattr("leaseforge_worker.loops.follow_up_forwarder.TURN_MS", 1)
    harness = ForwarderHarness(a=[ForwardResult(0, 0, 5, is_skipped=True)])

    await harness.forwarder.run_once()
    assert not harness.forwarder.is_busy
    await eventually(lambda: harness.forwarder.is_busy)
    await harness.forwarder.run_once()

    assert harness.rounds == ["a", "b", "a"]
