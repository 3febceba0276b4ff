"""`python -m bench.features` prints the CPU time of each feature beside its floor. See bench/README.md."""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import median

import click

from bench.features.cases import Case, Setup
from bench.features.rows import ROWS, Row
from bench.harness.measuring import Figures
from bench.harness.server import WorkloadFailed, bench_server

_FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)


@click.command(context_settings={"show_default": True})
@click.option("--before", type=_FOLDER, help="Another checkout of Leaseforge to compare with.")
@click.option("--only", multiple=True, help="Run only rows whose name contains this text. Can be repeated.")
@click.option("--rounds", type=click.IntRange(1, 100), default=3)
@click.option("--scale", type=click.FloatRange(0.001, 100), default=1.0, help="Multiplies the number of jobs.")
@click.option("--server", help="Server program, such as redis-server. The default is that of `leaseforge dev`.")
def main(before: Path | None, only: tuple[str, ...], rounds: int, scale: float, server: str | None) -> None:
    """Measure each feature beside its floor, and print a Markdown table."""
    rows = [row for row in ROWS if not only or any(text in row.name for text in only)]
    if not rows:
        raise click.UsageError(f"--only must match one of: {'; '.join(row.name for row in ROWS)}")
    with bench_server(server) as bench:
        click.echo(f"{bench.name}, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}, rounds: {rounds}\n")
        head = ["feature", "CPU, us", "floor", "CPU, us", "times the CPU", "times as long"]
        head += ["times the CPU of before"] if before else []
        _print_line(head)
        _print_line(["---"] * len(head))
        for row in rows:
            try:
                _print_line(_measure_row(row, Setup(bench, server, None, scale), before, rounds))
            except WorkloadFailed as error:
                raise click.ClickException(f"{row.name}: {error}") from error


def _measure_row(row: Row, setup: Setup, before: Path | None, rounds: int) -> list[str]:
    sides: list[tuple[Case, Setup, list[Figures]]] = [(row.case, setup, []), (row.floor, setup, [])]
    if before and not row.is_new:
        sides.append((row.case, replace(setup, checkout=before), []))
    for number in range(rounds):
        for case, own_setup, results in reversed(sides) if number % 2 else sides:
            setup.bench.raw.flushall()
            results.append(case(own_setup))
    cpu, floor_cpu, *earlier = ([run["python_us"] + run["redis_us"] for run in results] for *_, results in sides)
    elapsed, floor_elapsed, *_ = ([1 / run["per_second"] for run in results] for *_, results in sides)
    ratios = [_ratio(cpu, floor_cpu), _ratio(elapsed, floor_elapsed), *(_ratio(cpu, each) for each in earlier)]
    ratios += [""] if before and row.is_new else []
    return [row.name, f"{median(cpu):,.0f}", row.floor_name, f"{median(floor_cpu):,.0f}", *ratios]


def _ratio(values: Sequence[float], others: Sequence[float]) -> str:
    ratios = [value / other for value, other in zip(values, others, strict=True)]
    return f"{median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"


def _print_line(cells: Sequence[str]) -> None:
    click.echo(f"| {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
