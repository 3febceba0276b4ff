"""Drains a full queue with worker processes. The baseline is bare loops."""

import time
from dataclasses import dataclass
from datetime import UTC, datetime

from bench.harness.bare_loop import BareSpec
from bench.harness.measuring import Figures, Meter, Workload
from bench.harness.processes import bare_loops, workers
from bench.harness.server import QUEUE, Bench, WorkloadFailed
from bench.workloads.filling import PAYLOAD, check_ended, fill
from leaseforge import Client, JobState
from leaseforge.model.limits import CHUNK, MAX_BULK
from leaseforge.model.validation import new_job

_ENQUEUE_RATE = 5_000
_START_DELAY_S = 3.0


@dataclass(frozen=True, slots=True)
class WorkerDrain:
    """Worker processes with an empty task, or with one that fails three times, with 1 ms between attempts.

    None keeps the default of a setting.
    """

    concurrency: int | None = None
    batch: int | None = None
    processes: int = 1
    fails: bool = False

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Drains the given number of jobs."""
        end = _end_state(self.fails)
        fill(bench, "fails" if self.fails else "nothing", jobs, paused=True)
        with (
            Client(bench.url) as client,
            workers(bench, processes=self.processes, concurrency=self.concurrency, batch=self.batch) as children,
        ):
            meter = Meter(bench, children.pids)
            client.resume(QUEUE)
            children.wait_for(jobs, end)
            figures = meter.stop(jobs)
        check_ended(bench, jobs, state=end)
        return figures


@dataclass(frozen=True, slots=True)
class BareDrain:
    """Bare loops with the same number of processes and the same batch size."""

    batch: int = CHUNK
    processes: int = 1
    fails: bool = False

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Drains the given number of jobs."""
        end = _end_state(self.fails)
        fill(bench, "fails" if self.fails else "nothing", jobs)
        with bare_loops(bench, BareSpec(bench.url, self.batch, self.fails), processes=self.processes) as children:
            meter = Meter(bench, children.pids)
            children.start_bare_loops()
            children.wait_for(jobs, end)
            figures = meter.stop(jobs)
        check_ended(bench, jobs, state=end)
        return figures


@dataclass(frozen=True, slots=True)
class WorkerPromotion:
    """One idle worker process. Measures from the time all jobs become due until the last one has completed."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Runs the given number of jobs."""
        with workers(bench) as children:
            due = _schedule(bench, jobs)
            # The worker may wake up before this process does, so the costs count from here.
            meter = Meter(bench, children.pids, starts_at=due)
            if (remaining_s := due - time.time()) < 0:
                raise WorkloadFailed("too busy: enqueueing took longer than the delay of the jobs")
            time.sleep(remaining_s)
            children.wait_for(jobs)
            figures = meter.stop(jobs)
        check_ended(bench, jobs)
        return figures


@dataclass(frozen=True, slots=True)
class BarePromotion:
    """A bare loop that starts when all jobs are due."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Runs the given number of jobs."""
        due = _schedule(bench, jobs)
        with bare_loops(bench, BareSpec(bench.url, CHUNK)) as children:
            time.sleep(max(0.0, due - time.time()) + 0.01)
            meter = Meter(bench, children.pids)
            children.start_bare_loops()
            children.wait_for(jobs)
            figures = meter.stop(jobs)
        check_ended(bench, jobs)
        return figures


def _end_state(fails: bool) -> JobState:
    return JobState.DEAD if fails else JobState.COMPLETED


def _schedule(bench: Bench, jobs: int) -> float:
    """Enqueues jobs that all become due at the same time. Returns that time."""
    due = time.time() + _START_DELAY_S + jobs / _ENQUEUE_RATE
    at = datetime.fromtimestamp(due, UTC)
    with Client(bench.url) as client:
        for start in range(0, jobs, MAX_BULK):
            size = min(MAX_BULK, jobs - start)
            client.enqueue_many([new_job("nothing", PAYLOAD, queue=QUEUE, at=at) for _ in range(size)])
    return due


DRAINS = (
    # With a batch size of 1 a job takes ten times as long, so these workloads run fewer jobs.
    Workload("drain c=16 batch=1", WorkerDrain(16, 1), BareDrain(1), share=0.2),
    Workload("drain c=16 batch=16", WorkerDrain(16, 16), BareDrain(16)),
    Workload("drain", WorkerDrain(), BareDrain()),
    Workload("drain, 4 processes", WorkerDrain(processes=4), BareDrain(processes=4)),
    # Four processes compete for single jobs.
    Workload("claims, 4 processes", WorkerDrain(1, 1, processes=4), BareDrain(1, processes=4), share=0.2),
    Workload("retry until dead", WorkerDrain(fails=True), BareDrain(fails=True), share=0.1),
    Workload("promotion", WorkerPromotion(), BarePromotion(), share=0.2),
)
