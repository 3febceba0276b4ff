"""`crontab`, and how the entries of `beat_schedule` become schedules."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta, tzinfo
from typing import TYPE_CHECKING

from leaseforge import Schedule
from leaseforge.celery.unsupported import refusal, refuse_names

_Field = int | str | Iterable[int]
_WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_NUMBERS = {name: number for names, first in ((_WEEKDAYS, 0), (_MONTHS, 1)) for number, name in enumerate(names, first)}
_PART = re.compile(r"(?P<first>\w+)|(?:\*|(?P<start>\w+)-(?P<end>\w+))(?:/(?P<step>\d+))?")
_RANGES = (range(60), range(24), range(1, 32), range(1, 13), range(7))


class crontab:
    """Times at which all five fields match. Raises ValueError."""

    def __init__(
        self,
        minute: _Field = "*",
        hour: _Field = "*",
        day_of_week: _Field = "*",
        day_of_month: _Field = "*",
        month_of_year: _Field = "*",
    ) -> None:
        self._fields = list(
            map(_expand, (minute, hour, day_of_month, month_of_year, day_of_week), _RANGES, strict=True)
        )
        self.minute, self.hour, self.day_of_month, self.month_of_year, self.day_of_week = self._fields

    @classmethod
    def from_string(cls, text: str) -> crontab:
        """Reads five fields in the order of cron."""
        minute, hour, day_of_month, month_of_year, day_of_week = text.split()
        return cls(minute, hour, day_of_week, day_of_month, month_of_year)

    def to_cron(self) -> str:
        """Returns the same times as a cron expression. Raises NotSupported if there is none."""
        minute, hour, day, month, weekday = map(_format, self._fields, _RANGES, strict=True)
        # Cron needs only one of day and weekday to match, unless one of them starts with a star.
        if not day.startswith("*") and not weekday.startswith("*"):
            week = min(self.day_of_month) // 7
            if self.day_of_month == set(range(7 * week + 1, min(7 * week + 8, 32))):
                day, weekday = "*", ",".join(f"{number}#{week + 1}" for number in sorted(self.day_of_week))
            elif 1 in self.day_of_month:
                day = f"*/31,{day}"
            elif 0 in self.day_of_week:
                weekday = f"*/7,{weekday}"
            else:
                raise refusal(f"day_of_month={day!r} with day_of_week={weekday!r}", "check the weekday in the task")
        return f"{minute} {hour} {day} {month} {weekday}"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, crontab) and self._fields == other._fields

    def __repr__(self) -> str:
        return f"<crontab: {' '.join(map(_format, self._fields, _RANGES, strict=True))}>"


@dataclass
class schedule:
    """An interval."""

    run_every: float | timedelta


def to_schedule(when: object, timezone: str | tzinfo) -> Schedule:
    """Translates the `schedule` of an entry. As in Celery, a run does not wait for the one before."""
    if isinstance(when, Schedule):
        return when
    if isinstance(when, crontab):
        return Schedule(when.to_cron(), timezone=timezone, overlap="allow")
    every = when.run_every if type(when) is schedule else when
    if not isinstance(every, int | float | timedelta):
        raise refusal(f"the schedule {when!r}", "use crontab of leaseforge.celery.schedules, or an interval")
    return Schedule(every=every, overlap="allow")


def _expand(field: _Field, allowed: range) -> set[int]:
    if isinstance(field, str):
        numbers = {number for part in field.split(",") for number in _expand_part(part.strip(), allowed)}
    else:
        numbers = {field} if isinstance(field, int) else set(field)
    if not numbers or not numbers.issubset(allowed):
        raise ValueError(f"crontab: {field!r} must have values from {allowed[0]} to {allowed[-1]}")
    return numbers


def _expand_part(part: str, allowed: range) -> list[int]:
    """A range may wrap around, as in `fri-mon`."""
    if (match := _PART.fullmatch(part)) is None:
        raise ValueError(f"crontab: cannot read {part!r}")
    if match["first"]:
        return [_to_number(match["first"])]
    start, end = (_to_number(match["start"]), _to_number(match["end"])) if match["start"] else (allowed[0], allowed[-1])
    numbers = range(start, end + 1) if start <= end else [*range(start, allowed.stop), *range(allowed.start, end + 1)]
    return list(numbers)[:: int(match["step"] or 1)]


def _to_number(text: str) -> int:
    return _NUMBERS[name] if (name := text[:3].lower()) in _NUMBERS else int(text)


def _format(numbers: set[int], allowed: range) -> str:
    listed = sorted(numbers)
    if len(listed) > 2 and listed == list(range(listed[0], listed[-1] + 1, step := listed[1] - listed[0])):
        span = "*" if listed == list(allowed[::step]) else f"{listed[0]}-{listed[-1]}"
        return span if step == 1 else f"{span}/{step}"
    return ",".join(map(str, listed))


if not TYPE_CHECKING:
    __getattr__ = refuse_names(__name__)
