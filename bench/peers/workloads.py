"""The workloads that every job queue runs."""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from bench.harness.measuring import Figures, Meter, percentile, wait_until
from bench.harness.server import Bench, WorkloadFailed
from bench.peers.peers import Peer, Program, start_programs
from bench.peers.programs.protocol import Command

_WARM_UP_JOBS = 20
_MIN_SHARE = 0.25
"""Smallest share of the jobs for enqueues and wake-ups. With fewer, opening connections would count too much."""


@dataclass(frozen=True, slots=True)
class Workload:
    """Measures `work` if given, otherwise `enqueue`. Peers without the `feature` skip it."""

    name: str
    enqueue: Command
    work: Command | None = None
    feature: str | None = None


_FOUR_SLOTS = Command("work", concurrency=4)
_MANY_SLOTS = Command("work", concurrency=64)
WORKLOADS = (
    Workload("enqueue, one by one", Command("one_by_one", 4000)),
    Workload("enqueue, 64 callers", Command("concurrently", 10_000, concurrency=64), feature="async"),
    Workload("enqueue, in bulk", Command("in_bulk", 20_000), feature="bulk"),
    Workload("drain, 4 slots", Command("in_bulk", 20_000), _FOUR_SLOTS),
    Workload("drain, 64 slots", Command("in_bulk", 20_000), _MANY_SLOTS),
    Workload("claims of 16, 4 slots", Command("in_bulk", 20_000), replace(_FOUR_SLOTS, batch=16), "batch"),
    Workload("claims of 1, 4 slots", Command("in_bulk", 10_000), replace(_FOUR_SLOTS, batch=1), "batch"),
    Workload("fail, retry, fail", Command("in_bulk", 2000, task="fail"), _MANY_SLOTS),
    Workload("jobs due at once", Command("in_bulk", 5000, delay=0.1), _MANY_SLOTS, "delay"),
    Workload("wake-up at 50 jobs/s", Command("paced", 250), _FOUR_SLOTS),
)
STEP_WORKLOADS = (
    Workload("five steps, def, 16 slots", Command("in_bulk", 4000, task="steps"), Command("work", concurrency=16)),
    Workload("five steps, async def, 64 slots", Command("in_bulk", 4000, task="async_steps"), _MANY_SLOTS),
)
"""Every write is synced to disk before it is answered."""


@dataclass(frozen=True, slots=True)
class Runner:
    """Runs the workloads of one peer. The producer process is reused, and workers are new for each run."""

    bench: Bench
    peer: Peer
    producer: Program
    scale: float = 1.0
    processes: int = 1
    padding: int = 0

    def run(self, workload: Workload) -> Figures:
        """Runs a workload on an empty server. Raises WorkloadFailed."""
        is_paced = workload.enqueue.name == "paced"
        share = max(self.peer.share, _MIN_SHARE) if is_paced or workload.work is None else self.peer.share
        jobs = max(10, round(workload.enqueue.jobs * self.scale * share))
        enqueue = replace(workload.enqueue, jobs=jobs, padding=self.padding)
        if workload.work is None:
            self.producer.call(replace(enqueue, jobs=_WARM_UP_JOBS))
        self.bench.raw.flushall()
        if workload.work is None:
            return self._enqueue(enqueue)
        with start_programs([self.peer] * self.processes, self.bench.url) as workers:
            return (self._wake_up if is_paced else self._drain)(workers, enqueue, workload.work)

    def _enqueue(self, command: Command) -> Figures:
        meter = Meter(self.bench)
        reply = self.producer.call(command)
        return _figures(meter, command.jobs, reply["seconds"], reply["cpu"])

    def _drain(self, workers: Sequence[Program], enqueue: Command, work: Command) -> Figures:
        attempts = 2 if enqueue.task == "fail" else 1
        self.producer.call(enqueue)
        time.sleep(enqueue.delay)
        meter, started = Meter(self.bench), time.monotonic()
        for worker in workers:
            worker.call(work)
        reports = self._wait_for_runs(workers, enqueue.jobs * attempts)
        check_runs([value for report in reports for value in report["values"]], enqueue.jobs, attempts)
        starts = [start for report in reports for start in report["starts"]]
        # A worker can promote all due jobs before it starts the first one, so that time must count.
        seconds = max(starts) - (started if enqueue.delay else min(starts))
        return _figures(meter, enqueue.jobs, seconds, sum(report["cpu"] for report in reports))

    def _wake_up(self, workers: Sequence[Program], enqueue: Command, work: Command) -> Figures:
        for worker in workers:
            worker.call(work)
        self.producer.call(replace(enqueue, jobs=_WARM_UP_JOBS))
        self._wait_for_runs(workers, _WARM_UP_JOBS)
        started = time.monotonic()
        self.producer.call(enqueue)
        waits_ms = [
            (start - sent) * 1000
            for report in self._wait_for_runs(workers, _WARM_UP_JOBS + enqueue.jobs)
            for sent, start in zip(report["values"], report["starts"], strict=True)
            if sent > started
        ]
        return {"p50_ms": percentile(waits_ms, 50), "p99_ms": percentile(waits_ms, 99)}

    def _wait_for_runs(self, workers: Sequence[Program], runs: int) -> list[Any]:
        """Waits until all runs are acknowledged, and returns the reports of the workers."""
        keys = self.peer.pending_keys
        wait_until(lambda: sum(worker.call(Command("count")) for worker in workers), runs, description="runs started")
        wait_until(lambda: sum(map(self._is_empty, keys)), len(keys), description="keys are empty")
        return [worker.call(Command("report")) for worker in workers]

    def _is_empty(self, key: str) -> bool:
        raw = self.bench.raw
        return not (raw.xlen(key) if raw.type(key) == b"stream" else raw.exists(key))

    def measure_job_size(self) -> float:
        """Returns the bytes of Redis memory that a waiting job needs."""
        jobs = 1000
        self.bench.raw.flushall()
        self.producer.call(Command("in_bulk", jobs, padding=self.padding))
        sizes = self.bench.raw.pipeline(transaction=False)
        for key in set(self.bench.raw.scan_iter(count=jobs)):
            sizes.memory_usage(key, samples=0)
        return float(sum(size or 0 for size in sizes.execute()) / jobs)


def check_runs(numbers: Sequence[int], jobs: int, attempts: int) -> None:
    """Raises WorkloadFailed unless each job ran exactly `attempts` times."""
    runs = Counter(numbers)
    if wrong := [number for number in range(jobs) if runs[number] != attempts]:
        raise WorkloadFailed(f"job {wrong[0]} ran {runs[wrong[0]]} times instead of {attempts}")


def _figures(meter: Meter, jobs: int, seconds: float, cpu_s: float) -> Figures:
    return {"per_second": jobs / seconds, "redis_us": meter.stop(jobs)["redis_us"], "process_us": cpu_s / jobs * 1e6}
