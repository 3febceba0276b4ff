"""Compares `task.enqueue` with `Client.enqueue` of the same JSON: `python -m bench.tools.task_enqueue`."""

import statistics
import time
from collections.abc import Callable

import click

from bench.harness.server import QUEUE, bench_server
from bench.workloads.filling import check_enqueued
from leaseforge import Client, configure, task

GOAL = 1.1


@task(queue=QUEUE)
def invite(address: str, team: int, note: str = "") -> None:
    """No worker runs it."""


def _time_us(enqueue: Callable[[], object], jobs: int) -> float:
    start = time.perf_counter()
    for _ in range(jobs):
        enqueue()
    return (time.perf_counter() - start) / jobs * 1e6


@click.command()
@click.option("--jobs", type=click.IntRange(1), default=100, show_default=True, help="Jobs of each kind in a round.")
@click.option("--rounds", type=click.IntRange(2), default=200, show_default=True)
def main(jobs: int, rounds: int) -> None:
    """Enqueue both ways in short, alternating rounds, so that other load affects both alike."""
    with bench_server() as bench, Client(bench.url) as client:
        configure(url=bench.url)
        cases: dict[str, Callable[[], object]] = {
            "client.enqueue": lambda: client.enqueue("invite", {"address": "ada@example.com", "team": 7}, queue=QUEUE),
            "invite.enqueue": lambda: invite.enqueue("ada@example.com", team=7),
        }
        times: dict[str, list[float]] = {name: [] for name in cases}
        for number in range(rounds):
            for name in sorted(cases, reverse=number % 2 == 1):
                times[name].append(_time_us(cases[name], jobs))
        check_enqueued(bench, 2 * jobs * rounds)
        configure()
    for name, values in times.items():
        print(f"{name}: {statistics.median(values):.0f} us a job")
    low, ratio, high = statistics.quantiles(ours / baseline for baseline, ours in zip(*times.values(), strict=True))
    verdict = "holds" if ratio <= GOAL else "MISSED"
    print(f"ratio: {ratio:.3f} (quartiles {low:.3f} and {high:.3f}); goal <= {GOAL} {verdict}")


if __name__ == "__main__":
    main()
