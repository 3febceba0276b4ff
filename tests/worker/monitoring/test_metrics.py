"""What a worker counts, as Prometheus reads it."""

from itertools import pairwise

from prometheus_client.parser import text_string_to_metric_families

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.metrics import MAX_SERIES, OTHER
from leaseforge_worker.monitoring.metrics import Exposition, Gauges, WorkerMetrics

GAUGES = Gauges(
    slots=4,
    running=2,
    buffered=1,
    claimed=3,
    abandoned=0,
    child_processes=0,
    degraded=True,
    lease_s=10.0,
)


def a_pulse() -> LoopHeartbeats:
    now = [100.0]
    heartbeats = LoopHeartbeats(lambda: now[0])
    heartbeats.beat("sweep")
    now[0] += 0.5
    for loop in ("sweep", "sweep", "exchange:mail", "exchange:load"):
        heartbeats.crashed(loop)
    return heartbeats


def text_of(metrics: WorkerMetrics) -> str:
    return Exposition(metrics, a_pulse(), lambda: GAUGES).text().decode()


def samples(metrics: WorkerMetrics) -> dict[tuple[str, tuple[str, ...]], float]:
    return {
        (sample.name, tuple(value for _, value in sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text_of(metrics))
        for sample in family.samples
    }


def test_gauges_say_how_the_worker_stands() -> None:
    read = samples(WorkerMetrics())

    assert read["leaseforge_worker_slots", ()] == 4
    assert read["leaseforge_active_workers", ()] == 2
    assert read["leaseforge_worker_degraded", ()] == 1
    assert read["leaseforge_worker_lease_seconds", ()] == 10
    assert read["leaseforge_loop_age_seconds", ("sweep",)] == 0.5
    assert read["leaseforge_loop_crashes_total", ("sweep",)] == 2
    assert read["leaseforge_loop_crashes_total", ("exchange",)] == 2


def test_counters_and_durations_are_exposed() -> None:
    metrics = WorkerMetrics(types=frozenset({"send"}), claimed=7, fenced=1)
    metrics.ran("send", 0.003)
    metrics.ran("send", 100.0)
    metrics.ran("who?", 0.1)
    metrics.called("claim", 0.0005)
    metrics.waited("mail", 0.3)
    metrics.waited("mail", -5.0)
    metrics.ended("completed")

    read = samples(metrics)

    assert read["leaseforge_worker_claimed_jobs_total", ()] == 7
    assert read["leaseforge_worker_fenced_writes_total", ()] == 1
    assert read["leaseforge_worker_settled_jobs_total", ("completed",)] == 1
    assert read["leaseforge_task_duration_seconds_count", ("send",)] == 2
    assert read["leaseforge_task_duration_seconds_bucket", ("0.005", "send")] == 1
    assert read["leaseforge_task_duration_seconds_bucket", ("300.0", "send")] == 2
    assert read["leaseforge_task_duration_seconds_count", ("other",)] == 1
    assert round(read["leaseforge_task_duration_seconds_sum", ("send",)], 3) == 100.003
    assert read["leaseforge_redis_claim_seconds_count", ()] == 1
    assert read["leaseforge_task_wait_seconds_bucket", ("0.005", "mail")] == 1
    assert read["leaseforge_task_wait_seconds_count", ("mail",)] == 2


def test_wait_buckets_are_narrow_and_keep_the_bounds_that_queries_name() -> None:
    metrics = WorkerMetrics()
    metrics.waited("mail", 420.0)

    bounds = [float(labels[0]) for name, labels in samples(metrics) if name == "leaseforge_task_wait_seconds_bucket"]

    assert {0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 7200} <= set(bounds)
    assert bounds == sorted(bounds)
    assert max(upper / lower for lower, upper in pairwise(bounds) if 1 < upper <= 6 * 3600) <= 1.5


def test_types_nobody_registered_share_one_series() -> None:
    metrics = WorkerMetrics(types=frozenset({"send"}))
    for number in range(1000):
        metrics.ran(f"made-up-{number}", 0.01)

    assert list(metrics.handlers.series) == [OTHER]


def test_queues_beyond_a_hundred_share_one_series() -> None:
    metrics = WorkerMetrics()
    for number in range(MAX_SERIES + 20):
        metrics.waited(f"queue-{number}", 0.01)

    assert len(metrics.waits.series) == MAX_SERIES + 1
    assert sum(metrics.waits.series[OTHER].counts) == 20
