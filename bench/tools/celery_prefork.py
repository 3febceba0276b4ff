"""Compares `leaseforge.celery` under `prefork` with Celery, and with `@task(isolate=True)`: empty tasks and memory."""

import os
import sys
from pathlib import Path
from statistics import median

import click

from bench.harness.server import bench_server
from bench.peers.headline import Headline, leaseforge_application, other_applications, run_headline

_FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)
_ROW = Headline("empty tasks, 2 child processes", 10_000, slots=2, pool="processes")


@click.command(context_settings={"show_default": True})
@click.option("--rounds", type=click.IntRange(1, 100), default=3)
@click.option("--scale", type=click.FloatRange(0.001, 100), default=1.0, help="Multiplies the number of jobs.")
@click.option("--before", type=_FOLDER, help="Another checkout of Leaseforge to compare with.")
def main(rounds: int, scale: float, before: Path | None) -> None:
    """Print the medians, and the medians of each round's ratios to Celery."""
    applications = [
        other_applications(Path(sys.prefix))["celery"],
        leaseforge_application("leaseforge.celery", module="for_adapter"),
        leaseforge_application("isolate=True"),
        *([leaseforge_application("leaseforge.celery before", before, "for_adapter")] if before else []),
    ]
    with bench_server(None) as bench:
        click.echo(f"{bench.name}, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}, rounds: {rounds}")
        results = [[run_headline(bench, each, _ROW, scale) for each in applications] for _ in range(rounds)]
    for index, application in enumerate(applications):
        for figure in ("per_second", "memory_mib"):
            value = median(runs[index][figure] for runs in results)
            ratios = sorted(runs[index][figure] / runs[0][figure] for runs in results)
            spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
            click.echo(f"{application.name}: {figure} {value:,.0f}, {median(ratios):.2f} times Celery's ({spread})")


if __name__ == "__main__":
    main()
