"""Compares the bulk operations of several checkouts: actions on many plain jobs, and the deletion of a long line.

Example: `git worktree add ../before 519ac307; python -m bench.tools.bulk_actions before=../before`
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import click
import httpx

from bench.harness.measuring import SlowLog, percentile
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.scale.population import fill_queue
from bench.workloads.http import serving
from leaseforge import Client, named_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.model import limits

_HEADING = "| step | checkout | s | Redis CPU s | added MiB | calls: p99 ms | longest ms |"


@click.command()
@click.argument("others", nargs=-1, metavar="[NAME=FOLDER]...")
@click.option("--dead", type=click.IntRange(1, limits.MAX_OPERATION_JOBS), default=1_000_000, show_default=True)
@click.option("--line", type=click.IntRange(2, limits.MAX_OPERATION_JOBS), default=100_000, show_default=True)
def main(others: tuple[str, ...], dead: int, line: int) -> None:
    """Print time, memory and the longest Redis calls of each step. Calls under 1 ms are left out."""
    folders = {"this": None} | {name: Path(folder).resolve() for name, _, folder in (o.partition("=") for o in others)}
    click.echo(f"{_HEADING}\n{'|---' * (_HEADING.count('|') - 1)}|")
    for name, folder in folders.items():
        with (
            bench_server() as bench,
            serving(bench, checkout=folder) as running,
            running.server.client(running.headers) as http,
            Client(bench.url) as client,
        ):
            client.set_limits(QUEUE, dead_keep=dead)
            fill_queue(bench.raw, QUEUE, "dead", dead)
            for action in ("retry", "reschedule", "cancel"):
                _run_operation(bench, http, name, action, QUEUE, dead)
            _add_line(client, "line", line)
            _run_operation(bench, http, name, "delete", "line", line - 1)
            _add_line(client, "purged", line)
            with _measure(bench, name, "purge of a line"):
                http.post("/api/queues/purged/purge", json={}).raise_for_status()


def _add_line(client: Client, queue: str, count: int) -> None:
    """The first job runs, and the others are held."""
    for start in range(0, count, 1000):
        size = min(1000, count - start)
        client.enqueue_many(named_job("event", queue=queue, key="acme", ordered=True) for _ in range(size))
    for number in range(1, count // 200 + 3):
        client.run(exchange_call(queue, run_id="w", number=number, lease_ms=3_600_000, want=2, settlements=[]))


def _run_operation(bench: Bench, http: httpx.Client, name: str, action: str, queue: str, jobs: int) -> None:
    body = {"action": action, "q": f"queue:{queue}", "rate_per_second": limits.MAX_OPERATION_RATE}
    if action == "reschedule":
        body["at"] = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    with _measure(bench, name, f"count for {action}"):
        path = f"/api/bulk/{http.post('/api/bulk', json=body).raise_for_status().json()['id']}"
        _wait_while(http, path, "collecting")
    with _measure(bench, name, action):
        http.post(f"{path}/run").raise_for_status()
        operation = _wait_while(http, path, "running")
    if operation["counts"]["done"] != jobs:
        raise WorkloadFailed(f"{action} changed {operation['counts']['done']:,} of {jobs:,} jobs")


def _wait_while(http: httpx.Client, path: str, state: str) -> Any:
    while (operation := http.get(path).raise_for_status().json())["state"] == state:
        time.sleep(0.2)
    return operation


@contextmanager
def _measure(bench: Bench, name: str, step: str) -> Iterator[None]:
    raw: Any = bench.raw
    log, before, started = SlowLog(raw), raw.info(), time.monotonic()
    yield
    seconds = time.monotonic() - started
    calls = [ms for ms, _ in log.read()] or [0.0]
    raw.slowlog_reset()
    after = raw.info()
    cpu_s = sum(after[field] - before[field] for field in ("used_cpu_user", "used_cpu_sys"))
    figures = (
        seconds,
        cpu_s,
        (after["used_memory"] - before["used_memory"]) / 2**20,
        percentile(calls, 99),
        max(calls),
    )
    click.echo(f"| {step} | {name} | {' | '.join(f'{figure:.2f}' for figure in figures)} |")


if __name__ == "__main__":
    main()
