"""Sweeping: how often, in which order, and what an error in one queue does to the others."""

import asyncio
from typing import Any

import pytest
from structlog.testing import capture_logs

from leaseforge.core.transitions.sweep.calls import SweepResult
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge_worker.loops.sweeper import QueueSweeper
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.settings import WorkerSettings
from tests.support.waiting import eventually
from tests.worker.builders import Clock, ScriptedStore

QUIET = SweepResult(0, 0, 0, 0, None, False)
FULL = SweepResult(200, 0, 0, 0, None, True)


def due_in(ms: int) -> SweepResult:
    return SweepResult(0, 0, 0, 0, ms, False)


class SweeperHarness:
    """A ticker over a scripted store."""

    def __init__(
        self,
        *answers: Any,
        queues: tuple[str, ...] = ("a",),
        workers: int = 1,
        lease_ms: int = 60_000,
        draw: float = 0.0,
    ) -> None:
        self.clock = Clock()
        self.store = ScriptedStore(*answers)
        self.queues = list(queues)
        self.beats = 0
        self.forwarded: list[str] = []
        self.monitor = Monitor(self.clock)
        self.sweeper = QueueSweeper(
            WorkerSettings(lease_s=lease_ms / 1000),
            store=self.store,
            queues=lambda: self.queues,
            consumers=lambda: dict.fromkeys(self.queues, workers),
            forward=lambda queue: self.forwarded.append(queue),
            monitor=self.monitor,
            after_beat=self._beat,
            draw=lambda: draw,
        )

    def _beat(self) -> None:
        self.beats += 1

    async def work_on(self, seconds: float, *, claims: bool = False) -> int:
        """Lets so much time pass; how many calls were made in it. `claims`: a job is claimed at each look."""
        before, end = len(self.store.calls), self.clock.now + seconds
        while self.clock.now < end:
            self.monitor.metrics.claimed += claims
            self.clock.now += await self.sweeper.run_once()
        return len(self.store.calls) - before

    def swept(self) -> list[str]:
        return [call.keys[0][1] for call in self.store.calls]


async def test_workers_sweep_a_queue_as_often_as_their_number_asks_for() -> None:
    assert await SweeperHarness(*[QUIET] * 70).work_on(60, claims=True) == 60
    assert await SweeperHarness(*[QUIET] * 70, workers=2).work_on(60, claims=True) == 30
    assert await SweeperHarness(*[QUIET] * 70, workers=50).work_on(60, claims=True) == 30


async def test_a_queue_without_work_costs_a_lone_worker_a_call_each_two_seconds() -> None:
    assert await SweeperHarness(*[QUIET] * 700).work_on(600) == 300
    assert await SweeperHarness(*[due_in(3_600_000)] * 700).work_on(600) == 300
    assert await SweeperHarness(*[QUIET] * 700, draw=0.999).work_on(600) <= 334


async def test_a_claim_restores_the_usual_sweep_interval_within_a_second() -> None:
    """A job that fails at once may have to be retried before the next calm sweep."""
    harness = SweeperHarness(QUIET, due_in(400), QUIET)
    assert await harness.sweeper.run_once() == 1.0

    harness.monitor.metrics.ended("retrying")
    harness.clock.now += 1.0
    pause = await harness.sweeper.run_once()

    assert (len(harness.store.calls), round(pause, 3)) == (2, 0.4)


async def test_a_sweep_that_found_something_is_followed_by_the_next_as_usual() -> None:
    for found in (SweepResult(1, 0, 0, 0, None, False), SweepResult(0, 0, 1, 0, None, False)):
        harness = SweeperHarness(found, QUIET)
        await harness.work_on(2.0)

        assert len(harness.store.calls) == 2


async def test_a_short_lease_is_swept_five_times() -> None:
    assert round(await SweeperHarness(QUIET, lease_ms=1_000).sweeper.run_once(), 6) == 0.2


async def test_jitter_only_shortens_the_interval() -> None:
    pause = await SweeperHarness(QUIET, draw=0.999, workers=2).sweeper.run_once()

    assert 1.7 < pause < 2.0


async def test_a_job_due_soon_is_swept_for_at_its_time() -> None:
    assert round(await SweeperHarness(due_in(300)).sweeper.run_once(), 3) == 0.3


async def test_the_shortest_sweep_pause_grows_with_the_number_of_workers() -> None:
    assert await SweeperHarness(due_in(1), workers=50).sweeper.run_once() == 1.0


async def test_a_sweep_that_was_full_is_repeated_at_once() -> None:
    harness = SweeperHarness(FULL, FULL, QUIET)

    await harness.sweeper.run_once()

    assert len(harness.store.calls) == 3


async def test_an_endlessly_full_queue_does_not_starve_the_others() -> None:
    harness = SweeperHarness(*[FULL] * 100, QUIET, queues=("a", "b"))

    await harness.sweeper.run_once()

    assert set(harness.swept()[:100]) == {"lf:{a}:guard"}
    assert harness.swept()[100] == "lf:{b}:guard"


async def test_a_queue_that_is_still_full_is_swept_again_without_a_pause() -> None:
    harness = SweeperHarness(*[FULL] * 150, QUIET)

    await harness.work_on(0.1)

    assert len(harness.store.calls) == 151


async def test_only_queues_whose_time_has_come_are_swept() -> None:
    harness = SweeperHarness(due_in(100), QUIET, QUIET, queues=("a", "b"))
    await harness.sweeper.run_once()

    harness.clock.now += 0.1
    await harness.sweeper.run_once()

    assert harness.swept() == ["lf:{a}:guard", "lf:{b}:guard", "lf:{a}:guard"]


async def test_a_new_queue_is_swept_at_once() -> None:
    harness = SweeperHarness(QUIET, QUIET)
    await harness.sweeper.run_once()

    harness.queues.append("new")
    await harness.sweeper.run_once()

    assert harness.swept() == ["lf:{a}:guard", "lf:{new}:guard"]


async def test_a_sweep_passes_follow_ups_to_the_forwarder() -> None:
    harness = SweeperHarness(QUIET, SweepResult(0, 0, 0, 0, None, False, pending_forwards=2), queues=("a", "b"))

    await harness.sweeper.run_once()

    assert harness.forwarded == ["b"]


async def test_a_queue_that_cannot_be_swept_does_not_hold_up_the_others() -> None:
    harness = SweeperHarness(ScriptFault("WRONGTYPE"), QUIET, queues=("broken", "fine"))

    with capture_logs() as logs:
        await harness.sweeper.run_once()

    assert harness.swept() == ["lf:{broken}:guard", "lf:{fine}:guard"]
    assert [(line["event"], line["queue"]) for line in logs] == [("sweep_failed", "broken")]


async def test_an_unreachable_queue_does_not_stop_the_sweeps_of_the_others() -> None:
    away = StoreUnavailable("one node of the cluster is down")
    harness = SweeperHarness(away, QUIET, QUIET, QUIET, QUIET, away, queues=("a", "b", "c"))

    for _ in range(2):
        await harness.sweeper.run_once()
        harness.clock.now += 2

    assert harness.swept() == [f"lf:{{{queue}}}:guard" for queue in "abcbca"]
    assert harness.monitor.redis_status.degraded


async def test_redis_being_away_pauses_the_sweeps_and_they_go_on_by_themselves() -> None:
    harness = SweeperHarness(StoreUnavailable("away"), *[QUIET] * 100)

    task = asyncio.create_task(harness.sweeper.run())
    await eventually(lambda: harness.monitor.redis_status.degraded)
    harness.clock.now += 1
    await eventually(lambda: len(harness.store.calls) >= 2)
    task.cancel()

    assert not harness.monitor.redis_status.degraded
    assert harness.beats >= 2


MANY = tuple("abcdefghij")


@pytest.mark.parametrize(("claims", "interval_s"), [(False, 2), (True, 1)])
async def test_one_of_many_idle_queues_is_swept_at_the_usual_time_when_it_has_work(
    claims: bool, interval_s: int
) -> None:
    harness = SweeperHarness(*[True] * 19, False, QUIET, queues=MANY)

    await harness.work_on(interval_s + 0.1, claims=claims)

    assert [call.script.name for call in harness.store.calls] == ["check_idle"] * 20 + ["sweep"]
    assert harness.swept()[-1] == "lf:{j}:guard"


@pytest.mark.parametrize("error", [ScriptFault("WRONGTYPE"), StoreUnavailable("one node of the cluster is down")])
async def test_queues_are_swept_if_their_idle_check_fails(error: Exception) -> None:
    harness = SweeperHarness(error, *[QUIET] * 10, queues=MANY)

    await harness.sweeper.run_once()

    assert [call.script.name for call in harness.store.calls] == ["check_idle"] + ["sweep"] * 10


async def test_a_sweep_is_repeated_only_until_it_is_answered() -> None:
    harness = SweeperHarness(StoreUnavailable("away"), SweepResult(0, 0, 0, 0, None, True), QUIET, QUIET)

    await harness.work_on(3)

    lost, repeated, *later = [call.args for call in harness.store.calls]
    assert repeated == lost
    assert len({lost, *later}) == 3


async def test_an_unanswered_sweep_is_repeated_although_its_queue_has_become_idle() -> None:
    harness = SweeperHarness(*[True] * 9, False, StoreUnavailable("away"), *[True] * 10, QUIET, queues=MANY)

    await harness.sweeper.run_once()
    harness.clock.now += 2
    await harness.sweeper.run_once()

    assert [call.script.name for call in harness.store.calls] == (["check_idle"] * 10 + ["sweep"]) * 2
    assert not harness.monitor.redis_status.degraded


async def test_a_timer_that_fires_early_does_not_delay_a_due_job(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = SweeperHarness(due_in(500), QUIET)
    pauses: list[float] = []

    async def sleep_like_uvloop(seconds: float) -> None:
        if len(harness.store.calls) == 2:
            raise asyncio.CancelledError
        pauses.append(seconds)
        harness.clock.now += seconds - 0.0015

    monkeypatch.setattr(asyncio, "sleep", sleep_like_uvloop)
    with pytest.raises(asyncio.CancelledError):
        await harness.sweeper.run()

    assert len(pauses) == 1
