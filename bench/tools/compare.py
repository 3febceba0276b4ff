"""Compares the servers of several checkouts.

Example: `git worktree add ../before HEAD~5; python -m bench.tools.compare before=../before`

The servers run alternately, for a fraction of a second each. On a busy machine this is more reliable than long runs one
after the other.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median, quantiles

import click

from bench.harness.measuring import Figures, Meter
from bench.harness.server import Bench, bench_server
from bench.workloads.http import Connection, OverHttp, RunningServer, serving

_JOBS_A_CLIENT = 20


@click.command()
@click.argument("others", nargs=-1, metavar="[NAME=FOLDER]...")
@click.option("--clients", type=click.IntRange(1, 256), multiple=True, default=(1, 8, 64), show_default=True)
@click.option(
    "--slices", type=click.IntRange(4, 1000), default=30, show_default=True, help="Short runs of each server."
)
@click.option("--bulk", type=click.IntRange(0, 1000), default=0, help="Jobs per bulk request; 0 for single requests.")
@click.option("--log-level", default="warning", show_default=True)
def main(others: tuple[str, ...], clients: tuple[int, ...], slices: int, bulk: int, log_level: str) -> None:
    """Print jobs per second and CPU time per job for each server."""
    folders = {"this": None} | {name: Path(folder).resolve() for name, _, folder in (o.partition("=") for o in others)}
    click.echo("| clients | server | jobs/s: median | upper fifth | server us: median | lower fifth | Redis us |")
    click.echo("|---" * 7 + "|")
    with bench_server() as bench, _servers(bench, folders, log_level) as servers:
        for count in clients:
            runs = asyncio.run(_run(bench, servers, OverHttp(count, bulk), slices))
            for name, figures in runs.items():
                click.echo(f"| {count} | {name} | {_row(figures)} |")


@contextmanager
def _servers(bench: Bench, folders: Mapping[str, Path | None], log_level: str) -> Iterator[dict[str, RunningServer]]:
    """Starts the servers of all folders."""
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(serving(bench, checkout=folder, log_level=log_level))
            for name, folder in folders.items()
        }


async def _run(
    bench: Bench, servers: Mapping[str, RunningServer], workload: OverHttp, slices: int
) -> dict[str, list[Figures]]:
    jobs = workload.clients * max(1, workload.bulk) * _JOBS_A_CLIENT
    connections = {
        name: [await Connection.open(served) for _ in range(workload.clients)] for name, served in servers.items()
    }
    runs: dict[str, list[Figures]] = {name: [] for name in servers}
    for number in range(slices + 1):
        # Alternate the order, so that no server always runs first.
        for name in sorted(servers, reverse=number % 2 == 1):
            requests = workload.requests(servers[name], jobs)
            meter = Meter(bench, [servers[name].server.process.pid])
            await workload.from_all(connections[name], requests)
            if number:  # the first one warms up
                runs[name].append(meter.stop(jobs))
    for opened in connections.values():
        for connection in opened:
            connection.close()
    return runs


def _row(figures: Sequence[Figures]) -> str:
    rates = [run["per_second"] for run in figures]
    used = [run["python_us"] for run in figures]
    redis = [run["redis_us"] for run in figures]
    upper, lower = quantiles(rates, n=5)[-1], quantiles(used, n=5)[0]
    return " | ".join(f"{value:,.0f}" for value in (median(rates), upper, median(used), lower, median(redis)))


if __name__ == "__main__":
    main()
