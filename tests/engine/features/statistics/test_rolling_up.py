"""Statistics of 10 s are added to those of 5 min and of 1 h, each once, a bounded part at a time."""

from typing import Any

import pytest

from leaseforge.features.statistics.history import BucketSize, roll_up_call
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@pytest.fixture
def now(live_queue: LiveQueue) -> int:
    """The current bucket of 10 s. It is read once, because the next one may begin during the test."""
    return live_queue.now_ms() // 10_000


def plant(live_queue: LiveQueue, bucket: int, **fields: int) -> None:
    """Fills a bucket of 10 s."""
    live_queue.raw.hset(
        live_queue.key(f"stats:10:{bucket}"), mapping={name.replace("__", ":"): n for name, n in fields.items()}
    )


def coarse(live_queue: LiveQueue, step: BucketSize) -> dict[str, int]:
    """The sums over all buckets of one resolution."""
    sums: dict[str, int] = {}
    for key in live_queue.raw.scan_iter(live_queue.key(f"stats:{step}:*")):
        assert live_queue.raw.pttl(key) > 0
        for field, value in live_queue.raw.hgetall(key).items():
            sums[field.decode()] = sums.get(field.decode(), 0) + int(value)
    return sums


def test_each_bucket_is_added_once(live_queue: LiveQueue, now: int) -> None:
    for ago in (1, 2, 40):
        plant(live_queue, now - ago, enqueued=ago, wait__3__mail=1)

    rolled = [live_queue.run(roll_up_call(live_queue.name)) for _ in range(15)]

    assert rolled[:12] == [60] * 12
    assert sum(rolled[12:]) <= 1
    for step in (BucketSize.FIVE_MINUTES, BucketSize.HOUR, BucketSize.DAY):
        assert coarse(live_queue, step) == {"enqueued": 43, "wait:3:mail": 3}


def test_sweeps_roll_up_statistics(live_queue: LiveQueue, now: int) -> None:
    plant(live_queue, now - 5, completed=7)

    for _ in range(15):
        live_queue.sweep()

    assert coarse(live_queue, BucketSize.HOUR)["completed"] == 7


def test_full_buckets_are_added_a_few_at_a_time(live_queue: LiveQueue, now: int) -> None:
    fields: dict[str, Any] = {f"wait__3__type-{number}": 1 for number in range(1500)}
    for ago in range(1, 6):
        plant(live_queue, now - ago, **fields)
    live_queue.raw.hset(live_queue.key("meta"), "rolled", now - 5)

    rolled = [live_queue.run(roll_up_call(live_queue.name)) for _ in range(7)]

    assert rolled[0] == 1
    assert sum(rolled) in (5, 6)
    assert set(coarse(live_queue, BucketSize.HOUR).values()) == {5}


def test_damaged_statistics_do_not_stop_the_sweeps(live_queue: LiveQueue, now: int) -> None:
    plant(live_queue, now - 3, completed=7)
    live_queue.raw.hset(live_queue.key(f"stats:10:{now - 3}"), "failed", "many")
    live_queue.raw.set(live_queue.key(f"stats:10:{now - 2}"), "foreign")
    plant(live_queue, now - 1, completed=1)
    live_queue.raw.hset(live_queue.key("meta"), "rolled", now - 3)
    live_queue.add(delay_ms=60_000)
    live_queue.make_due(*live_queue.snapshot().job_ids("scheduled"))

    ticked = live_queue.sweep()

    assert ticked.promoted == 1
    assert live_queue.take_wake_token()
    assert coarse(live_queue, BucketSize.HOUR)["completed"] == 8
    assert live_queue.run(roll_up_call(live_queue.name)) <= 1
