"""Measures the fairness table of bench/RESULTS.md. Run it with `pytest -m soak -s`."""

import random
from collections.abc import Iterator
from statistics import median

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.soak


def claims(live_queue: LiveQueue, want: int) -> Iterator[list[str]]:
    """Completes the last claim and yields the ids of the next, until no job is left."""
    settlements: list[Settlement] = []
    while claimed := live_queue.exchange(want, settlements).claimed:
        settlements = [Settlement(job.id, job.token, Outcome.COMPLETE) for job in claimed]
        yield [job.id for job in claimed]


@pytest.mark.parametrize(("has_keys", "low", "high"), [(False, 10_010, 10_010), (True, 29, 31)])
def test_position_behind_a_flood(redis_url: str, has_keys: bool, low: int, high: int) -> None:
    with LiveQueue(redis_url) as line:
        ids = {
            key: line.add_many(n, key=key if has_keys else None) for key, n in [("a", 10_000), ("b", 10), ("c", 100)]
        }
        position = [job for claim in claims(line, 16) for job in claim].index(ids["b"][-1]) + 1
    print(f"{has_keys=} {position=}")
    assert low <= position <= high


@pytest.mark.parametrize("has_keys", [False, True])
def test_wait_of_others_at_half_load(redis_url: str, has_keys: bool) -> None:
    customers = random.Random(1)
    enqueued_at: dict[str, int] = {}
    waits: list[int] = []
    with LiveQueue(redis_url) as line:
        worker = claims(line, 10)
        for step in range(900):
            if step == 50:
                line.add_many(5000, key="flood" if has_keys else None)
            for _ in range(5):
                enqueued_at[line.add(key=str(customers.randrange(40)) if has_keys else None)] = step
            waits += [step - enqueued_at[job] for job in next(worker) if job in enqueued_at]
    print(f"{has_keys=} {median(waits)=} {max(waits)=}")
    assert median(waits) == 0 if has_keys else median(waits) > 300


def test_flood_with_a_limit(redis_url: str) -> None:
    with LiveQueue(redis_url) as line:
        flood, *_ = (set(line.add_many(n, key=key, key_limit=4)) for key, n in [("a", 2000), ("b", 10), ("c", 100)])
        rounds = list(claims(line, 16))
    assert max(len(flood.intersection(claim)) for claim in rounds) == 4
    assert sum(map(len, rounds)) == 2110


@pytest.mark.parametrize("is_one_line", [True, False])
def test_commands_of_a_claim_do_not_grow_with_ordered_jobs(redis_url: str, is_one_line: bool) -> None:
    commands = []
    for size in (1000, 100_000):
        with LiveQueue(redis_url, f"line-{size}") as line:
            keys = ["acme" if is_one_line else str(number) for number in range(size)]
            line.run(enqueue_jobs([new_job("work", queue=line.name, key=key, ordered=True) for key in keys]))
            worker = claims(line, 2)
            if is_one_line:
                assert line.add(key="ada", ordered=True) in next(worker) + next(worker)
                while line.exchange(2).more:  # each claim holds a part of the line
                    pass
                assert line.add(key="bob", ordered=True) in next(worker)
            before = line.raw.info("stats")["total_commands_processed"]
            for _ in range(200):
                next(worker)
            commands.append((line.raw.info("stats")["total_commands_processed"] - before) / 200)
    print(f"{is_one_line=} {commands=}")
    assert commands[1] < 1.05 * commands[0]
