"""Workers that are stopped under load lose no job, count no failed attempt, and exit with status 0."""

import random
import signal
import time
from pathlib import Path

import pytest

from leaseforge.model.job_request import NewJob
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.faults.audit import audit
from tests.faults.ledger import Ledger
from tests.faults.produced import Produced, Producer
from tests.faults.workers import Crew
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

LEASE_S = 30.0
"""Longer than any drain, so that a recovered job is one that its worker did not release."""
UNFINISHED = (JobState.READY, JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING)


@pytest.mark.parametrize("times", [2, pytest.param(50, marks=[pytest.mark.soak, pytest.mark.timeout(3600)])])
def test_stopping_workers_under_load_loses_no_job_and_counts_no_failure(
    processes: StartProcess, redis_url: str, tmp_path: Path, times: int, chance: random.Random
) -> None:
    ledger, produced = Ledger(tmp_path), Produced()
    crew = Crew(processes, redis_url, ledger)

    def make(number: int, id: str) -> NewJob:
        # A few jobs outlast the drain of one second. The worker cancels them on its loop and abandons them in a thread.
        ms = chance.choice((1, 5, 20, 100, 400, 900)) if number % 200 else 4000
        return new_job(chance.choice(("work", "work_in_thread")), {"ms": ms}, id=id)

    with Producer(redis_url, produced, count=1_000_000, make=make, pause_s=0.02):
        for _ in range(times):
            worker = crew.worker(lease_s=LEASE_S, drain_s=1.0, concurrency=16)
            time.sleep(chance.uniform(0.0, 1.5))
            worker.signal(signal.SIGTERM)
            assert worker.wait(within_s=60) == 0, worker.output()

    with LiveQueue(redis_url, "default") as line:
        last = crew.worker(lease_s=LEASE_S, concurrency=64)
        eventually_sync(lambda: line.size(*UNFINISHED) == 0, within_s=300)
        last.end()
        audit(redis_url, ledger, produced, ended=True, lease_ms=int(LEASE_S * 1000))
        jobs = list(line.jobs(JobState.COMPLETED))

    charged = [job.id for job in jobs if job.failures or job.recoveries or job.attempts != job.releases + 1]
    assert charged == []
    assert len(jobs) == len(produced.acknowledged) > 0
