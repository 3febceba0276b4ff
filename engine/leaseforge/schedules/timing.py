"""`Schedule`: the times at which a periodic job runs."""

import time
from collections.abc import Iterator
from dataclasses import KW_ONLY, dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import count as count_from
from itertools import islice, takewhile
from typing import Literal, get_args
from zlib import crc32
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from leaseforge.errors import BadInput, FieldProblem
from leaseforge.jobs import Seconds, to_ms

Overlap = Literal["skip", "queue", "allow", "replace"]
Missed = Literal["run_once", "skip"]

MAX_PREVIEW = 100
_MAX_CRON_LENGTH = 256
_DAY_MS = 86_400_000
_UNITS = (("day", _DAY_MS), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000), ("millisecond", 1))


@dataclass(frozen=True, slots=True)
class Schedule:
    """When a job runs: a cron expression of five fields in `timezone`, or the interval `every`.

    Intervals count from 1970 in UTC, so they never drift. `jitter` delays all runs by the same amount below this
    duration. The amount depends on the schedule's name.

    `overlap` applies while the previous job has not ended: `skip` this run, `queue` it behind that job, `allow` both,
    or cancel and `replace` that job. `missed` applies after a time without workers: `run_once` for the latest due time,
    or `skip` runs that are more than a minute late.

    Raises BadInput.
    """

    cron: str | None = None
    _: KW_ONLY
    every: Seconds | None = None
    timezone: str = "UTC"
    jitter: Seconds = 0
    overlap: Overlap = "skip"
    missed: Missed = "run_once"

    def __post_init__(self) -> None:
        if problems := list(self._problems()):
            raise BadInput(problems)
        # Durations are kept as seconds, so that a schedule equals its stored copy.
        object.__setattr__(self, "every", None if self.every is None else to_ms(self.every) / 1000)
        object.__setattr__(self, "jitter", to_ms(self.jitter) / 1000)

    @property
    def description(self) -> str:
        """The times in words, such as 'At 03:00 every day'."""
        if self.every is None:
            return CronSim(self.cron or "", datetime.now(UTC)).explain()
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

    def _problems(self) -> Iterator[FieldProblem]:
        if (self.cron is None) == (self.every is None):
            yield FieldProblem("cron", "give either a cron expression or every")
        if self.cron is not None and (problem := _cron_problem(self.cron)):
            yield FieldProblem("cron", problem)
        if self.every is not None and not 1000 <= to_ms(self.every, "every") <= 366 * _DAY_MS:
            yield FieldProblem("every", "must be from 1 second to 366 days")
        if to_ms(self.jitter, "jitter") is None or not 0 <= to_ms(self.jitter) <= _DAY_MS:
            yield FieldProblem("jitter", "must be from 0 seconds to 1 day")
        try:
            _zone(self.timezone)
        except (KeyError, ValueError, TypeError, OSError):
            yield FieldProblem("timezone", "must be a time zone that this system knows, such as Europe/Berlin")
        for field, choices in (("overlap", get_args(Overlap)), ("missed", get_args(Missed))):
            if getattr(self, field) not in choices:
                yield FieldProblem(field, f"must be one of {', '.join(choices)}")


def due_times(when: Schedule, name: str, after_ms: int) -> Iterator[int]:
    """Yields the due times after `after_ms` in rising order, in Unix ms."""
    jitter_ms = crc32(name.encode(errors="replace")) % (to_ms(when.jitter) or 1)
    start_ms = after_ms - jitter_ms
    times: Iterator[int]
    if when.every is None:
        start = from_unix_ms(start_ms).astimezone(_zone(when.timezone))
        times = (round(due.timestamp() * 1000) for due in CronSim(when.cron or "", start))
    else:
        step = to_ms(when.every)
        times = count_from(start_ms // step * step, step)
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
    return (instant - from_unix_ms(0)) // timedelta(milliseconds=1)


def from_unix_ms(ms: int) -> datetime:
    """Returns a Unix time in ms as a time in UTC."""
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=ms)


def _zone(name: str) -> tzinfo:
    """UTC also works on systems without a time zone database."""
    return UTC if name == "UTC" else ZoneInfo(name)


def _cron_problem(cron: object) -> str | None:
    if not isinstance(cron, str) or len(cron.split()) != 5:
        return "must have five fields (minute, hour, day, month, weekday), such as '0 3 * * *'"
    if len(cron) > _MAX_CRON_LENGTH or not cron.isascii():
        return f"must be at most {_MAX_CRON_LENGTH} ASCII characters"
    try:
        return None if next(CronSim(cron, datetime.now(UTC)), None) else "matches no date"
    except CronSimError as error:
        return f"is not valid: {str(error).lower()}"
