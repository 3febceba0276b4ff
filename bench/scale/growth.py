"""Measures how the cost grows with waiting jobs, queues and workers: `python -m bench.scale.growth`."""

import asyncio
import logging
import multiprocessing
import resource
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from statistics import median

import click
import structlog

from bench.harness.measuring import Figures, Meter, wait_until
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.tasks import nothing
from bench.workloads.filling import PAYLOAD
from leaseforge import Client, Context, Worker, task
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.validation import new_job

Servers = dict[int, Bench]
"""One server for each size, so that all sizes are measured under the same load."""

_ROUNDS = 9
_QUEUE_JOBS = 10_000
_WORKERS_A_PROCESS = 100
_SPAWN = multiprocessing.get_context("spawn")


def measure_waiting_jobs(servers: Servers, _idle_s: float) -> None:
    """Enqueues and runs 1,000 jobs at a time in a queue that already has many."""
    memory: dict[int, float] = {}
    for size, bench in servers.items():
        _enqueue(bench, 1)  # loads the scripts
        before = _info(bench, "used_memory_dataset")
        _enqueue(bench, size)
        memory[size] = (_info(bench, "used_memory_dataset") - before) / size
    enqueues: dict[int, list[Figures]] = {size: [] for size in servers}
    runs: dict[int, list[Figures]] = {size: [] for size in servers}
    for _ in range(_ROUNDS):
        for size, bench in servers.items():
            runs[size].append(asyncio.run(_run_jobs(bench, min(size, MAX_BULK))))
            meter, jobs = Meter(bench), int(runs[size][-1]["jobs"])
            _enqueue(bench, jobs)
            enqueues[size].append(meter.stop(jobs))
    _print_table(
        ["waiting jobs", "enqueue, us a job", "run, us a job", "bytes a job"],
        {size: [_cost(enqueues[size]), _cost(runs[size]), f"{memory[size]:.0f}"] for size in servers},
    )


def measure_queues(servers: Servers, idle_s: float) -> None:
    """One worker starts, runs jobs that are spread over all queues, and is then idle."""
    costs = {}
    for size, bench in servers.items():
        _enqueue(bench, _QUEUE_JOBS, queues=size)
        costs[size] = _cost([asyncio.run(_run_jobs(bench, _QUEUE_JOBS))])
    with ExitStack() as stack:
        pids = {size: stack.enter_context(_idle_workers(bench, 1, "*")) for size, bench in servers.items()}
        time.sleep(idle_s)  # a queue counts as idle up to 30 s after its last job
        idle = _measure_idle(servers, pids, idle_s)
    _print_table(["queues", "run, us a job", *_IDLE_COLUMNS], {size: [costs[size], *idle[size]] for size in servers})


def measure_workers(servers: Servers, idle_s: float) -> None:
    """Workers wait for the jobs of one empty queue."""
    with ExitStack() as stack:
        pids = {size: stack.enter_context(_idle_workers(bench, size, QUEUE)) for size, bench in servers.items()}
        _print_table(["workers", *_IDLE_COLUMNS], _measure_idle(servers, pids, idle_s / 3))


_IDLE_COLUMNS = ("idle, % of a core", "scripts/s", "connections")
_PARTS = {
    "jobs": (measure_waiting_jobs, (1000, 100_000, 1_000_000)),
    "queues": (measure_queues, (1, 100, 1000)),
    "workers": (measure_workers, (1, 10, 100, 500)),
}


@click.command(context_settings={"show_default": True})
@click.argument("parts", nargs=-1, type=click.Choice(list(_PARTS)))
@click.option("--size", "sizes", multiple=True, type=click.IntRange(1, 10_000_000), help="Another size; repeatable.")
@click.option("--idle", type=click.FloatRange(0.01, 3600), default=30, help="Seconds to watch idle queues.")
@click.option("--server", help="Server program, such as redis-server. The default is that of `leaseforge dev`.")
def main(parts: tuple[str, ...], sizes: tuple[int, ...], idle: float, server: str | None) -> None:
    """Print a Markdown table for each part. All three take about 3 minutes and 1 GiB of memory."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    _log_only_errors()
    click.echo("CPU time is given as Redis + Python.")
    for part in parts or _PARTS:
        measure, default_sizes = _PARTS[part]
        with ExitStack() as stack:
            measure({size: stack.enter_context(bench_server(server)) for size in sizes or default_sizes}, idle)


def _enqueue(bench: Bench, jobs: int, *, queues: int = 1) -> None:
    with Client(bench.url) as client:
        for first in range(0, jobs, MAX_BULK):
            numbers = range(first, min(first + MAX_BULK, jobs))
            client.enqueue_many([new_job("count", PAYLOAD, queue=f"queue-{n * queues // jobs}") for n in numbers])


async def _run_jobs(bench: Bench, jobs: int) -> Figures:
    """Runs at least this number of jobs. Measures from the first one until the worker has stopped."""
    started = 0
    meter = Meter(bench)

    @task(name="count")
    async def count(_ctx: Context, payload: dict[str, int]) -> None:
        nonlocal started, meter
        started += 1
        if started == 1:
            meter = Meter(bench)
        if started == jobs:
            worker.ask_to_stop()

    worker = Worker([count], redis_url=bench.url, queues="*")
    await asyncio.wait_for(worker.run(), 120)
    return {**meter.stop(started), "jobs": started}


@contextmanager
def _idle_workers(bench: Bench, count: int, queues: str) -> Iterator[list[int]]:
    """Starts workers and yields the ids of their processes. Raises WorkloadFailed if a worker ends."""
    with ExitStack() as stack, Client(bench.url) as client:
        processes = []
        for first in range(0, count, _WORKERS_A_PROCESS):
            process = _SPAWN.Process(target=_work, args=(bench.url, min(_WORKERS_A_PROCESS, count - first), queues))
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            processes.append(process)
        wait_until(lambda: client.run(list_workers(limit=1)).total, count, description="workers are up")
        yield [process.pid for process in processes if process.pid]
        if not all(process.is_alive() for process in processes):
            raise WorkloadFailed("a worker has ended")


def _work(url: str, count: int, queues: str) -> None:
    async def run_workers() -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(count):
                worker = Worker([nothing], redis_url=url, queues=queues)
                group.create_task(worker.run())
                while not worker.is_claiming:  # noqa: ASYNC110  # many starts at once would block the event loop
                    await asyncio.sleep(0.01)

    _log_only_errors()
    asyncio.run(run_workers())


def _measure_idle(servers: Servers, pids: dict[int, list[int]], seconds: float) -> dict[int, list[str]]:
    meters = {size: Meter(bench, pids[size]) for size, bench in servers.items()}
    time.sleep(seconds)
    rows = {}
    for size, meter in meters.items():
        used = meter.stop(1)
        redis, python, scripts = (used[name] / used["seconds"] for name in ("redis_us", "python_us", "scripts"))
        connections = _info(servers[size], "connected_clients") - 2  # without those of the benchmark
        rows[size] = [f"{redis / 1e4:.1f} + {python / 1e4:.1f}", f"{scripts:,.0f}", f"{connections:,}"]
    return rows


def _info(bench: Bench, name: str) -> int:
    return int(bench.raw.info()[name])


def _log_only_errors() -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))


def _cost(runs: Sequence[Figures]) -> str:
    return " + ".join(f"{median(run[name] for run in runs):.0f}" for name in ("redis_us", "python_us"))


def _print_table(head: Sequence[str], rows: dict[int, list[str]]) -> None:
    click.echo()
    for row in (head, ["---"] * len(head), *([f"{size:,}", *cells] for size, cells in rows.items())):
        click.echo(f"| {' | '.join(row)} |")


if __name__ == "__main__":
    main()
