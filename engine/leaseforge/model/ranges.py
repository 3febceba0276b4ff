"""Reads the values of `priority:`, `created:` and `finished:` as ranges of whole numbers. Times are Unix ms."""

import re
from datetime import UTC, date, datetime, timedelta, tzinfo

from leaseforge.common.times import parse_duration, parse_iso_time, parse_local_time
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem

TIME_NAMES = frozenset({"created", "finished"})
RANGE_NAMES = TIME_NAMES | {"priority"}
UNBOUNDED = 2**53
"""The open end of a range. Lua's numbers are exact up to here."""

_DAY_MS = 86_400_000
_DAY = timedelta(days=1)
_MILLISECOND = timedelta(milliseconds=1)
_TIME_OF_DAY = re.compile(r"\d\d?:\d\d(:\d\d)?")


def parse_range(name: str, text: str, *, now_ms: int) -> tuple[int, int]:
    """Returns the lowest and the highest value that match. Raises ValueError with examples of valid values."""

    def read(value: str) -> tuple[int, int]:
        return _read_priority(value) if name == "priority" else _read_time(value, now_ms)

    if name != "priority" and _read_age_ms(text) is not None:
        return read("-" + text.removeprefix("-"))[0], UNBOUNDED
    if operator := re.match("[<>]=?", text):
        first, last = read(text[operator.end() :])
        return {
            ">": (last + 1, UNBOUNDED),
            ">=": (first, UNBOUNDED),
            "<": (-UNBOUNDED, first - 1),
            "<=": (-UNBOUNDED, last),
        }[operator[0]]
    start, dots, end = text.partition("..")
    low, high = read(start)[0], read(end if dots else start)[1]
    # Between a date and a duration, the order depends on the current time.
    if low > high and (_read_age_ms(start) is None) == (_read_age_ms(end) is None):
        raise ValueError(f"must start with the lower value: write {end}..{start}")
    return low, high


def format_time(name: str, time: datetime | int) -> str:
    """Writes a time, or Unix ms, as a query has it. Raises BadInput for the field `name`."""
    try:
        since_1970 = time * _MILLISECOND if isinstance(time, int) else time - limits.EARLIEST
        text = (limits.EARLIEST + since_1970).isoformat(timespec="milliseconds")
    except OverflowError, TypeError:
        raise BadInput([FieldProblem(name, "must be a time with a time zone, before the year 10000")]) from None
    return text.removesuffix("+00:00").removesuffix(".000") + "Z"


def add_offsets(text: str, now: datetime) -> str:
    """Rewrites a value that was typed in the zone of `now`, so that it means the same for everyone.

    Each time gets the offset of its date, and a date becomes a range. A time of day is today, or on the day on which
    its range starts. `23:00..01:00` ends today. Durations, times with an offset and invalid text stay as they are.
    """
    zone = now.tzinfo or UTC
    try:
        if operator := re.match("[<>]=?", text):
            first, last, _ = _local_bounds(text[operator.end() :], zone, now.date())
            return operator[0] + (first if operator[0] in (">=", "<") else last)
        start, dots, end = text.partition("..")
        first, last, day = _local_bounds(start, zone, now.date())
        if dots:
            last = _local_bounds(end, zone, day)[1]
            if _TIME_OF_DAY.fullmatch(end) and _passes_midnight(first, last):
                if _TIME_OF_DAY.fullmatch(start):
                    first = _local_bounds(start, zone, day - _DAY)[0]
                else:
                    last = _local_bounds(end, zone, day + _DAY)[1]
    except BadInput, OverflowError:
        return text
    return f"{first}..{last}" if dots or first != last else first


def _passes_midnight(first: str, last: str) -> bool:
    """True if the end is 12 hours or more before the start. With less, the user has probably swapped them."""
    start, end = _read_exact_time(first), _read_exact_time(last)
    return start is not None and end is not None and start - end >= _DAY / 2


def _local_bounds(text: str, zone: tzinfo, day: date) -> tuple[str, str, date]:
    """Returns the first and the last time that the text covers, and its date."""
    if _read_age_ms(text) is not None or _read_exact_time(text):
        return text, text, day
    if _TIME_OF_DAY.fullmatch(text):
        text = f"{day} {text}"
    first = last = parse_local_time(text, zone)
    day = first.astimezone(zone).date()
    if _is_date(text):
        last = parse_local_time(str(day + _DAY), zone) - _MILLISECOND
    return _format_local(first.astimezone(zone)), _format_local(last.astimezone(zone)), day


def _format_local(time: datetime) -> str:
    precision = "milliseconds" if time.microsecond else "seconds" if time.second else "minutes"
    return re.sub(r"\+00:00$", "Z", time.isoformat(timespec=precision))


def _is_date(text: str) -> bool:
    return len(text.strip()) <= len("2026-03-01")


def _read_priority(text: str) -> tuple[int, int]:
    if not re.fullmatch(r"-?[0-9]{1,15}", text):
        raise ValueError("must be a whole number or a range, such as 5, >=5 or 1..9")
    return int(text), int(text)


def _read_time(text: str, now_ms: int) -> tuple[int, int]:
    """Returns the first and the last millisecond of a time. A date covers its whole day."""
    if text.startswith("-") and (age_ms := _read_age_ms(text)) is not None:
        return now_ms - age_ms, now_ms - age_ms
    try:
        time = _read_exact_time(text) or parse_local_time(text, UTC)
    except BadInput:
        examples = "2h (the last 2 hours), <-7d (over 7 days ago), 2026-03-01 or >=2026-03-01T12:00Z"
        raise ValueError(f"must be a time, such as {examples}") from None
    ms = (time - limits.EARLIEST) // _MILLISECOND
    return ms, ms + _DAY_MS - 1 if _is_date(text) else ms


def _read_exact_time(text: str) -> datetime | None:
    """Keeps the offset of an ISO time. At the ends of the calendar, the same time has no date in UTC."""
    try:
        time = parse_iso_time(text)
    except ValueError:
        return None
    return time if time.tzinfo else None


def _read_age_ms(text: str) -> int | None:
    """Reads `2h` or `-2h`. The unit is required, because a number could be a year or a date."""
    try:
        return round(parse_duration(text.removeprefix("-")) * 1000) if text.rstrip()[-1:].isalpha() else None
    except BadInput:
        return None
