"""Statistics over time: throughput, and how long jobs waited and ran.

Each queue counts in buckets of 10 s, which are rolled up to buckets of 5 min, 1 h and 1 day. One server process adds
up all queues every few seconds (`roll_up_all`), so that a chart of all queues is as fast as one of a single queue.
"""

import math
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import IntEnum
from functools import partial
from itertools import compress
from typing import Any

import msgspec

from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.model.keys import SYSTEM
from leaseforge.model.names import check_queue_name
from leaseforge.model.records import int_or_zero, read_fields
from leaseforge.store.call import Arg, Call, Pause, Pipeline, Plan, script_call
from leaseforge.store.leader import elect_leader

SERIES = ("enqueued", "completed", "failed", "retried", "dead", "recovered", "fenced", "expired", "polled")
DURATION_CLASSES = 128
"""Four classes for each doubling, so that a slowdown of 20% is visible."""
_UNFINISHED = "u"
"""Marks the class of a run time in settle.lua."""
_WIDE_WAIT_CLASSES = 32
"""Stored waits below this class have one class for each doubling. A stored bucket can have all its waits that way."""
DAY_S = 86_400
WEEK_S = 7 * DAY_S


class BucketSize(IntEnum):
    """Length of a bucket in seconds."""

    TEN_SECONDS = 10
    FIVE_MINUTES = 300
    HOUR = 3600
    DAY = 86_400


KEPT_BUCKETS: Mapping[BucketSize, int] = {
    BucketSize.TEN_SECONDS: 720,
    BucketSize.FIVE_MINUTES: 312,
    BucketSize.HOUR: 192,
    BucketSize.DAY: 90,
}
"""Number of buckets kept of each size: 2 h, 26 h, 8 days, 90 days."""
_MIN_POINTS = 6
_BUCKETS_AT_ONCE = 4000
CATCH_UP_PAUSE = Pause(0.03)
"""After its start a server adds up hours of statistics. Pauses leave Redis and the event loop to requests."""


@dataclass(frozen=True, slots=True)
class Point:
    """Counts of the `step_s` seconds that start at `at`."""

    at: datetime
    enqueued: int
    completed: int
    failed: int
    retried: int
    dead: int
    recovered: int
    fenced: int
    expired: int = 0
    polled: int = 0
    """The part of `failed` in which the task only asked for another attempt. 0 for a bucket without `polled`."""

    @property
    def errored(self) -> int:
        """The attempts that ended with an error."""
        return self.failed - self.polled


@dataclass(frozen=True, slots=True)
class Throughput:
    """A series of points without gaps, oldest first. The last one is still being counted."""

    step_s: int
    points: tuple[Point, ...]


@dataclass(frozen=True, slots=True)
class TypeStatistics:
    """Counts of one job type. The classes `wait[c]` and `run[c]` end at 2^(c/4) ms."""

    type: str
    completed: int
    failed: int
    dead: int
    wait: tuple[int, ...]
    run: tuple[int, ...]
    expired: int = 0
    polled: int = 0


def step_for(seconds: int) -> BucketSize:
    """The smallest bucket size that covers `seconds` with about 300 points at most."""
    for step in (BucketSize.TEN_SECONDS, BucketSize.FIVE_MINUTES):
        if seconds <= step * min(KEPT_BUCKETS[step], 312):
            return step
    return BucketSize.HOUR


def find_data_age(queue: str | None = None) -> Plan[int | None]:
    """Seconds since the first job was counted in one queue or in any, at most 90 days. None if there is none."""
    name, age_s = SYSTEM if queue is None else check_queue_name(queue), None
    for step in reversed(BucketSize):
        buckets = KEPT_BUCKETS[step] if age_s is None else age_s // step + 1
        if buckets > KEPT_BUCKETS[step]:
            break
        now_ms, rows = yield from _stats_call(name, step, buckets)
        first = next((index for index, row in enumerate(rows) if any(row)), None)
        if first is None:
            break
        age_s = (buckets - 1 - first) * step + now_ms // 1000 % step
    return age_s


def fit_period(seconds: int, age_s: int | None) -> tuple[int, BucketSize]:
    """Returns the length and the step for a chart of the last `seconds` that leaves out the time before `age_s`."""
    if age_s is None or age_s >= seconds:
        return seconds, step_for(seconds) if seconds < DAY_S else BucketSize.HOUR
    step = step_for(age_s)
    return max(age_s // step + 1, _MIN_POINTS) * step, step


def get_throughput(
    *, seconds: int = 900, step: BucketSize | None = None, queue: str | None = None, ago_s: int = 0
) -> Plan[Throughput]:
    """Throughput of one queue or of all queues in the `seconds` that ended `ago_s` ago."""
    step = step or step_for(seconds + ago_s)
    buckets = max(1, min(KEPT_BUCKETS[step], seconds // step))
    name = SYSTEM if queue is None else check_queue_name(queue)
    now_ms, rows = yield from _stats_call(name, step, buckets, ago_s)
    first = datetime.fromtimestamp(((now_ms // 1000 - ago_s) // step - buckets + 1) * step, UTC)
    points = (Point(first + timedelta(seconds=step * index), *row) for index, row in enumerate(rows))
    return Throughput(step, tuple(points))


@dataclass(frozen=True, slots=True)
class Waiting:
    """The highest number of waiting jobs in each bucket, oldest first. None where no server took a sample."""

    start: datetime
    step_s: int
    values: tuple[int | None, ...]


def get_waiting(queues: Sequence[str], *, seconds: int = 3600, step: BucketSize | None = None) -> Plan[list[Waiting]]:
    """Waiting jobs of several queues in the last `seconds`, in the given order."""
    size = step or step_for(seconds)
    buckets = max(1, min(KEPT_BUCKETS[size], seconds // size))

    def read(raw: Sequence[Any]) -> Waiting:
        values = tuple(None if value is None else int_or_zero(value) for value in raw[1])
        return Waiting(datetime.fromtimestamp(raw[0] * size, UTC), size, values)

    def call(queue: str) -> Call[Waiting]:
        args = (("step", int(size)), ("buckets", buckets))
        return script_call("read_waiting", check_queue_name(queue), args, read)

    unknown = Waiting(datetime.now(UTC) - timedelta(seconds=size * buckets), size, (None,) * buckets)
    return (yield from read_each(queues, call, lambda *_: unknown))


def sample_waiting_call(queue: str) -> Call[int]:
    """Records how many jobs wait in a queue now."""
    rest = [int(value) for pair in KEPT_BUCKETS.items() for value in pair]
    return script_call("sample_waiting", queue, (), int, rest)


@dataclass(frozen=True, slots=True)
class Rate:
    """Enqueued and completed jobs per second, over the last 60 s that are counted completely."""

    enqueued: float
    completed: float


def get_rates(queues: Sequence[str]) -> Plan[list[Rate]]:
    """The current rates of several queues, in the given order."""
    buckets, step = 7, BucketSize.TEN_SECONDS
    names = [check_queue_name(name) for name in queues]
    tables = yield from read_each(names, partial(_stats_call, step=step, buckets=buckets), lambda *_: (0, []))
    rates = []
    for _, rows in tables:
        enqueued, completed = (sum(row[SERIES.index(name)] for row in rows[:-1]) for name in ("enqueued", "completed"))
        seconds = step * (buckets - 1)
        rates.append(Rate(round(enqueued / seconds, 3), round(completed / seconds, 3)))
    return rates


def get_type_statistics(queue: str, *, seconds: int = 900) -> Plan[list[TypeStatistics]]:
    """Statistics of each job type of a queue for about the last `seconds`, at most a day, sorted by type.

    Uses buckets of 10 s for up to 2 min, of 5 min for up to an hour, and of 1 h beyond that. Larger buckets lack the
    last seconds until the next sweep.
    """
    sizes = (BucketSize.TEN_SECONDS, BucketSize.FIVE_MINUTES)
    step = next((step for step in sizes if seconds <= step * _TYPE_BUCKETS), BucketSize.HOUR)
    buckets = max(1, min(2 * _TYPE_BUCKETS, -(-seconds // step)))
    check_queue_name(queue)
    newest, sums = yield from type_statistics_call(queue, step, -1, min(_TYPE_CHUNK, buckets))
    rest = [
        type_statistics_call(queue, step, newest - passed, min(_TYPE_CHUNK, buckets - passed))
        for passed in range(_TYPE_CHUNK, buckets, _TYPE_CHUNK)
    ]
    for _, further in (yield from Pipeline(rest)):
        for field, value in further.items():
            sums[field] = sums.get(field, 0) + value
    return read_type_fields(sums)


def sum_type_statistics(parts: Iterable[Sequence[TypeStatistics]]) -> list[TypeStatistics]:
    """Adds up the statistics of several queues, sorted by type."""
    sums: dict[str, TypeStatistics] = {}
    for statistics in (statistics for part in parts for statistics in part):
        before = sums.get(statistics.type)
        sums[statistics.type] = statistics if before is None else _sum(before, statistics)
    return [sums[name] for name in sorted(sums)]


def _sum(left: TypeStatistics, right: TypeStatistics) -> TypeStatistics:
    return TypeStatistics(
        type=left.type,
        completed=left.completed + right.completed,
        failed=left.failed + right.failed,
        dead=left.dead + right.dead,
        wait=tuple(a + b for a, b in zip(left.wait, right.wait, strict=True)),
        run=tuple(a + b for a, b in zip(left.run, right.run, strict=True)),
        expired=left.expired + right.expired,
        polled=left.polled + right.polled,
    )


_TYPE_BUCKETS = 12
_TYPE_CHUNK = 4
"""Buckets that one call reads. With 100 busy job types it takes Redis 10 ms."""


def quantile(classes: Sequence[int], fraction: float) -> float | None:
    """The duration in ms below which `fraction` of the counted durations lie, interpolated within its class.

    It is the estimate for one of the durations, so all percentiles of a single duration are the same.
    """
    total = sum(classes)
    if not total:
        return None
    growth: float = 2**0.25
    target, seen = max(math.ceil(fraction * total), 1), 0
    for index, size in compress(enumerate(classes), classes):
        if seen + size >= target:
            low = 0.0 if index == 0 else growth ** (index - 1)
            return low + (growth**index - low) * (target - seen - 0.5) / size
        seen += size
    return growth ** (DURATION_CLASSES - 1)


def roll_up_all(*, holder: str, missed_s: int = 30) -> Plan[bool]:
    """Adds up the latest buckets of all queues. Returns False if another process is the leader for this.

    `missed_s` is the time since the last call: buckets of that time are added up again.
    """
    term = yield from elect_leader("stats", holder=holder, ttl_ms=30_000)
    if not term:
        return False
    names = yield from list_queue_names()
    yield from read_each(names, roll_up_call, lambda *_: 0)
    yield from read_each(names, sample_waiting_call, lambda *_: 0)
    for step in BucketSize:
        buckets = min(KEPT_BUCKETS[step], missed_s // step + 3)
        tables: list[tuple[int, list[list[int]]]] = []
        size = max(1, _BUCKETS_AT_ONCE // buckets)
        for first in range(0, len(names), size):
            if first:
                yield from CATCH_UP_PAUSE
            read = partial(_stats_call, step=step, buckets=buckets)
            tables += yield from read_each(names[first : first + size], read, lambda *_: (0, []))
        yield from add_statistics_call(step, buckets, tables)
    return True


def redis_time_s() -> Plan[int]:
    """The Unix time of Redis, which numbers the buckets."""
    now_ms, _ = yield from _stats_call(SYSTEM, BucketSize.DAY, 1)
    return now_ms // 1000


def _stats_call(queue: str, step: BucketSize, buckets: int, ago_s: int = 0) -> Call[tuple[int, list[list[int]]]]:
    def read(raw: Sequence[Any]) -> tuple[int, list[list[int]]]:
        zeros = [0] * len(SERIES)
        return raw[0], [[int_or_zero(value) for value in row] if row else zeros for row in raw[1]]

    args = (("step", int(step)), ("buckets", buckets), ("ago_s", ago_s))
    return script_call("read_statistics", queue, args, read, SERIES)


def type_statistics_call(queue: str, step: BucketSize, newest: int, buckets: int) -> Call[tuple[int, dict[str, int]]]:
    """Adds up the fields by job type of `buckets` buckets that end with `newest`."""

    def read(raw: Sequence[Any]) -> tuple[int, dict[str, int]]:
        sums = Counter({field: int_or_zero(value) for field, value in read_fields(raw[1]).items()})
        for packed in raw[2]:
            # A damaged bucket must not hide the others.
            with suppress(zlib.error, msgspec.DecodeError):
                sums.update(msgspec.msgpack.decode(zlib.decompress(packed), type=dict[str, int]))
        return raw[0], sums

    args = (("step", int(step)), ("newest", newest), ("buckets", buckets))
    return script_call("read_type_statistics", queue, args, read)


def roll_up_call(queue: str) -> Call[int]:
    """Rolls up the buckets of a queue. The sweeps of workers do this too, but a queue may have no workers."""
    return script_call("roll_up", queue, (), lambda raw: int(raw))


def add_statistics_call(step: BucketSize, buckets: int, tables: Sequence[tuple[int, list[list[int]]]]) -> Call[int]:
    """Adds up the counts of several queues and stores them. `tables` has the Redis time and the last rows of each."""
    sums: dict[tuple[int, str], int] = {}
    for now_ms, rows in tables:
        first = now_ms // 1000 // step - buckets + 1
        for index, row in compress(enumerate(rows), map(any, rows)):
            for name, value in zip(SERIES, row, strict=True):
                if value:
                    sums[first + index, name] = sums.get((first + index, name), 0) + value
    return _store_call(step, sums)


def store_types_call(step: BucketSize, bucket: int, fields: Mapping[str, int]) -> Call[int]:
    """Stores the fields by job type of all queues. They are compressed, because a large hash takes much more memory."""
    return _store_call(step, {(bucket, "types"): zlib.compress(msgspec.msgpack.encode(dict(fields)))})


def _store_call(step: BucketSize, sums: Mapping[tuple[int, str], int | bytes]) -> Call[int]:
    rest: list[Arg] = [arg for (bucket, name), value in sums.items() for arg in (bucket, name, value)]
    args = (("step", int(step)), ("ttl_ms", KEPT_BUCKETS[step] * step * 1000))
    return script_call("add_statistics", SYSTEM, args, lambda raw: int(raw), rest)


def without_unfinished_runs(fields: Mapping[str, int]) -> dict[str, int]:
    """Leaves out the run times of attempts that failed, crashed, snoozed or were stopped."""
    return {field: value for field, value in fields.items() if not field.startswith(f"run:{_UNFINISHED}")}


def read_type_fields(fields: Mapping[str, int]) -> list[TypeStatistics]:
    """Turns the fields of a bucket into statistics, sorted by type."""
    by_type: dict[str, dict[str, list[int]]] = defaultdict(
        lambda: {"wait": [0] * DURATION_CLASSES, "run": [0] * DURATION_CLASSES}
    )
    names = set()
    for field, value in fields.items():
        kind, _, name = field.partition(":")
        if kind in ("wait", "run"):
            number, _, name = name.partition(":")
            classes, number = by_type[name][kind], number.removeprefix(_UNFINISHED)
            index = int(number) if number.isdecimal() else DURATION_CLASSES
            if kind == "wait" and 0 < index < _WIDE_WAIT_CLASSES:
                # Spreads the count evenly over four classes. The middle ones get the remainder first.
                for offset, rounding in enumerate((1, 3, 2, 0), -3):
                    classes[4 * index + offset] += (value + rounding) // 4
            elif index < DURATION_CLASSES:
                classes[index] += value
        names.add(name)
    return [
        TypeStatistics(
            type=name,
            completed=fields.get(f"completed:{name}", 0),
            failed=fields.get(f"failed:{name}", 0),
            dead=fields.get(f"dead:{name}", 0),
            wait=tuple(by_type[name]["wait"]),
            run=tuple(by_type[name]["run"]),
            expired=fields.get(f"expired:{name}", 0),
            polled=fields.get(f"polled:{name}", 0),
        )
        for name in sorted(names)
    ]
