"""`Schedule`: the times at which a periodic job runs."""

import time
from collections.abc import Iterator
from dataclasses import KW_ONLY, dataclass, fields
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cache
from itertools import count as count_from
from itertools import islice, takewhile
from typing import Any, Literal, get_args
from zlib import crc32
from zoneinfo import ZoneInfo, available_timezones

from cronsim import CronSim

from leaseforge.common.times import Seconds, from_unix_ms
from leaseforge.common.typed_text import DASHES, unquote
from leaseforge.model.cron import clean_cron, cron_problem, cron_warning, describe_cron
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import to_ms
from leaseforge.values.payloads import to_plain, to_plain_date

Overlap = Literal["skip", "queue", "allow", "replace"]
Missed = Literal["run_once", "skip"]

MAX_PREVIEW = 100
_DAY_MS = 86_400_000
_UNITS = (("day", _DAY_MS), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000), ("millisecond", 1))


@dataclass(frozen=True, slots=True)
class Schedule:
    """When a job runs: give `cron` or `every`.

    Raises BadInput. Warns about a step such as `*/90`, which is not an interval.
    """

    cron: str | None = None
    """A cron expression such as '0 3 * * *' or '@daily'."""
    _: KW_ONLY
    every: Seconds | None = None
    """An interval. It counts from 1970 in UTC, so it never drifts."""
    timezone: str | tzinfo = "UTC"
    """The time zone of `cron`."""
    jitter: Seconds = 0
    """Delays all runs by the same amount below this duration. The amount depends on the schedule's name."""
    overlap: Overlap = "skip"
    """While the previous job has not ended: `skip` this run, `queue` it, `allow` both, or `replace` that job."""
    missed: Missed = "run_once"
    """After a time without workers: `run_once` for the latest due time, or `skip` runs over a minute late."""

    def __post_init__(self) -> None:
        _clean(self)
        if self.warning:
            raise BadInput([FieldProblem("cron", f"{self.warning}. Use an interval (every) instead")])

    @property
    def warning(self) -> str | None:
        """Says why the cron expression does not do what it suggests, or None. New schedules refuse such a one."""
        return cron_warning(self.cron) if self.cron else None

    @property
    def description(self) -> str:
        """The times in words, such as 'At 03:00 every day'."""
        if self.every is None:
            return describe_cron(self.cron or "")
        ms = to_ms(self.every)
        unit, number = next((unit, ms // size) for unit, size in _UNITS if ms % size == 0)
        return f"Every {unit}" if number == 1 else f"Every {number:,} {unit}s"

    def next_runs(self, count: int = 5, *, after: datetime | None = None, name: str = "") -> list[datetime]:
        """Returns up to 100 due times after now, or after `after`. With the schedule's `name` they include jitter."""
        if not 1 <= count <= MAX_PREVIEW:
            raise BadInput([FieldProblem("count", f"must be a whole number from 1 to {MAX_PREVIEW}")])
        after_ms = int(time.time() * 1000) if after is None else to_unix_ms(after, "after")
        zone = _zone(self.timezone)
        return [from_unix_ms(ms).astimezone(zone) for ms in islice(due_times(self, name, after_ms), count)]


def restore_schedule(**options: Any) -> Schedule:
    """Does the same as `Schedule(...)` for a stored schedule, which may have a `warning`."""
    when = object.__new__(Schedule)
    for field in fields(Schedule):
        object.__setattr__(when, field.name, options.get(field.name, field.default))
    _clean(when)
    return when


def _clean(when: Schedule) -> None:
    for field in fields(when):
        object.__setattr__(when, field.name, to_plain(getattr(when, field.name)))
    if isinstance(when.cron, str):
        object.__setattr__(when, "cron", clean_cron(when.cron))
    object.__setattr__(when, "timezone", clean_zone(when.timezone))
    if problems := list(_problems(when)):
        raise BadInput(problems)
    # Durations are kept as seconds, so that a schedule equals its stored copy.
    object.__setattr__(when, "every", None if when.every is None else to_ms(when.every) / 1000)
    object.__setattr__(when, "jitter", to_ms(when.jitter) / 1000)


def _problems(when: Schedule) -> Iterator[FieldProblem]:
    if (when.cron is None) == (when.every is None):
        yield FieldProblem("cron", "give either a cron expression or every")
    if when.cron is not None and (problem := cron_problem(when.cron)):
        yield FieldProblem("cron", problem)
    if when.every is not None and not 1000 <= to_ms(when.every, "every") <= 366 * _DAY_MS:
        yield FieldProblem("every", "must be from 1 second to 366 days")
    if to_ms(when.jitter, "jitter") is None or not 0 <= to_ms(when.jitter) <= _DAY_MS:
        yield FieldProblem("jitter", "must be from 0 seconds to 1 day")
    try:
        _zone(when.timezone)
    except KeyError, ValueError, TypeError, OSError:
        yield FieldProblem("timezone", "must be a time zone that this system knows, such as Europe/Berlin")
    for field, choices in (("overlap", get_args(Overlap)), ("missed", get_args(Missed))):
        if getattr(when, field) not in choices:
            yield FieldProblem(field, f"must be one of {', '.join(choices)}")


def has_same_times(one: Schedule, other: Schedule) -> bool:
    """Returns whether two schedules differ in their policies at most."""
    return all(getattr(one, name) == getattr(other, name) for name in ("cron", "every", "timezone", "jitter"))


def due_times(when: Schedule, name: str, after_ms: int) -> Iterator[int]:
    """Yields the due times after `after_ms` in rising order, in Unix ms."""
    jitter_ms = crc32(name.encode(errors="replace")) % (to_ms(when.jitter) or 1)
    start_ms = after_ms - jitter_ms
    times: Iterator[int]
    if when.every is None:
        start = from_unix_ms(start_ms).astimezone(_zone(when.timezone))
        times = (round(due.timestamp() * 1000) for due in CronSim(when.cron or "", start))
    else:
        interval_ms = to_ms(when.every)
        times = count_from(start_ms // interval_ms * interval_ms, interval_ms)
    # In the hour that repeats in autumn, cronsim can return a time of the first pass.
    return (ms + jitter_ms for ms in times if ms > start_ms)


def latest_due_time(when: Schedule, name: str, due_ms: int, now_ms: int) -> int:
    """Returns the last due time from `due_ms` to `now_ms`. Searches back from now, because the gap can be years."""
    start_ms, window_ms = now_ms, 1000
    while start_ms > due_ms:
        start_ms, window_ms = max(due_ms, now_ms - window_ms), window_ms * 2
        if found := list(takewhile(lambda ms: ms <= now_ms, due_times(when, name, start_ms))):
            return found[-1]
    return due_ms


def to_unix_ms(instant: object, field: str) -> int:
    """Converts a time that a user gave. Raises BadInput, which names `field`."""
    if not isinstance(instant, datetime) or instant.tzinfo is None or not 1971 <= instant.year <= 2200:
        raise BadInput([FieldProblem(field, "must be a time with a time zone, from 1971 to 2200")])
    return (to_plain_date(instant) - from_unix_ms(0)) // timedelta(milliseconds=1)


def _zone(name: Any) -> tzinfo:
    """UTC also works on systems without a time zone database."""
    return UTC if name == "UTC" else ZoneInfo(name)


def clean_zone(zone: object) -> object:
    """Returns the name of a time zone as the database spells it. Returns other values unchanged."""
    if isinstance(zone, tzinfo) and (not isinstance(zone, timezone) or zone == UTC):
        zone = "UTC" if zone == UTC else str(zone)
    if not isinstance(zone, str):
        return zone
    name = unquote(zone).translate(DASHES).replace(" ", "_")
    return "UTC" if name.upper() == "UTC" else _zone_names().get(name.lower(), name)


@cache
def _zone_names() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}
