"""Response types for statistics."""

from msgspec import Struct

from leaseforge.features.statistics.history import Point, TypeStatistics, quantile
from leaseforge.features.statistics.trends import Summary
from leaseforge_api.field_types import Instant, instant


class PointResponse(Struct, frozen=True):
    """Counts for the `step_seconds` after `at`. `failed` and `fenced` count attempts, the others jobs.

    `polled` is the part of `failed` in which the task raised `Retry` without an error.
    """

    at: Instant
    enqueued: int
    completed: int
    failed: int
    retried: int
    dead: int
    recovered: int
    fenced: int
    expired: int
    polled: int


class ThroughputResponse(Struct, frozen=True):
    """A time series, oldest first, for one queue or (null) all. The last interval may not be over yet."""

    queue: str | None
    step_seconds: int
    points: list[PointResponse]


class Quantiles(Struct, frozen=True):
    """Percentiles of durations in milliseconds. Null if there are no measurements.

    They are interpolated from a histogram from 1 ms to 12 days. Its buckets grow by 19% for runs and double for waits.
    """

    p50: float | None
    p95: float | None
    p99: float | None


class TypeResponse(Struct, frozen=True):
    """Statistics of one job type: completed and failed attempts, dead jobs, wait and run times."""

    type: str
    completed: int
    failed: int
    dead: int
    wait_ms: Quantiles
    run_ms: Quantiles


class HistoryResponse(Struct, frozen=True):
    """A period: its `total`, and one point for each `step_seconds` from `start`."""

    start: Instant
    step_seconds: int
    total: Summary
    points: list[Summary]


class TrendResponse(Struct, frozen=True):
    """A job type in two periods. A `change` of 0.38 is a 38% longer p95 run time; null with under 20 attempts."""

    type: str
    now: Summary
    before: Summary
    change: float | None


class ReleaseResponse(Struct, frozen=True):
    """A release and the start of its first worker."""

    name: str
    started_at: Instant


def point_response(point: Point) -> PointResponse:
    """Builds the response for one interval."""
    return PointResponse(
        at=instant(point.at),
        enqueued=point.enqueued,
        completed=point.completed,
        failed=point.failed,
        retried=point.retried,
        dead=point.dead,
        recovered=point.recovered,
        fenced=point.fenced,
        expired=point.expired,
        polled=point.polled,
    )


def type_response(shape: TypeStatistics) -> TypeResponse:
    """Builds the response for a job type."""
    return TypeResponse(
        type=shape.type,
        completed=shape.completed,
        failed=shape.failed,
        dead=shape.dead,
        wait_ms=_quantiles(shape.wait),
        run_ms=_quantiles(shape.run),
    )


def _quantiles(classes: tuple[int, ...]) -> Quantiles:
    p50, p95, p99 = (
        None if (ms := quantile(classes, fraction)) is None else round(ms, 1) for fraction in (0.5, 0.95, 0.99)
    )
    return Quantiles(p50, p95, p99)
