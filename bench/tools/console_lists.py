"""Compares the cost of the pages Queues and Jobs in two checkouts, with 1,000 queues and 500 job types.

Example: `git worktree add ../before HEAD~5; python -m bench.tools.console_lists ../before`

Each server has its own Redis, and they take turns. CPU time covers the server and Redis.
Their background work inflates some runs, so each figure of a page is the lower fifth.
A live update has only a CPU time, because the server sends it at a fixed interval. Most intervals include
background work, so its figure is the mean.
"""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import mean, quantiles

import click
import httpx

from bench.harness.measuring import Figures, Meter
from bench.harness.server import bench_server
from bench.workloads.http import serving
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.job_request import NewJob
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import connect_sync
from tests.support.leaseforge_processes import ADMIN, PASSWORD

_QUEUES, _TYPES = 1000, 500
_BACKLOGS = 40
_PAGES = {"Jobs": "/jobs", "Jobs of a queue with all types": "/jobs?q=queue:tenant-0", "Queues": "/queues"}
_LIVE_PAGES = ("Jobs", "Queues")
_LOADS, _UPDATES = 30, 40


@dataclass(frozen=True, slots=True)
class _Console:
    client: httpx.Client
    start_meter: Callable[[], Meter]

    def measure_load(self, path: str) -> Figures:
        meter = self.start_meter()
        self.client.get(path).raise_for_status()
        return meter.stop(1)

    def measure_updates(self, path: str) -> Iterator[Figures]:
        with self.client.stream("GET", path, headers={"Accept": "text/event-stream"}) as response:
            beats = (line for line in response.raise_for_status().iter_lines() if line == "event: beat")
            next(beats)
            for _ in range(_UPDATES):
                meter = self.start_meter()
                next(beats)
                yield meter.stop(1)


def _make_jobs() -> Iterator[NewJob]:
    types = [f"shop.tasks.task_{number}" for number in range(_TYPES)]
    yield from (new_job(name, {"order": 1}, queue="tenant-0") for name in types)
    for number in range(_QUEUES):
        delay_ms = 0 if number < _BACKLOGS else 3_600_000
        yield new_job(types[number % _TYPES], {"order": number}, queue=f"tenant-{number}", delay_ms=delay_ms)


@contextmanager
def _open_console(checkout: Path | None) -> Iterator[_Console]:
    with bench_server() as bench:
        with closing(connect_sync(bench.url)) as store:
            store.run(enqueue_jobs(list(_make_jobs())))
        with serving(bench, checkout=checkout) as served, httpx.Client(timeout=60, trust_env=False) as client:
            client.base_url = f"http://127.0.0.1:{served.server.port}/console"
            login = {"username": ADMIN, "password": PASSWORD}
            client.post("/login", data=login, headers={"Sec-Fetch-Site": "same-origin"})
            yield _Console(client, partial(Meter, bench, [served.server.process.pid]))


def _cpu_ms(run: Figures) -> float:
    return (run["python_us"] + run["redis_us"]) / 1000


def _lower_fifth(values: Iterable[float]) -> float:
    return quantiles(values, n=5)[0]


def _print_row(
    name: str,
    runs: list[list[Figures]],
    read_ms: Callable[[Figures], float],
    summarize: Callable[[Iterable[float]], float] = _lower_fifth,
) -> None:
    before, now = (summarize(map(read_ms, each)) for each in runs)
    click.echo(f"| {name} | {before:,.1f} | {now:,.1f} | {now / before:.2f} |")


@click.command()
@click.argument("before", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
def main(before: Path) -> None:
    """Print the time of a page and of a live update, for the checkout BEFORE and for this one."""
    click.echo("| page | before, ms | this, ms | ratio |\n|---|---|---|---|")
    with _open_console(before) as old, _open_console(None) as new:
        for name, path in _PAGES.items():
            runs: list[list[Figures]] = [[], []]
            for _ in range(_LOADS):
                runs[0].append(old.measure_load(path))
                runs[1].append(new.measure_load(path))
            _print_row(f"{name}: CPU", runs, _cpu_ms)
            _print_row(f"{name}: elapsed", runs, lambda run: run["seconds"] * 1000)
        for name in _LIVE_PAGES:
            with ThreadPoolExecutor() as pool:
                runs = list(pool.map(list, (console.measure_updates(_PAGES[name]) for console in (old, new))))
            _print_row(f"{name}, live update: CPU", runs, _cpu_ms, mean)


if __name__ == "__main__":
    main()
