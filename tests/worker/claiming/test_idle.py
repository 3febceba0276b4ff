"""What a worker without work asks of Redis, counted over ten minutes of a clock that a test moves."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import pytest

from leaseforge.core.transitions.sweep.calls import SweepResult
from leaseforge.features.workers.model import Registered, WorkerState
from leaseforge.tasks.registry import Registry
from leaseforge_worker.claiming.poller import TokenPoller
from leaseforge_worker.claiming.wait import WakeupWaiter
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.loops.follow_up_forwarder import FollowUpForwarder
from leaseforge_worker.loops.lease_renewal import LeaseRenewer
from leaseforge_worker.loops.progress_reporter import ProgressReporter
from leaseforge_worker.loops.registration import WorkerRegistration
from leaseforge_worker.loops.sweeper import QueueSweeper
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.queue_order import QueueSelection
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.settings import WorkerSettings
from leaseforge_worker.streams.writer import StreamWriter
from tests.worker.builders import Clock

MINUTES_10 = 600.0
LEASE_MS = 10_000


class EmptyRedis:
    """Has nothing for anybody, counts what is asked, and lets a wait take as long as it may."""

    concurrent_waits = 1

    def __init__(self, clock: Clock, workers: int) -> None:
        self.requests: dict[str, int] = {}
        self._clock = clock
        self._workers = workers

    async def run(self, call: Any, /) -> Any:
        return self.answer(call)

    async def run_many(self, calls: Sequence[Any], /) -> list[Any]:
        return [self.answer(call) for call in calls]

    async def wait(self, queues: Sequence[str], *, timeout_s: float) -> str | None:
        self._count("wait")
        self._clock.now += timeout_s
        return None

    def answer(self, call: Any) -> Any:
        self._count(call.script.name)
        if call.script.name == "sweep":
            return SweepResult(0, 0, 0, 0, None, False)
        assert call.script.name == "register_worker"
        return Registered("", "", {"default": self._workers})

    def _count(self, name: str) -> None:
        self.requests[name] = self.requests.get(name, 0) + 1


class Blocking:
    """The same for the renewal thread."""

    def __init__(self, redis: EmptyRedis) -> None:
        self.run = redis.answer


class IdleWorker:
    """The loops of a worker that serves one queue and holds nothing, each driven over ten minutes of its own."""

    def __init__(self, *, workers: int = 1) -> None:
        self.clock = Clock()
        self.redis = EmptyRedis(self.clock, workers)
        self.monitor = Monitor(self.clock)
        self._registration = WorkerRegistration(
            WorkerSettings(lease_s=LEASE_MS / 1000),
            Registry([]),
            store=Blocking(self.redis),
            run_id="w1",
            queues=lambda: ["default"],
            running=lambda: [],
            state=lambda: WorkerState.RUNNING,
            command=lambda command: None,
            monitor=self.monitor,
        )

    async def pass_ten_minutes(self) -> dict[str, int]:
        """What was asked of Redis in them, by name."""
        for loop in (self._renew, self._sweep(), self._wait(), self._forward(), self._report_progress()):
            end = self.clock.now + MINUTES_10
            while self.clock.now < end:
                pause = await loop()
                self.clock.now += pause
        return self.redis.requests

    async def _renew(self) -> float:
        renewal = LeaseRenewer(
            store=Blocking(self.redis),
            claimed_jobs=ClaimedJobs(),
            lease_ms=LEASE_MS,
            stop_fenced=lambda job: None,
            stop_cancelled=lambda job: None,
            renewed=lambda: None,
            each_pass=self._registration.run_once,
            monitor=self.monitor,
        )
        renewal.run_once()
        self._registration.run_once()
        return LEASE_MS / 3000

    def _sweep(self) -> Callable[[], Awaitable[float]]:
        return QueueSweeper(
            WorkerSettings(lease_s=LEASE_MS / 1000),
            store=self.redis,
            queues=lambda: ["default"],
            consumers=lambda: self._registration.consumers,
            forward=lambda queue: None,
            after_beat=lambda: None,
            monitor=self.monitor,
        ).run_once

    def _wait(self) -> Callable[[], Awaitable[float]]:
        slots = Slots(
            count=16,
            batch_size=200,
            selection=QueueSelection(("default",)),
            claimed_jobs=ClaimedJobs(),
        )
        claim_due = asyncio.Event()
        slots.add_queue("default", claim_due)
        slots.admit("default", [], reserved=slots.reserve("default"), more=0)
        slots.plan_next_claim()
        claim_due.clear()
        poller = TokenPoller(store=self.redis, slots=slots, wake=lambda queue: None, clock=self.clock)
        waiter = WakeupWaiter(
            store=self.redis, slots=slots, poller=poller, wake=lambda queue: None, monitor=self.monitor
        )

        async def turn() -> float:
            await waiter.run_once()
            assert not claim_due.is_set()
            return 0.0

        return turn

    def _forward(self) -> Callable[[], Awaitable[float]]:
        forwarder = FollowUpForwarder(store=self.redis, monitor=self.monitor)

        async def turn() -> float:
            await forwarder.run_once()
            return 1.0

        return turn

    def _report_progress(self) -> Callable[[], Awaitable[float]]:
        reporter = ProgressReporter(
            store=self.redis,
            streams=StreamWriter(self.redis, self.monitor),
            running=lambda: [],
            settlements=SettlementQueues(ClaimedJobs()),
            stop_cancelled=lambda job: None,
            stop_fenced=lambda job: None,
            monitor=self.monitor,
        )

        async def turn() -> float:
            await reporter.run_once()
            return 1.0

        return turn


@pytest.mark.parametrize("workers", [1, 2, 100])
async def test_an_idle_worker_sends_less_than_three_requests_in_two_seconds(workers: int) -> None:
    requests = await IdleWorker(workers=workers).pass_ten_minutes()

    assert requests.keys() == {"wait", "sweep", "register_worker"}
    assert requests["wait"] == 300
    assert requests["register_worker"] in (180, 181)
    assert 300 <= requests["sweep"] <= 334
    assert sum(requests.values()) < 1.5 * MINUTES_10
