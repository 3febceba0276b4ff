"""Attempts without Redis: starts jobs and tells what they ended with."""

from typing import Any

from leaseforge.core.transitions.worker import Settlement
from leaseforge.model.jobs import Options
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.registry import Registry
from leaseforge_worker.metrics import WorkerMetrics
from leaseforge_worker.running.attempt import Attempts
from leaseforge_worker.running.job import ClaimedJob
from tests.support.waiting import eventually
from tests.worker.builders import Clock, claimed, held


class Runner:
    """Attempts over the given tasks, and what they ended with."""

    def __init__(
        self,
        *tasks: AnyTask,
        slots: int = 4,
        defaults: RetryPolicy | None = None,
        registry: Registry | None = None,
        stop_timeout_s: float = 30.0,
    ) -> None:
        self.clock = Clock()
        self.ended: list[ClaimedJob] = []
        self.slots_exhausted = 0
        self.meters = WorkerMetrics(types=frozenset(one.name for one in tasks))
        self.attempts = Attempts(
            registry or Registry(tasks),
            defaults or RetryPolicy(),
            slots=slots,
            stop_timeout_s=stop_timeout_s,
            ended=self.ended.append,
            slots_exhausted=self._count_exhausted,
            meters=self.meters,
            clock=self.clock,
        )

    def _count_exhausted(self) -> None:
        self.slots_exhausted += 1

    def start(self, type: str, payload: bytes = b"null", options: Options | None = None, **facts: Any) -> ClaimedJob:
        job = held(self.clock, claimed(type, payload=payload, options=options, **facts))
        self.attempts.start(job)
        return job

    async def expire(self, job: ClaimedJob) -> None:
        """Moves the clock to the job's next deadline, and waits until the worker has acted on it."""
        deadline = self.clock.now = job.deadline
        self.attempts._deadlines._sweep()
        await eventually(lambda: job.ended or job.deadline != deadline)

    async def end(self, job: ClaimedJob) -> Settlement | None:
        await eventually(lambda: job in self.ended, within_s=60)  # child processes start slowly on a busy machine
        assert self.ended.count(job) == 1
        return job.settlement

    async def settlement(self, type: str, payload: bytes = b"null", **facts: Any) -> Settlement:
        settlement = await self.end(self.start(type, payload, **facts))
        assert settlement is not None
        return settlement
