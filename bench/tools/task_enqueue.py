"""Compares `task.enqueue` with `Client.enqueue`, and `delay` with `task.enqueue`."""

import statistics
import time
from collections.abc import Callable
from types import SimpleNamespace

import click

from bench.harness.server import QUEUE, bench_server
from bench.workloads.filling import check_enqueued
from leaseforge import Client, configure, task
from leaseforge.celery import Celery

GOALS = {
    ("invite.enqueue", "client.enqueue"): 1.1,
    ("invite.delay", "invite.enqueue"): 1.15,
    ("bound.delay", "invite.enqueue"): 1.15,
}
"""The highest ratio of the first case to the second."""

app = Celery(config_source=SimpleNamespace(CELERY_TASK_DEFAULT_QUEUE=QUEUE), namespace="CELERY")


@task(queue=QUEUE)
def invite(address: str, team: int, note: str = "") -> None:
    """No worker runs it."""


def bound(self: object, address: str, team: int, note: str = "") -> None:
    """A task with `bind=True` also stores that `team` was passed by keyword."""


def _time_us(enqueue: Callable[[], object], jobs: int) -> float:
    start = time.perf_counter()
    for _ in range(jobs):
        enqueue()
    return (time.perf_counter() - start) / jobs * 1e6


@click.command()
@click.option("--jobs", type=click.IntRange(1), default=100, show_default=True, help="Jobs of each kind in a round.")
@click.option("--rounds", type=click.IntRange(2), default=200, show_default=True)
def main(jobs: int, rounds: int) -> None:
    """Enqueue in each way in short, alternating rounds, so that other load affects all alike."""
    with bench_server() as bench, Client(bench.url) as client:
        configure(url=bench.url)
        plain_task, bound_task = app.task(invite.function), app.task(bound, bind=True)
        cases: dict[str, Callable[[], object]] = {
            "client.enqueue": lambda: client.enqueue("invite", {"address": "ada@example.com", "team": 7}, queue=QUEUE),
            "invite.enqueue": lambda: invite.enqueue("ada@example.com", team=7),
            "invite.delay": lambda: plain_task.delay("ada@example.com", team=7),
            "bound.delay": lambda: bound_task.delay("ada@example.com", team=7),
        }
        times: dict[str, list[float]] = {name: [] for name in cases}
        for number in range(rounds):
            for name in sorted(cases, reverse=number % 2 == 1):
                times[name].append(_time_us(cases[name], jobs))
        check_enqueued(bench, len(cases) * jobs * rounds)
        configure()
    for name, values in times.items():
        print(f"{name}: {statistics.median(values):.0f} us a job")
    for (name, baseline), goal in GOALS.items():
        low, ratio, high = statistics.quantiles(a / b for a, b in zip(times[name], times[baseline], strict=True))
        verdict = "holds" if ratio <= goal else "MISSED"
        print(f"{name} / {baseline}: {ratio:.3f} (quartiles {low:.3f} and {high:.3f}); goal <= {goal} {verdict}")


if __name__ == "__main__":
    main()
