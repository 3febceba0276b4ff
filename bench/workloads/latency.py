"""Latency of single jobs on an idle worker, and the load of a worker without jobs."""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from bench.harness.bare_loop import BareSpec
from bench.harness.measuring import Figures, Meter, Workload, count_requests, percentile
from bench.harness.processes import bare_loops, workers
from bench.harness.server import QUEUE, Bench
from bench.workloads.filling import check_ended
from leaseforge import Client
from leaseforge.model.limits import CHUNK

PER_SECOND = 50
IDLE_S = 10.0


@dataclass(frozen=True, slots=True)
class WorkerWakeUp:
    """Time from `Client.enqueue` to the start of the task, at 50 jobs/s."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        with Client(bench.url) as client, workers(bench) as children:
            meter = Meter(bench, children.pids)
            sent = _send(client, jobs)
            children.wait_for(jobs)
            figures = meter.stop(jobs)
            results = [client.job(job_id).result for job_id in sent]
        check_ended(bench, jobs)
        return figures | _percentiles([int(result or b"") for result in results])


@dataclass(frozen=True, slots=True)
class BareWakeUp:
    """Time from `Client.enqueue` until a bare loop has claimed the job."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        spec = BareSpec(bench.url, CHUNK, expects=jobs)
        with Client(bench.url) as client, bare_loops(bench, spec) as children:
            children.start_bare_loops()
            meter = Meter(bench, children.pids)
            _send(client, jobs)
            [latencies] = children.reports()
            figures = meter.stop(jobs)
        check_ended(bench, jobs)
        return figures | _percentiles(latencies)


@dataclass(frozen=True, slots=True)
class IdleWorker:
    """Requests and CPU time of a worker without jobs."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Measures for `jobs` / 50 seconds, at most 10."""
        with workers(bench) as children:
            before = count_requests(bench.raw)
            meter = Meter(bench, children.pids)
            time.sleep(min(IDLE_S, jobs / PER_SECOND))
            figures = meter.stop(1)
            sent = count_requests(bench.raw) - before
        seconds = figures["seconds"]
        return {
            "seconds": seconds,
            "requests_per_second": sent.total() / seconds,
            "python_ms_per_second": figures["python_us"] / seconds / 1e3,
            "redis_ms_per_second": figures["redis_us"] / seconds / 1e3,
        }


def _send(client: Client, jobs: int) -> list[str]:
    """Enqueues jobs at a constant rate. Returns their ids."""
    ids = []
    start = time.perf_counter()
    for number in range(jobs):
        time.sleep(max(0.0, start + number / PER_SECOND - time.perf_counter()))
        ids.append(client.enqueue("timed", {"sent_ns": time.monotonic_ns()}, queue=QUEUE).id)
    return ids


def _percentiles(nanoseconds: Sequence[int]) -> Figures:
    values = [value / 1e6 for value in nanoseconds]
    return {"p50_ms": percentile(values, 50), "p99_ms": percentile(values, 99), "max_ms": max(values)}


# 500 jobs of the default 50,000 take ten seconds. A 99th percentile needs at least 100.
LATENCY = (
    Workload("wake-up at 50 jobs/s", WorkerWakeUp(), BareWakeUp(), share=0.01, min_jobs=25),
    # The slowest loop runs every 3.3 s; a shorter measurement could miss it.
    Workload("idle", IdleWorker(), None, share=0.01, min_jobs=4 * PER_SECOND),
)
