"""Attempts without Redis: starts jobs and tells what they ended with."""

from typing import Any

from leaseforge.core.transitions.settle.settlements import Settlement
from leaseforge.model.job_request import AttemptLimits
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.registry import Registry
from leaseforge.testing.memory_steps import MemorySteps
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.queue_order import QueueSelection
from leaseforge_worker.running.attempt import Attempts
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.settings import WorkerSettings
from tests.support.waiting import eventually
from tests.worker.builders import Clock, claimed, claimed_job


class RecordedSettlements(SettlementQueues):
    """Lists every ended attempt, also one without a settlement."""

    def __init__(self) -> None:
        super().__init__(ClaimedJobs())
        self.jobs: list[ClaimedJob] = []

    def add(self, job: ClaimedJob, buffered: int = 0) -> None:
        self.jobs.append(job)


class Runner:
    """Attempts over the given tasks, and what they ended with."""

    def __init__(
        self,
        *tasks: AnyTask,
        slots: int = 4,
        registry: Registry | None = None,
        **settings: Any,
    ) -> None:
        self.clock = Clock()
        settlements = RecordedSettlements()
        self.ended = settlements.jobs
        self.slots_exhausted = 0
        monitor = Monitor(self.clock, types=frozenset(one.name for one in tasks))
        self.metrics = monitor.metrics
        self.attempts = Attempts(
            WorkerSettings(**settings),
            registry or Registry(tasks),
            slots=Slots(count=slots, batch_size=1, selection=QueueSelection(("default",)), claimed_jobs=ClaimedJobs()),
            submit_step=lambda _job, request, deliver: MemorySteps({}).answer(request, deliver),
            settlements=settlements,
            slots_exhausted=self._count_exhausted,
            monitor=monitor,
        )

    def _count_exhausted(self) -> None:
        self.slots_exhausted += 1

    def start(
        self, type: str, payload: bytes = b"null", options: AttemptLimits | None = None, **facts: Any
    ) -> ClaimedJob:
        job = claimed_job(self.clock, claimed(type, payload=payload, options=options, **facts))
        self.attempts.run(job)
        return job

    async def expire(self, job: ClaimedJob) -> None:
        """Moves the clock to the job's next deadline, and waits until the worker has acted on it."""
        deadline = self.clock.now = job.stopping.deadline
        self.attempts.stopper.deadlines._sweep()
        await eventually(lambda: job.ended or job.stopping.deadline != deadline)

    async def end(self, job: ClaimedJob) -> Settlement | None:
        await eventually(lambda: job in self.ended, within_s=60)  # child processes start slowly on a busy machine
        assert self.ended.count(job) == 1
        return job.settlement

    async def settlement(self, type: str, payload: bytes = b"null", **facts: Any) -> Settlement:
        settlement = await self.end(self.start(type, payload, **facts))
        assert settlement is not None
        return settlement
