"""A worker keeps the leases of all its jobs, whatever their tasks do."""

from collections.abc import Mapping

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.faults.workers import metric
from tests.support.leaseforge_processes import start_worker
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

SHORT = {"sleeps": 100, "blocks": 60, "computes": 1, "computes_isolated": 1}
LONG = {"sleeps": 500, "blocks": 488, "computes": 4, "computes_isolated": 8}
ENDED = (JobState.COMPLETED, JobState.DEAD, JobState.CANCELLED)


@pytest.mark.parametrize(
    ("tasks", "seconds", "lease_s"),
    [(SHORT, 5.0, 4), pytest.param(LONG, 600.0, 30, marks=[pytest.mark.soak, pytest.mark.timeout(3600)])],
    ids=["short", "long"],
)
def test_no_lease_is_lost_while_jobs_sleep_block_and_compute(
    processes: StartProcess, redis_url: str, tasks: Mapping[str, int], seconds: float, lease_s: int
) -> None:
    total = sum(tasks.values())
    jobs = [new_job(name, seconds, timeout_ms=None) for name, count in tasks.items() for _ in range(count)]
    with LiveQueue(redis_url, "default") as line:
        line.run(enqueue_jobs(jobs))
        worker = start_worker(
            processes,
            redis_url,
            "tests.soak.tasks",
            WORKER_CONCURRENCY=str(total),
            LEASE_SECONDS=str(lease_s),
        )
        eventually_sync(lambda: line.size(JobState.RUNNING) == total, within_s=60)

        def all_ended() -> bool:
            worker.check_running()
            return line.size(*ENDED) == total

        eventually_sync(all_ended, within_s=seconds * 3 + 240, every_s=0.5)

        assert line.size(JobState.COMPLETED) == total
        assert all(job.attempts == 1 for job in line.jobs(JobState.COMPLETED))
        assert line.count("recovered") == 0
        assert metric(worker, "leaseforge_worker_fenced_writes_total") == 0
        assert metric(worker, "leaseforge_worker_longest_renewal_gap_seconds") > 0
