"""Compares how the workers of two checkouts drain a queue: alone, beside empty queues, under limits, with follow-ups.

Example: `git worktree add ../before 2fe9c6e6; python -m bench.tools.queues ../before`
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

import click

from bench.harness.measuring import Figures, Meter, count_requests
from bench.harness.processes import Children, workers
from bench.harness.server import QUEUE, bench_server
from bench.workloads.filling import PAYLOAD
from leaseforge import Client, JobState
from leaseforge.model.keys import queue_key
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.validation import new_job

_EMPTY = [f"empty-{number}" for number in range(9)]
_MANY = [QUEUE, *(f"empty-{number}" for number in range(499))]


@dataclass(frozen=True, slots=True)
class Case:
    """The worker's queues, and the task, keys and limits of the full queue. It runs `share` of the jobs."""

    queues: str = QUEUE
    task: str = "nothing"
    keys: int = 0
    limits: dict[str, Any] = field(default_factory=dict)
    share: float = 1.0
    end: JobState = JobState.COMPLETED


CASES = {
    "one queue": Case(),
    "after nine empty queues": Case(",".join([*_EMPTY, QUEUE])),
    "with weights beside nine": Case(",".join(f"{queue}=1" for queue in [*_EMPTY, QUEUE])),
    "tasks of 10 ms after an empty queue": Case(f"{_EMPTY[0]},{QUEUE}", task="waits", share=0.05),
    "tasks of 10 ms beside 499 empty queues": Case(",".join(f"{queue}=1" for queue in _MANY), task="waits", share=0.05),
    "max_running never reached": Case(limits={"max_running": 1000}),
    "20 keys with a limit of 1": Case(keys=20, limits={"key_limit": 1}, share=0.2),
    "a follow-up for another queue": Case(task="follows", share=0.4),
    "jobs that fail": Case(task="fails", share=0.1, end=JobState.DEAD),
}


@click.command()
@click.argument("before", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--case", "names", type=click.Choice(list(CASES)), multiple=True, help="The default is all of them.")
@click.option("--jobs", type=click.IntRange(10, 1_000_000), default=30_000, show_default=True)
@click.option("--rounds", type=click.IntRange(1, 99), default=9, show_default=True)
@click.option("--idle", "idle_s", type=click.IntRange(0, 600), default=0, help="Seconds to count idle requests.")
def main(before: Path, names: tuple[str, ...], jobs: int, rounds: int, idle_s: int) -> None:
    """Print this checkout's figures as ratios to those of BEFORE. Pairs of figures have BEFORE second."""
    click.echo("| case | jobs/s: median | range | worker CPU | Redis CPU | both | outbox left | idle requests |")
    click.echo("|---" * 8 + "|")
    for name in names or CASES:
        case = CASES[name]
        with _both_workers(case, before) as pair:
            runs: list[list[Figures]] = [[], []]
            for number in range(rounds + 1):
                for side in (number % 2, 1 - number % 2):
                    runs[side].append(_drain(pair[side], case, round(jobs * case.share)))
            ours, theirs = runs[0][1:], runs[1][1:]  # the first round warms up
            speed, python, redis, both = (
                [new[figure] / old[figure] for new, old in zip(ours, theirs, strict=True)]
                for figure in ("per_second", "python_us", "redis_us", "cpu_us")
            )
            outbox = " / ".join(f"{median(run['outbox'] for run in side):,.0f}" for side in (ours, theirs))
            ratios = f"{median(speed):.2f} | {min(speed):.2f}-{max(speed):.2f} | {median(python):.2f}"
            ratios += f" | {median(redis):.2f} | {median(both):.3f} ({min(both):.2f}-{max(both):.2f})"
            click.echo(f"| {name} | {ratios} | {outbox} | {_count_idle(pair, idle_s)} |")


@contextmanager
def _both_workers(case: Case, before: Path) -> Iterator[list[Children]]:
    """Starts a Redis and a worker for each checkout."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(workers(stack.enter_context(bench_server()), queues=case.queues, checkout=checkout))
            for checkout in (None, before)
        ]


def _drain(children: Children, case: Case, jobs: int) -> Figures:
    bench = children.bench
    raw: Any = bench.raw
    with Client(bench.url) as client:
        client.set_limits(QUEUE, **{"rate": None} | case.limits)
        client.pause(QUEUE)
        for start in range(0, jobs, MAX_BULK):
            keys = [str(n % case.keys) if case.keys else None for n in range(start, min(jobs, start + MAX_BULK))]
            client.enqueue_many(new_job(case.task, PAYLOAD, queue=QUEUE, key=key) for key in keys)
        goal, meter = bench.count(case.end) + jobs, Meter(bench, children.pids)
        client.resume(QUEUE)
        children.wait_for(goal, case.end)
        figures = meter.stop(jobs) | {"outbox": raw.hlen(queue_key(QUEUE, "outbox"))}
    while raw.exists(queue_key(QUEUE, "outbox")):
        time.sleep(0.05)
    return figures | {"cpu_us": figures["python_us"] + figures["redis_us"]}


def _count_idle(pair: list[Children], seconds: int) -> str:
    before = [count_requests(children.bench.raw).total() for children in pair]
    time.sleep(seconds)
    return " / ".join(
        str(count_requests(children.bench.raw).total() - first) for children, first in zip(pair, before, strict=True)
    )


if __name__ == "__main__":
    main()
