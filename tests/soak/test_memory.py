"""The memory of a worker does not grow with the number of jobs it has run."""

import os
from pathlib import Path
from statistics import linear_regression

import pytest

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.job_request import NewJob
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support.leaseforge_processes import start_worker
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

pytestmark = pytest.mark.linux

JOBS = 200_000
AT_ONCE = 1000
WARM_UP_JOBS = JOBS // 4
"""These jobs fill pools, caches and the reserves of the allocator."""
MAX_BYTES_PER_JOB = 150
"""30 MB for all jobs. One forgotten object per job takes more."""
UNFINISHED = (JobState.READY, JobState.RUNNING, JobState.RETRYING)


@pytest.mark.soak
@pytest.mark.timeout(7200)
def test_memory_is_flat_over_two_hundred_thousand_jobs(processes: StartProcess, redis_url: str) -> None:
    with LiveQueue(redis_url, "default") as line, LiveQueue(redis_url, "elsewhere") as other:
        line.add("echoes", "first")
        # The worker, not the server, is measured: the server can delete finished jobs.
        line.run(configure_queue("default", {"keep": 1000, "dead_keep": 1000}))
        worker = start_worker(
            processes, redis_url, "tests.soak.tasks", WORKER_CONCURRENCY="32", WORKER_QUEUES="default,elsewhere"
        )

        def is_almost_done() -> bool:
            worker.check_running()
            return line.size(*UNFINISHED) + other.size(*UNFINISHED) < 2 * AT_ONCE

        sizes = []
        for first in range(0, JOBS, AT_ONCE):
            line.run(enqueue_jobs([_job(number) for number in range(first, first + AT_ONCE)]))
            eventually_sync(is_almost_done, within_s=120)
            sizes.append((first, _resident_bytes(worker.pid)))

    steady = [(jobs, size) for jobs, size in sizes if jobs >= WARM_UP_JOBS]
    bytes_per_job = linear_regression(*zip(*steady, strict=True)).slope
    assert bytes_per_job < MAX_BYTES_PER_JOB, steady[:: len(steady) // 10]


def _job(number: int) -> NewJob:
    """Returns mostly simple jobs. Some run in threads, some enqueue others, some fail."""
    text = f"{number:06d}" * 20
    match number % 20:
        case 0:
            return new_job("breaks", text, max_attempts=3)
        case 1 | 2:
            return new_job("enqueues", text)
        case 3 | 4 | 5:
            return new_job("echoes_in_thread", text)
        case _:
            return new_job("echoes", text)


def _resident_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text("ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE")
