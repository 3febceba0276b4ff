"""A job that is enqueued while a worker becomes idle starts without waiting for a sweep."""

import os
import random
import select
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench.harness.measuring import count_requests
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

QUEUES = ("first", "second", "third")
START_TIMEOUT_S = 15.0
WINDOW_S = 0.004
"""A worker waits for wake-up tokens within about 2 ms after the start of its last job."""


class StartedJobs:
    """Counts the jobs that have started, by the bytes in a FIFO."""

    def __init__(self, fifo: Path) -> None:
        os.mkfifo(fifo)
        self._reading = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)

    def wait(self, count: int, *, timeout_s: float = START_TIMEOUT_S) -> int:
        """Waits for `count` jobs. Returns how many have started in time."""
        started, deadline = 0, time.monotonic() + timeout_s
        while started < count and (left := deadline - time.monotonic()) > 0:
            if select.select([self._reading], [], [], left)[0]:
                started += len(os.read(self._reading, count - started))
        return started

    def close(self) -> None:
        os.close(self._reading)


@pytest.fixture
def started(tmp_path: Path) -> Iterator[StartedJobs]:
    jobs = StartedJobs(tmp_path / "started")
    yield jobs
    jobs.close()


# One worker waits only between two jobs. Two workers with two slots wait all the time and compete.
@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("jobs", [200, pytest.param(50_000, marks=[pytest.mark.soak, pytest.mark.timeout(7200)])])
def test_every_job_starts_without_a_sweep_when_it_meets_a_worker_that_becomes_idle(
    processes: StartProcess,
    redis_url: str,
    tmp_path: Path,
    started: StartedJobs,
    jobs: int,
    workers: int,
    chance: random.Random,
) -> None:
    missed = enqueued = 0
    with LiveQueue(redis_url) as line:
        for queue in QUEUES:  # the first job of a queue also creates it
            line.run(enqueue_job(new_job("report_start", 0, queue=queue)))
        command = [sys.executable, "-m", "tests.soak.worker_without_sweeps", redis_url, ",".join(QUEUES), str(workers)]
        running = [processes([*command, tmp_path / "started"]) for _ in range(workers)]
        assert started.wait(len(QUEUES), timeout_s=60) == len(QUEUES), running[0].output()
        waits = count_requests(line.raw)["blpop"]

        while enqueued < jobs:
            at_once = [
                new_job("report_start", chance.choice((0, 0, 0, 0.001)), queue=chance.choice(QUEUES))
                for _ in range(chance.choice((1, 1, 1, 2, 3)))
            ]
            _spin(chance.uniform(0, WINDOW_S))
            for job in at_once:
                line.run(enqueue_job(job))
            enqueued += len(at_once)
            if missing := len(at_once) - started.wait(len(at_once)):
                for worker in running:
                    worker.check_running()
                missed += missing
                _sweep_until_started(line, started, missing)

        assert missed == 0, f"{missed} of {enqueued} jobs needed a sweep"
        assert count_requests(line.raw)["blpop"] > waits, "no job met a waiting worker: WINDOW_S is wrong"


def _sweep_until_started(live_queue: LiveQueue, started: StartedJobs, missing: int) -> None:
    """Starts the missed jobs, so that the test can continue."""

    def all_started() -> bool:
        nonlocal missing
        for queue in QUEUES:
            live_queue.run(sweep_call(queue))
        missing -= started.wait(missing, timeout_s=0.2)
        return missing <= 0

    eventually_sync(all_started, within_s=60)


def _spin(seconds: float) -> None:
    """Waits for less time than a sleep can."""
    deadline = time.perf_counter() + seconds
    while time.perf_counter() < deadline:
        pass
