"""How job types did over a span of time: the buckets that span it, each once, read a few at a time."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import (
    BucketSize,
    TypeStatistics,
    get_type_statistics,
    quantile,
    read_type_fields,
)
from leaseforge.model.errors import BadInput
from tests.support.live_queue import LiveQueue


def plant(live_queue: LiveQueue, step: BucketSize, **fields: int) -> None:
    """Gives the last 30 buckets of one resolution the same fields."""
    newest = live_queue.now_ms() // 1000 // step
    for bucket in range(newest - 29, newest + 2):
        live_queue.raw.hset(
            live_queue.key(f"stats:{step}:{bucket}"), mapping={name.replace("__", ":"): n for name, n in fields.items()}
        )


@pytest.mark.parametrize(
    ("seconds", "step", "buckets"),
    [
        (1, BucketSize.TEN_SECONDS, 1),
        (35, BucketSize.TEN_SECONDS, 4),
        (120, BucketSize.TEN_SECONDS, 12),
        (121, BucketSize.FIVE_MINUTES, 1),
        (900, BucketSize.FIVE_MINUTES, 3),
        (1500, BucketSize.FIVE_MINUTES, 5),
        (3600, BucketSize.FIVE_MINUTES, 12),
        (6 * 3600, BucketSize.HOUR, 6),
        (86_400, BucketSize.HOUR, 24),
        (10**9, BucketSize.HOUR, 24),
    ],
)
def test_a_span_is_added_up_from_the_buckets_that_fit_it(
    live_queue: LiveQueue, seconds: int, step: BucketSize, buckets: int
) -> None:
    for each, weight in ((BucketSize.TEN_SECONDS, 1), (BucketSize.FIVE_MINUTES, 100), (BucketSize.HOUR, 10_000)):
        plant(live_queue, each, enqueued=1, completed__mail=weight, wait__3__mail=2 * weight, run__15__mail=weight)
    weight = {BucketSize.TEN_SECONDS: 1, BucketSize.FIVE_MINUTES: 100, BucketSize.HOUR: 10_000}[step]

    [mail] = live_queue.run(get_type_statistics(live_queue.name, seconds=seconds))

    assert (mail.type, mail.completed, mail.failed) == ("mail", weight * buckets, 0)
    assert (sum(mail.wait[9:13]), mail.run[15]) == (2 * weight * buckets, weight * buckets)
    assert sum(mail.wait) == 2 * weight * buckets


def test_current_activity_is_seen_at_once_in_a_short_span(live_queue: LiveQueue) -> None:
    for job_type, outcome in (("a:b", Outcome.COMPLETE), ("a:b", Outcome.FAIL), ("c", Outcome.COMPLETE)):
        live_queue.add(job_type)
        live_queue.settle(live_queue.claim_one(), outcome, permanent="told_so")

    shapes = {shape.type: shape for shape in live_queue.run(get_type_statistics(live_queue.name, seconds=120))}

    assert {name: (shape.completed, shape.failed, shape.dead) for name, shape in shapes.items()} == {
        "a:b": (1, 1, 1),
        "c": (1, 0, 0),
    }
    assert all(sum(shape.wait) == sum(shape.run) for shape in shapes.values())


@pytest.mark.parametrize("seconds", [0.5, 40, 90, 2 * 3600, 3 * 86_400])
def test_durations_up_to_days_are_counted_in_their_class(live_queue: LiveQueue, seconds: float) -> None:
    for _ in range(2):
        job_id = live_queue.add("export")
        live_queue.raw.hincrby(live_queue.record_key(job_id), "ready_at", round(-1000 * seconds))
        claimed = live_queue.claim_one()
        live_queue.raw.hincrby(live_queue.record_key(job_id), "started_at", round(-1000 * seconds))
        live_queue.settle(claimed, Outcome.COMPLETE)

    [shape] = live_queue.run(get_type_statistics(live_queue.name, seconds=120))

    for classes in (shape.wait, shape.run):
        p50 = quantile(classes, 0.5)
        assert p50 is not None
        assert seconds / 2 <= p50 / 1000 <= 2 * seconds


@pytest.mark.parametrize("wait_s", [140, 180, 3 * 3600])
def test_long_wait_is_estimated_within_a_fifth(live_queue: LiveQueue, wait_s: int) -> None:
    for _ in range(20):
        live_queue.raw.hincrby(live_queue.record_key(live_queue.add()), "ready_at", -1000 * wait_s)
        live_queue.claim_one()

    [shape] = live_queue.run(get_type_statistics(live_queue.name, seconds=120))

    assert quantile(shape.wait, 0.95) == pytest.approx(1000 * wait_s, rel=0.2)


def test_waits_of_earlier_releases_count_beside_new_ones() -> None:
    [shape] = read_type_fields({"wait:18:mail": 7, "wait:70:mail": 100, "wait:0:mail": 1})

    assert (shape.wait[0], shape.wait[69:73], sum(shape.wait)) == (1, (2, 102, 2, 1), 108)


def test_a_queue_where_nothing_happened_has_no_shapes(live_queue: LiveQueue) -> None:
    nothing: list[TypeStatistics] = live_queue.run(get_type_statistics(live_queue.name))

    assert nothing == []


def test_a_bad_name_is_refused(live_queue: LiveQueue) -> None:
    with pytest.raises(BadInput):
        live_queue.run(get_type_statistics("no such name"))


@pytest.mark.parametrize(("idle_hours", "counted_as"), [(23, "other"), (25, "new")])
def test_a_new_type_takes_the_place_of_the_one_seen_least_recently(
    live_queue: LiveQueue, idle_hours: int, counted_as: str
) -> None:
    now = live_queue.now_ms()
    seen = {f"type-{number}": now for number in range(100)} | {"type-7": now - idle_hours * 3_600_000}
    live_queue.raw.hset(live_queue.key("types"), mapping=seen)

    live_queue.add("new")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    assert [shape.type for shape in live_queue.run(get_type_statistics(live_queue.name, seconds=120))] == [counted_as]
    assert live_queue.raw.hlen(live_queue.key("types")) == 100
    assert live_queue.raw.hexists(live_queue.key("types"), "type-7") is (counted_as == "other")


def test_a_type_in_use_keeps_its_place(live_queue: LiveQueue) -> None:
    live_queue.raw.hset(live_queue.key("types"), "old", live_queue.now_ms() - 30 * 86_400_000)

    live_queue.add("old")
    live_queue.claim_one()

    assert int(live_queue.raw.hget(live_queue.key("types"), "old") or 0) > live_queue.now_ms() - 3_600_000
