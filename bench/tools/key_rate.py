"""Measures the rate of each key, the wait of jobs without a key beside them, and the calls while all keys wait.

`python -m bench.tools.key_rate [--keys N] [--rate N] [--seconds N] [--processes N]`.
"""

import time
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import Any

import click

from bench.harness.measuring import wait_until
from bench.harness.processes import workers
from bench.harness.server import QUEUE, Bench, bench_server
from leaseforge import Client, JobState, NewJob, named_job
from leaseforge.model.keys import queue_key

_PROBES_PER_S = 20
_WARM_UP_S = 10
"""Each key gets jobs for this much longer, because the first claims have to hold them all."""


def measure(bench: Bench, *, keys: int, rate: float, seconds: float, processes: int) -> None:
    """Prints one line for each of the three results."""
    turns = range(round(rate * (seconds + _WARM_UP_S)) + 2)
    jobs = [named_job("nothing", {}, queue=QUEUE, key=f"key {n}") for _ in turns for n in range(keys)]
    with Client(bench.url) as client, workers(bench, processes=processes):
        client.set_limits(QUEUE, key_rate=rate, keep=len(jobs) * 2)
        idle_calls, alone = _count_calls(bench, seconds / 2), _probe(client, seconds / 2)

        client.pause(QUEUE)
        client.enqueue_many(jobs)
        client.resume(QUEUE)
        wait_until(lambda: int(client.queue(QUEUE).counts[JobState.READY] <= keys), 1, description="jobs are held")
        start_ms = client.queue(QUEUE).as_of_ms
        beside = _probe(client, seconds)
        end_ms = client.queue(QUEUE).as_of_ms

        client.set_limits(QUEUE, key_rate=0.001)
        client.enqueue_many(named_job("nothing", {}, queue=QUEUE, key=f"key {n % keys}") for n in range(10 * keys))
        wait_until(lambda: int(_is_all_held(client)), 1, description="all keys wait")
        waiting_calls, held = _count_calls(bench, seconds / 2), client.queue(QUEUE).held
    rates = _rates_by_key(bench, jobs, start_ms, end_ms)
    off = max(abs(each / rate - 1) for each in rates)
    print(f"{keys:,} keys at {rate:g}/s: each ran {min(rates):.2f} to {max(rates):.2f}/s, at most {off:.1%} off")
    print(f"wait of a job without a key: {alone} alone, {beside} beside the keys")
    print(
        f"calls per second: {idle_calls:.1f} without jobs, {waiting_calls:.1f} while {held:,} jobs wait for their keys"
    )


def _is_all_held(client: Client) -> bool:
    counts = client.queue(QUEUE).counts
    return not counts[JobState.READY] and not counts[JobState.RUNNING]


def _probe(client: Client, seconds: float) -> str:
    """Enqueues jobs without a key at a steady rate, and describes the times until they started."""
    probes = []
    for _ in range(round(seconds * _PROBES_PER_S)):
        probes.append(client.enqueue("timed", {"sent_ns": time.monotonic_ns()}, queue=QUEUE))
        time.sleep(1 / _PROBES_PER_S)
    waits = sorted(client.result(probe, timeout=60) / 1e6 for probe in probes)
    return f"median {median(waits):.1f} ms, p95 {waits[len(waits) * 95 // 100]:.1f} ms"


def _count_calls(bench: Bench, seconds: float) -> float:
    """Returns the scripts that Redis runs per second."""
    bench.raw.config_resetstat()
    time.sleep(seconds)
    stats: Any = bench.raw.info("commandstats")
    return float(stats.get("cmdstat_evalsha", {}).get("calls", 0)) / seconds


def _rates_by_key(bench: Bench, jobs: Sequence[NewJob[Any]], start_ms: int, end_ms: int) -> list[float]:
    """Returns the starts per second of each key within the period; 0 for a key with fewer than two."""
    pipeline = bench.raw.pipeline(transaction=False)
    for job in jobs:
        pipeline.hget(queue_key(QUEUE, f"job:{job.id}"), "started_at")
    starts: defaultdict[str | None, list[int]] = defaultdict(list)
    for job, started_at in zip(jobs, pipeline.execute(), strict=True):
        starts[job.key] += [int(started_at)] if start_ms <= int(started_at or 0) <= end_ms else []
    return [(len(each) - 1) * 1000 / (max(each) - min(each)) if len(each) > 1 else 0.0 for each in starts.values()]


@click.command()
@click.option("--keys", default=1000, show_default=True)
@click.option("--rate", default=5.0, show_default=True, help="Jobs per second of each key.")
@click.option("--seconds", default=20.0, show_default=True)
@click.option("--processes", default=1, show_default=True)
def main(keys: int, rate: float, seconds: float, processes: int) -> None:
    """Measure the rate of each key."""
    with bench_server() as bench:
        measure(bench, keys=keys, rate=rate, seconds=seconds, processes=processes)


if __name__ == "__main__":
    main()
