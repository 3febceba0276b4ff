"""The history of run times, waiting jobs and releases."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec import structs

from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import (
    DAY_S,
    WEEK_S,
    BucketSize,
    get_throughput,
    get_type_statistics,
    get_waiting,
    quantile,
    roll_up_all,
)
from leaseforge.features.statistics.releases import (
    Release,
    list_deploys,
    list_releases,
    record_releases,
    record_rollbacks,
)
from leaseforge.features.statistics.trends import compare_types, get_history, record_history
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.validation import new_job
from tests.console.sample import worker
from tests.support.history import plant_runs
from tests.support.live_queue import LiveQueue
from tests.support.sample_calls import REPORT


@pytest.mark.parametrize("run_ms", [270_000, 370_000, 500_000, 3 * DAY_S * 1000])
def test_run_time_is_estimated_within_a_fifth(live_queue: LiveQueue, run_ms: int) -> None:
    live_queue.add()
    job = live_queue.claim_one()
    live_queue.raw.hincrby(live_queue.record_key(job.id), "started_at", -run_ms)
    live_queue.settle(job, Outcome.COMPLETE)

    [counts] = live_queue.run(get_type_statistics(live_queue.name, seconds=120))

    assert quantile(counts.run, 0.95) == pytest.approx(run_ms, rel=0.2)


@pytest.mark.parametrize(
    ("seconds", "ago_s", "step", "points"),
    [
        (10_800, 0, 300, 36),
        (10_800, WEEK_S, 3600, 3),
        (DAY_S, WEEK_S, 3600, 24),
        (WEEK_S, WEEK_S, DAY_S, 7),
        (90 * DAY_S, 0, DAY_S, 90),
    ],
)
def test_period_uses_buckets_that_are_still_kept(
    live_queue: LiveQueue, seconds: int, ago_s: int, step: int, points: int
) -> None:
    for age in (0, seconds - 2 * step, seconds):
        plant_runs(live_queue.raw, "mail", 100, ago_s=ago_s + age)

    history = live_queue.run(get_history(seconds=seconds, ago_s=ago_s))

    assert (history.step_s, len(history.all_types.points), history.all_types.total.completed) == (step, points, 100)


def test_types_with_enough_jobs_are_compared_with_last_week(live_queue: LiveQueue) -> None:
    for name, run_ms, jobs in (("faster", 500, 20), ("rare", 9000, 19), ("slower", 2000, 20)):
        plant_runs(live_queue.raw, name, run_ms, jobs=jobs)
        plant_runs(live_queue.raw, name, 1000, ago_s=WEEK_S)

    changes = [(trend.type, trend.change and round(trend.change, 2)) for trend in live_queue.run(compare_types())]

    assert changes == [("slower", 0.99), ("faster", -0.5), ("rare", None)]
    assert sum(point.completed for point in live_queue.run(get_throughput(seconds=DAY_S, ago_s=WEEK_S)).points) == 150


def test_queues_are_added_up_once(live_queue: LiveQueue) -> None:
    for queue, run_ms, jobs in (("fast", 100, 90), ("slow", 8000, 10)):
        live_queue.run(enqueue_job(new_job("a:b", queue=queue)))
        plant_runs(live_queue.raw, "a:b", run_ms, jobs=jobs, queue=queue)

    live_queue.run(record_history())
    live_queue.run(record_history())

    history = live_queue.run(get_history())
    total = history.timeline("a:b").total
    assert (total.completed, total.run_p50_ms, total.run_p95_ms) == pytest.approx((100, 100, 8000), rel=0.1)
    assert history.all_types.total == total
    assert live_queue.run(get_history("slow")).all_types.total.completed == 10


def test_waiting_jobs_keep_their_peak_and_gaps_stay_empty(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    live_queue.run(roll_up_all(holder="one"))
    live_queue.claim(2)
    live_queue.run(roll_up_all(holder="one"))

    for step in BucketSize:
        [waiting] = live_queue.run(get_waiting([live_queue.name], seconds=12 * step, step=step))
        assert (len(waiting.values), waiting.values[0]) == (12, None)
        assert 3 in waiting.values


def test_a_long_catch_up_adds_up_all_queues_in_several_steps(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_jobs([new_job("work", queue=f"queue-{number}") for number in range(6)]))

    live_queue.run(roll_up_all(holder="one", missed_s=7200))

    assert sum(point.enqueued for point in live_queue.run(get_throughput()).points) == 6


def test_latest_releases_keep_their_first_start(live_queue: LiveQueue) -> None:
    old = [Release(datetime(2001, 1, 1, tzinfo=UTC) + timedelta(days=day), f"v{day}") for day in range(501)]

    live_queue.run(record_releases([*old, Release(datetime.now(UTC), "v7")]))

    assert live_queue.run(list_releases()) == old[1:]


def test_releases_come_from_workers(live_queue: LiveQueue) -> None:
    live_queue.run(register_worker(structs.replace(REPORT, release="4f2a")))
    live_queue.run(register_worker(structs.replace(REPORT, id="w2")))

    live_queue.run(record_history())

    assert [release.name for release in live_queue.run(list_releases())] == ["4f2a"]


@pytest.mark.parametrize(
    ("stages", "deploys"),
    [
        ("v1 | v2 | v1 | v1", "v1 v2 <v1"),
        ("v1 | v2 | v1 | v2 | v3 | v1", "v1 v2 <v1 <v2 v3 <v1"),
        ("v1 | v1 v2 | v2 v1 | v2", "v1 v2"),
        ("v1 | v2 | | v2", "v1 v2"),
        ("a:v1 b:v1 | a:v2 b:v1 | a:v2 b:v2 | a:v1 b:v2 | a:v1 b:v1", "v1 v2 <v1"),
        ("a:shop1 | a:shop1 b:mail7 | a:shop1 | a:shop1 b:mail7", "shop1 mail7"),
    ],
    ids=["rollback", "back and forth", "restart beside a canary", "no worker", "queue by queue", "two applications"],
)
def test_a_rollback_is_a_queue_that_returns_to_an_earlier_release(
    live_queue: LiveQueue, stages: str, deploys: str
) -> None:
    for number, stage in enumerate(stages.split("|"), 1):
        workers = [
            worker(queue or "a", release=release, started_ms=1000 * number)
            for queue, _, release in (each.rpartition(":") for each in stage.split())
        ]
        live_queue.run(record_releases(Release(each.started_at, each.release) for each in workers))
        live_queue.run(record_rollbacks(workers))

    assert " ".join("<" * each.is_rollback + each.name for each in live_queue.run(list_deploys())) == deploys
