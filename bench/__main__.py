"""Runs all workloads and their baselines, prints the results, and saves them as JSON."""

import os
import platform
import sys
import time
from collections.abc import Iterable
from pathlib import Path

import click

from bench.harness.measuring import Figures, Measurement, Workload
from bench.harness.report import Runs, format_table, save_results
from bench.harness.server import Bench, WorkloadFailed, bench_server
from bench.tools.profiling import print_profile
from bench.workloads.drains import DRAINS
from bench.workloads.enqueues import ENQUEUES
from bench.workloads.grpc import GRPC
from bench.workloads.http import HTTP
from bench.workloads.latency import LATENCY
from leaseforge.features.embedded.binary import BUNDLED, ON_PATH, EmbeddedServerError

RESULTS = Path(__file__).parent / "results"
WORKLOADS = (*ENQUEUES, *HTTP, *GRPC, *DRAINS, *LATENCY)
QUICK_JOBS = 5_000


@click.command()
@click.option(
    "--jobs",
    type=click.IntRange(20, 1_000_000),
    help="Jobs per drain; other workloads run a share of it.  [default: 50000]",
)
@click.option("--rounds", type=click.IntRange(1, 100), help="Runs of each workload.  [default: 3]")
@click.option("--only", multiple=True, metavar="TEXT", help="Only workloads with this text in their name; repeatable.")
@click.option("--quick", is_flag=True, help=f"{QUICK_JOBS:,} jobs and one round by default.")
@click.option(
    "--server", type=click.Choice([BUNDLED, *ON_PATH]), help="Redis server program.  [default: as `leaseforge dev`]"
)
@click.option(
    "--results", type=click.Path(file_okay=False, path_type=Path), default=RESULTS, help="Folder for the JSON results."
)
@click.option("--profile", is_flag=True, help="Only profile the CPU time of a worker during a drain.")
def main(
    jobs: int | None,
    rounds: int | None,
    only: tuple[str, ...],
    quick: bool,
    server: str | None,
    results: Path,
    profile: bool,
) -> None:
    """Run the benchmarks. Exits with 1 if a workload failed; the speed does not matter."""
    jobs = jobs or (QUICK_JOBS if quick else 50_000)
    rounds = rounds or (1 if quick else 3)
    workloads = [work for work in WORKLOADS if not only or any(_matches(text, work.name) for text in only)]
    if not workloads:
        raise click.UsageError(f"unknown workload; choose from: {'; '.join(work.name for work in WORKLOADS)}")
    began = time.monotonic()
    try:
        with bench_server(server) as bench:
            load = os.getloadavg()[0]
            click.echo(
                f"{bench.name}, no append-only file; Python {platform.python_version()}, "
                f"{os.cpu_count()} cores, load {load:.1f} before"
            )
            if profile:
                print_profile(bench, jobs, rounds)
                return
            runs = _run_all(bench, workloads, jobs, rounds)
    except (WorkloadFailed, EmbeddedServerError) as error:
        raise click.ClickException(str(error)) from error
    elapsed_s = time.monotonic() - began
    click.echo("\n".join(format_table(runs)))
    file = save_results(results, runs, server=bench.name, rounds=rounds, seconds=elapsed_s, load=load)
    click.echo(f"{rounds} rounds in {elapsed_s:.0f} s, saved in {file}")
    sys.exit(any(run.failures for run in runs.values()))


def _matches(text: str, name: str) -> bool:
    """Returns whether --only selects the workload. A full name selects only that workload."""
    return text == name or (text in name and all(text != work.name for work in WORKLOADS))


def _run_all(bench: Bench, workloads: Iterable[Workload], requested_jobs: int, rounds: int) -> dict[str, Runs]:
    runs = {work.name: Runs(work.jobs(requested_jobs)) for work in workloads}
    try:
        _run_rounds(bench, workloads, runs, rounds)
    except KeyboardInterrupt:
        click.echo("interrupted; results so far:", err=True)
        for run in runs.values():
            if len(run.ours) < rounds:
                run.failures.append("interrupted")
    return runs


def _run_rounds(bench: Bench, workloads: Iterable[Workload], runs: dict[str, Runs], rounds: int) -> None:
    began = time.monotonic()
    for number in range(1, rounds + 1):
        baselines: dict[tuple[Measurement, int], Figures] = {}
        for work in workloads:
            run = runs[work.name]
            click.echo(f"{time.monotonic() - began:4.0f} s: round {number} of {rounds}, {work.name}", err=True)
            try:
                if work.baseline is not None:
                    key = (work.baseline, run.jobs)
                    if key not in baselines:
                        baselines[key] = _run(bench, work.baseline, run.jobs)
                    baseline = baselines[key]
                ours = _run(bench, work.ours, run.jobs)
            except Exception as error:  # one broken workload must not stop the others
                run.failures.append(f"round {number}: {error}")
                continue
            run.ours.append(ours)
            if work.baseline is not None:
                run.baseline.append(baseline)


def _run(bench: Bench, measure: Measurement, jobs: int) -> Figures:
    bench.raw.flushall()
    return measure(bench, jobs)


if __name__ == "__main__":
    main()
