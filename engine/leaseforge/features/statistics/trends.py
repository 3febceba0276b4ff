"""Run and wait times of job types over up to 90 days, compared with an earlier period."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial

from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.features.statistics.history import (
    CATCH_UP_PAUSE,
    DAY_S,
    KEPT_BUCKETS,
    WEEK_S,
    BucketSize,
    TypeStatistics,
    quantile,
    read_type_fields,
    redis_time_s,
    store_types_call,
    type_statistics_call,
)
from leaseforge.features.statistics.releases import Release, record_releases, record_rollbacks
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.keys import SYSTEM
from leaseforge.model.names import check_queue_name
from leaseforge.store.call import Pipeline, Plan

MAX_HISTORY_S = KEPT_BUCKETS[BucketSize.DAY] * DAY_S
MIN_ATTEMPTS = 20
"""A period with fewer attempts is not compared."""

_STEPS = (BucketSize.FIVE_MINUTES, BucketSize.HOUR, BucketSize.DAY)
_MAX_FINE_S = 6 * 3600
_MAX_QUEUES_READ = 20
_BUCKETS_PER_BATCH = 2
"""Summarising a batch blocks the event loop, so batches are small."""
_LATE_S = 120
"""A bucket can still grow for this long after its end, until the queue's roll-up reaches it."""


@dataclass(frozen=True, slots=True)
class Summary:
    """Counts and percentiles. A percentile is None without measurements.

    `failed` counts attempts, and `polled` those of them that had no error. `attempts` counts all that have
    a run time, also those that ended with a wait, a cancellation or a crash. The others count jobs.
    """

    completed: int = 0
    failed: int = 0
    dead: int = 0
    run_p50_ms: float | None = None
    run_p95_ms: float | None = None
    wait_p50_ms: float | None = None
    wait_p95_ms: float | None = None
    expired: int = 0
    polled: int = 0
    attempts: int = 0

    @property
    def errored(self) -> int:
        """The attempts that ended with an error."""
        return self.failed - self.polled

    @property
    def finished(self) -> int:
        """Completed and dead jobs."""
        return self.completed + self.dead

    @property
    def dead_share(self) -> float:
        """The share of finished jobs that are dead, from 0 to 1."""
        return self.dead / self.finished if self.finished else 0


_EMPTY = Summary()


@dataclass(frozen=True, slots=True)
class Timeline:
    """The summary of a period, and of each of its buckets."""

    total: Summary
    points: tuple[Summary, ...]


@dataclass(frozen=True, slots=True)
class History:
    """The timelines of one period. A bucket that reaches past `read_at` is incomplete."""

    start: datetime
    step_s: int
    read_at: datetime
    all_types: Timeline
    by_type: Mapping[str, Timeline]

    def timeline(self, job_type: str | None) -> Timeline:
        """The timeline of one type, or of all types. It is empty for an unknown type."""
        if not job_type:
            return self.all_types
        return self.by_type.get(job_type) or Timeline(_EMPTY, (_EMPTY,) * len(self.all_types.points))


@dataclass(frozen=True, slots=True)
class TypeTrend:
    """A job type in two periods. `run_p95_ms` has one value for each bucket of the later one."""

    type: str
    now: Summary
    before: Summary
    run_p95_ms: tuple[float | None, ...]

    @property
    def change(self) -> float | None:
        """The change of the p95 run time: 0.38 is 38% slower. None if there is too little data."""
        attempts = min(self.now.attempts, self.before.attempts)
        if attempts < MIN_ATTEMPTS or not self.now.run_p95_ms or not self.before.run_p95_ms:
            return None
        return self.now.run_p95_ms / self.before.run_p95_ms - 1


def get_history(
    queue: str | None = None, *, seconds: int = DAY_S, ago_s: int = 0, job_type: str | None = None
) -> Plan[History]:
    """Reads the `seconds` that ended `ago_s` ago, in whole buckets, for one queue or all queues.

    With `job_type`, other types are left out, which is faster.
    """
    source = SYSTEM if queue is None else check_queue_name(queue)
    steps = _STEPS if seconds <= _MAX_FINE_S else _STEPS[1:]
    step = next((step for step in steps if seconds + ago_s <= step * KEPT_BUCKETS[step]), BucketSize.DAY)
    now_s = yield from redis_time_s()
    end = (now_s - ago_s) // step + 1
    buckets = range(end - max(1, min(-(-seconds // step), KEPT_BUCKETS[step])), end)
    builder = _HistoryBuilder()
    for offset in range(0, len(buckets), _BUCKETS_PER_BATCH):
        calls = [type_statistics_call(source, step, each, 1) for each in buckets[offset : offset + _BUCKETS_PER_BATCH]]
        for _, fields in (yield from Pipeline(calls)):
            builder.add(_select_type(fields, job_type) if job_type else fields)
    return builder.build(buckets[0] * step, step, now_s)


def get_recent_history(queue: str | None = None, *, seconds: int) -> Plan[History]:
    """Reads the last `seconds` as `get_history` does, but up to an hour in steps of 10 to 60 s.

    Such short steps are not added up over all queues in advance. With more than 20 queues, the steps have 5 min.
    """
    queues = [check_queue_name(queue)] if queue else (yield from list_queue_names())
    if seconds > BucketSize.HOUR:
        return (yield from get_history(queue, seconds=seconds))
    if len(queues) > _MAX_QUEUES_READ:
        # The newest bucket may have only just begun.
        return (yield from get_history(seconds=seconds + BucketSize.FIVE_MINUTES))
    size = BucketSize.TEN_SECONDS
    per_step = 1 if seconds <= 300 else 3 if seconds <= 900 else 6
    step_s, now_s = per_step * size, (yield from redis_time_s())
    steps = range(now_s // step_s + 1 - -(-seconds // step_s), now_s // step_s + 1)
    builder = _HistoryBuilder()
    for number in steps:
        builder.add((yield from _add_up_queues(queues, size, (number + 1) * per_step - 1, per_step)))
    return builder.build(steps[0] * step_s, step_s, now_s)


class _HistoryBuilder:
    """Summarises each step when it is read, so that the event loop is never blocked for long."""

    def __init__(self) -> None:
        self._sums: Counter[str] = Counter()
        self._points: list[dict[str, Summary]] = []

    def add(self, fields: Mapping[str, int]) -> None:
        self._sums.update(fields)
        self._points.append(_summarise_types(fields))

    def build(self, start_s: int, step_s: int, now_s: int) -> History:
        timelines = {
            name: Timeline(total, tuple(point.get(name, _EMPTY) for point in self._points))
            for name, total in ({"": _EMPTY} | _summarise_types(self._sums)).items()
        }
        start, now = (datetime.fromtimestamp(at, UTC) for at in (start_s, now_s))
        return History(start, step_s, now, timelines.pop(""), timelines)


def _add_up_queues(queues: Sequence[str], step: BucketSize, newest: int, buckets: int) -> Plan[Counter[str]]:
    sums: Counter[str] = Counter()
    call = partial(type_statistics_call, step=step, newest=newest, buckets=buckets)
    for _, fields in (yield from read_each(queues, call, lambda *_: (0, {}))):
        sums.update(fields)
    return sums


def compare_types(queue: str | None = None, *, seconds: int = DAY_S, ago_s: int = WEEK_S) -> Plan[list[TypeTrend]]:
    """Compares the last `seconds` with the same period `ago_s` earlier."""
    now = yield from get_history(queue, seconds=seconds)
    before = yield from get_history(queue, seconds=seconds, ago_s=ago_s)
    return compare_histories(now, before)


def compare_histories(now: History, before: History | None) -> list[TypeTrend]:
    """The types of `now`, sorted by slowdown and then by number of jobs."""
    trends = [
        TypeTrend(
            name,
            timeline.total,
            before.timeline(name).total if before else _EMPTY,
            tuple(point.run_p95_ms for point in timeline.points),
        )
        for name, timeline in now.by_type.items()
    ]
    return sorted(trends, key=lambda trend: (trend.change is None, -(trend.change or 0), -trend.now.finished))


def record_history(*, missed_s: int = 60) -> Plan[None]:
    """Records the workers' releases, and adds up the job types of all queues for the last `missed_s`."""
    workers = yield from list_all_workers()
    yield from record_releases(Release(worker.started_at, worker.release) for worker in workers if worker.release)
    yield from record_rollbacks(workers)
    queues = yield from list_queue_names()
    now_s = yield from redis_time_s()
    for step in _STEPS:
        for bucket in range((now_s - missed_s - _LATE_S) // step, now_s // step + 1)[-KEPT_BUCKETS[step] :]:
            if sums := (yield from _add_up_queues(queues, step, bucket, 1)):
                yield from store_types_call(step, bucket, sums)
            if len(queues) > _MAX_QUEUES_READ:
                yield from CATCH_UP_PAUSE


def _type_of(field: str) -> str:
    return field.split(":", 2 if field.startswith(("run:", "wait:")) else 1)[-1]


def _select_type(fields: Mapping[str, int], job_type: str) -> dict[str, int]:
    return {field: value for field, value in fields.items() if field.endswith(job_type) and _type_of(field) == job_type}


def _summarise_types(fields: Mapping[str, int]) -> dict[str, Summary]:
    """Summaries by type. The name "" stands for all types together."""
    together: dict[str, int] = defaultdict(int)
    for field, value in fields.items():
        together[field.removesuffix(_type_of(field))] += value
    return {each.type: _summarise(each) for each in read_type_fields({**fields, **together})}


def _summarise(counts: TypeStatistics) -> Summary:
    percentiles = (quantile(classes, fraction) for classes in (counts.run, counts.wait) for fraction in (0.5, 0.95))
    run_p50, run_p95, wait_p50, wait_p95 = (None if ms is None else round(ms, 1) for ms in percentiles)
    return Summary(
        counts.completed,
        counts.failed,
        counts.dead,
        run_p50,
        run_p95,
        wait_p50,
        wait_p95,
        counts.expired,
        counts.polled,
        sum(counts.run),
    )
