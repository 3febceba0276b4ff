"""Measures a large installation: `python -m bench.scale engine|search|api|console|leases|steps|retry`."""

import json
import os
import platform
from collections.abc import Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import click

from bench.harness.processes import process_group
from bench.harness.server import Bench, bench_server
from bench.scale import leases, step_waits
from bench.scale.bulk_retry import BulkRetry
from bench.scale.bulk_retry import population as retry_population
from bench.scale.engine import Scenario
from bench.scale.population import Population, populate
from bench.scale.requests import API, CONSOLE, measure
from bench.scale.search import measure_searches
from leaseforge.features.embedded.binary import BUNDLED, ON_PATH
from leaseforge.store.sync_store import connect_sync
from tests.support.leaseforge_processes import start_api_server

RESULTS = Path(__file__).parents[1] / "results"
DEFAULT_JOBS = {
    "engine": 1_000_000,
    "search": 1_000_000,
    "api": 1_000_000,
    "console": 1_000_000,
    "leases": 8000,
    "steps": 100_000,
    "retry": 100_000,
}


@click.command()
@click.argument("what", type=click.Choice(list(DEFAULT_JOBS)))
@click.option(
    "--jobs", type=click.IntRange(500, 10_000_000), help="[default: 1000000, leases: 8000, steps and retry: 100000]"
)
@click.option("--queues", type=click.IntRange(1, 1000), help="[default: 20, console: 200]")
@click.option("--workers", type=click.IntRange(1, 10_000), help="[default: 20, console and leases: 500]")
@click.option("--only", multiple=True, metavar="TEXT", help="Only addresses with this text; repeatable.")
@click.option("--server", type=click.Choice([BUNDLED, *ON_PATH]), help="Redis server program.")
@click.option("--results", type=click.Path(file_okay=False, path_type=Path), default=RESULTS, show_default=True)
def main(
    what: str,
    jobs: int | None,
    queues: int | None,
    workers: int | None,
    only: tuple[str, ...],
    server: str | None,
    results: Path,
) -> None:
    """Fill a Redis server with many jobs and measure it. Takes some minutes and 1 to 2 GiB of memory.

    engine: each Lua script on one queue. api: each list of the API. console: each page of the console. retry: a bulk
    retry under load. search: typical searches and their counts. leases: the list of running jobs.
    steps: the page Waits.
    """
    jobs = jobs or DEFAULT_JOBS[what]
    queues = queues or (200 if what == "console" else 20)
    workers = workers or (500 if what in ("console", "leases") else 20)
    with bench_server(server) as bench:
        click.echo(f"{bench.name}, {jobs:,} jobs, load {os.getloadavg()[0]:.1f} before")
        if what == "engine":
            with connect_sync(bench.url, retry_s=60) as store:
                rows: Sequence[Any] = Scenario(bench, store, jobs).run()
        else:
            rows = _measure_server(bench, what, jobs, Population(jobs, queues, workers), only)
        file = _save(results, f"scale-{what}", {"server": bench.name, "jobs": jobs}, rows)
    click.echo(f"saved in {file}")


def _measure_server(bench: Bench, what: str, jobs: int, population: Population, only: Sequence[str]) -> Sequence[Any]:
    with connect_sync(bench.url, retry_s=60) as store:
        fill = {"leases": leases.populate_leases, "steps": step_waits.populate_waits}.get(what, populate)
        fill(store, bench.raw, retry_population(jobs) if what == "retry" else population)
        if what == "search":
            return measure_searches(bench, store)
    with process_group(bench) as start:
        serve = partial(start_api_server, start, bench.url)
        if what == "retry":
            return BulkRetry(bench, start, serve, jobs).run()
        if targets := {"leases": leases.TARGETS, "steps": step_waits.TARGETS}.get(what):
            server = serve()
            return [row for each in targets for row in measure(bench, server, each, population, only=only, pages=3)]
        return measure(bench, serve(), API if what == "api" else CONSOLE, population, only=only)


def _save(folder: Path, name: str, facts: dict[str, Any], rows: Sequence[Any]) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    now = datetime.now(UTC)
    record = {
        "at": now.isoformat(timespec="seconds"),
        "python": platform.python_version(),
        "machine": platform.platform(),
        "load": os.getloadavg(),
        **facts,
        "rows": [asdict(row) for row in rows],
    }
    file = folder / f"{name}-{now:%Y%m%dT%H%M%SZ}.json"
    file.write_text(json.dumps(record, indent=2) + "\n", encoding="utf-8")
    return file


if __name__ == "__main__":
    main()
