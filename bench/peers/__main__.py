"""The command behind `make bench-peers`. docs/performance.md describes the method."""

import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median

import click

from bench.harness.measuring import Figures
from bench.harness.server import WorkloadFailed, bench_server
from bench.peers.peers import Peer, dbos, leaseforge, other_queues, start_programs
from bench.peers.workloads import STEP_WORKLOADS, WORKLOADS, Runner, Workload
from tests.engine.features.journal.postgres import PostgresServer

Rounds = dict[str, list[Figures]]
"""The results of one workload: the figures of each round, by the name of the peer."""

_FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)


@click.command(context_settings={"show_default": True})
@click.option("--peers", "names", default="all", help="Queues to compare with, such as bullmq,celery,dbos.")
@click.option("--before", type=_FOLDER, help="Another checkout of Leaseforge to compare with.")
@click.option("--only", multiple=True, help="Run only workloads whose name contains this text. Can be repeated.")
@click.option("--rounds", type=click.IntRange(1, 100), default=3)
@click.option("--scale", type=click.FloatRange(0.001, 100), default=1.0, help="Multiplies the number of jobs.")
@click.option("--processes", type=click.IntRange(1, 64), default=1, help="Worker processes.")
@click.option("--padding", type=click.IntRange(0, 100_000), default=0, help="Bytes to add to each payload.")
@click.option("--append-only", is_flag=True, help="Write the append-only file and sync it every second.")
@click.option("--server", help="Server program, such as redis-server. The default is that of `leaseforge dev`.")
@click.option("--environment", type=_FOLDER, default=".venv/peers", help="Where `make bench-peers` installs the peers.")
def main(
    names: str,
    before: Path | None,
    only: tuple[str, ...],
    rounds: int,
    scale: float,
    processes: int,
    padding: int,
    append_only: bool,
    server: str | None,
    environment: Path,
) -> None:
    """Compare Leaseforge with other job queues and print Markdown tables."""
    known = other_queues(environment)
    selected = _select_names(names, [*known, "dbos"])
    workloads, step_workloads = (
        [workload for workload in group if not only or any(text in workload.name for text in only)]
        for group in (WORKLOADS, STEP_WORKLOADS)
    )
    if not workloads and not step_workloads:
        choices = "; ".join(workload.name for workload in (*WORKLOADS, *STEP_WORKLOADS))
        raise click.UsageError(f"--only must match one of: {choices}")
    with bench_server(server) as bench:

        @contextmanager
        def start_runners(*others: Peer) -> Iterator[list[Runner]]:
            peers = [leaseforge(), *others]
            with start_programs(peers, bench.url) as producers:
                yield [
                    Runner(bench, peer, producer, scale, processes, padding)
                    for peer, producer in zip(peers, producers, strict=True)
                ]

        click.echo(f"{bench.name}, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}, rounds: {rounds}")
        if workloads:
            if append_only:
                bench.raw.config_set("appendfsync", "everysec", "appendonly", "yes")
            queues = [known[name] for name in selected if name in known]
            with start_runners(*([leaseforge("before", before)] if before else []), *queues) as runners:
                _compare_queues(workloads, runners, rounds)
        if step_workloads and "dbos" in selected:
            bench.raw.config_set("appendfsync", "always", "appendonly", "yes")
            with (
                closing(PostgresServer(fsync=True)) as postgres,
                start_runners(dbos(environment, postgres.dsn())) as runners,
            ):
                _compare_steps(step_workloads, runners, rounds)
        elif not workloads:
            raise click.UsageError("the workloads with steps need --peers dbos")


def _select_names(names: str, known: Sequence[str]) -> Sequence[str]:
    selected = known if names == "all" else [name for name in names.lower().split(",") if name]
    if unknown := [name for name in selected if name not in known]:
        raise click.UsageError(f"unknown peer {unknown[0]!r}: choose from {', '.join(known)}")
    return selected


def _compare_queues(workloads: Sequence[Workload], runners: Sequence[Runner], rounds: int) -> None:
    results: dict[str, Rounds] = {}
    sizes = {runner.peer.name: runner.measure_job_size() for runner in runners}
    try:
        for workload in workloads:
            results[workload.name] = _run_rounds(workload, runners, rounds)
    finally:
        _print_tables(results, sizes)


def _compare_steps(workloads: Sequence[Workload], runners: Sequence[Runner], rounds: int) -> None:
    names = [runner.peer.name for runner in runners]
    rows = []
    for workload in workloads:
        results = _run_rounds(workload, runners, rounds)
        rows.append([workload.name, *_medians(results, names, "{per_second:,.0f}"), _ratio(results, "DBOS")])
    _print_table(["jobs/s, each write synced to disk", *names, "ratio to DBOS (min-max)"], *rows)


def _run_rounds(workload: Workload, runners: Sequence[Runner], rounds: int) -> Rounds:
    runners = [runner for runner in runners if workload.feature in (None, *runner.peer.features)]
    results: Rounds = {runner.peer.name: [] for runner in runners}
    for number in range(rounds):
        # Alternate the order, so that no peer always runs first.
        for runner in runners[::-1] if number % 2 else runners:
            label, started = f"{workload.name}: {runner.peer.name}", time.monotonic()
            try:
                results[runner.peer.name].append(runner.run(workload))
            except WorkloadFailed as error:
                raise click.ClickException(f"{label}: {error}") from error
            click.echo(f"{label} took {time.monotonic() - started:.1f} s", err=True)
    return results


def _print_tables(results: Mapping[str, Rounds], sizes: Mapping[str, float]) -> None:
    names = list(sizes)
    rates = [["jobs/s", *names, "ratio to BullMQ (min-max)"]]
    costs = [["CPU us a job: Redis + process", *names]]
    for workload, rounds in results.items():
        if "p50_ms" in rounds["Leaseforge"][0]:
            rates.append([f"{workload}, p50 / p99 ms", *_medians(rounds, names, "{p50_ms:.1f} / {p99_ms:.1f}"), ""])
        else:
            rates.append([workload, *_medians(rounds, names, "{per_second:,.0f}"), _ratio(rounds, "BullMQ")])
            costs.append([workload, *_medians(rounds, names, "{redis_us:,.0f} + {process_us:,.0f}")])
    costs.append(["bytes a waiting job", *(f"{size:,.0f}" for size in sizes.values())])
    _print_table(*rates)
    _print_table(*costs)


def _print_table(head: Sequence[str], *rows: Sequence[str]) -> None:
    click.echo()
    for row in (head, ["---"] * len(head), *rows):
        click.echo(f"| {' | '.join(row)} |")


def _medians(rounds: Rounds, names: Sequence[str], template: str) -> list[str]:
    medians = {name: {key: median(run[key] for run in runs) for key in runs[0]} for name, runs in rounds.items()}
    return [template.format_map(medians[name]) if name in medians else "" for name in names]


def _ratio(rounds: Rounds, peer: str) -> str:
    if peer not in rounds:
        return ""
    pairs = zip(rounds["Leaseforge"], rounds[peer], strict=True)
    ratios = [ours["per_second"] / theirs["per_second"] for ours, theirs in pairs]
    return f"{median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"


if __name__ == "__main__":
    main()
