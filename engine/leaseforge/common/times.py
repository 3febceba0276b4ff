"""Durations and times, as programs pass them and as people type them in settings, commands, forms and searches."""

import re
from datetime import UTC, datetime, timedelta, tzinfo

from leaseforge.common.errors import BadInput, FieldProblem
from leaseforge.common.typed_text import DASHES, trim

Seconds = float | timedelta
"""A duration: a number of seconds or a timedelta."""

_MAX_LENGTH = 100
_UNITS_MS = {"d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1000, "ms": 1}
_SPELLINGS_MS = {
    spelling: size
    for spellings, size in (
        ("w week weeks", 7 * _UNITS_MS["d"]),
        ("d day days", _UNITS_MS["d"]),
        ("h hr hrs hour hours", _UNITS_MS["h"]),
        ("m min mins minute minutes", _UNITS_MS["min"]),
        ("s sec secs second seconds", _UNITS_MS["s"]),
        ("ms millisecond milliseconds", _UNITS_MS["ms"]),
    )
    for spelling in spellings.split()
}
# A comma only groups thousands: `1,5` is refused.
_PART = re.compile(r"((?:[1-9]\d{0,2}(?:,\d{3})+(?:\.\d+)?|[\d_.]+)(?:e[-+]?\d+)?)\s*([a-z]*)\s*")
_ZONE_NAME = re.compile(r"(.*\d) ?(Z|[A-Z]{3,5})")
_CLOCK = r"\d\d(?::?\d\d(?::?\d\d(?:[.,]\d+)?)?)?"
_ISO_TIME = re.compile(
    r"\d{4}-?(?:\d\d-?\d\d|W\d\d(?:-?\d)?)"
    rf"(?:[ T_/,](?!\d\d-\d\d$){_CLOCK}(?: ?(?:Z|[-+]{_CLOCK}))?)?",  # `18-15` is not 18:00 with an offset
    re.ASCII | re.IGNORECASE,
)
_TWO_CLOCKS = re.compile(rf".+(?P<separator>[ Tt_/,])(?P<start>{_CLOCK})(?P<gap> ?)-(?P<end>{_CLOCK})")


def parse_duration(text: str, *, field: str = "duration", low: float = 0, high: float = 1e12) -> float:
    """Returns the seconds of `90`, `15m`, `15 min`, `1H` or `1 h 30 min`. A number without a unit is seconds.

    Raises BadInput for `field` if the text is not a duration from `low` to `high` seconds.
    """
    seconds = _sum_parts(trim(text).lower().removeprefix("+"))
    if seconds is None or not low <= seconds <= high:
        example = format_duration(next((each for each in (900, 30, 30 * 86_400) if low <= each <= high), high))
        bounds = f" from {format_duration(low)} to {format_duration(high)}" if high < 1e12 or low else ""
        raise BadInput([FieldProblem(field, f"must be a duration{bounds}, such as {example}")])
    return seconds


def format_duration(seconds: float) -> str:
    """Writes a duration to the millisecond, in the largest unit that is exact: `90 s`, `15 min`."""
    ms = round(seconds * 1000)
    return next(f"{ms // size} {unit}" for unit, size in _UNITS_MS.items() if ms % size == 0) if ms else "0 s"


def from_unix_ms(ms: int) -> datetime:
    """Returns a Unix time in ms as a time in UTC."""
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=ms)


def parse_local_time(text: str, zone: tzinfo | None, *, field: str = "time") -> datetime:
    """Returns `2030-01-31`, `2030-01-31 6:00` or `2030-01-31T06:00+01:00` in UTC. Raises BadInput for `field`.

    A time without an offset is in `zone`, or in the zone of this machine if that is None. Where clocks change, it has
    the offset from before the change. The zone's abbreviation, as in `02:30 CET`, selects the other one.
    """
    try:
        return _read_time(" ".join(trim(text).translate(DASHES).upper().split()), zone).astimezone(UTC)
    except ValueError, OverflowError, OSError:
        raise BadInput([FieldProblem(field, "must be a date and time, such as 2030-01-31 06:00")]) from None


def parse_iso_time(text: str) -> datetime:
    """Like `datetime.fromisoformat`, but refuses what that misreads, such as `18.30` and `18:30-19:30`.

    Raises ValueError.
    """
    if not _ISO_TIME.fullmatch(text) or _is_time_range(text):
        raise ValueError(text)
    return datetime.fromisoformat(text)


def _is_time_range(text: str) -> bool:
    """People type `09:00-10:00` for a range. Programs write an offset after a `T` or after seconds."""
    if not (clocks := _TWO_CLOCKS.fullmatch(text)):
        return False
    start, end = clocks["start"].replace(":", ""), clocks["end"].replace(":", "")
    if len(start) > max(len(end), len("0900")):
        return False
    is_west_of_all_zones = end[:4] > "1200"
    return is_west_of_all_zones or (clocks["separator"] == " " and not clocks["gap"] and start < end)


def _sum_parts(text: str) -> float | None:
    if not 0 < len(text) <= _MAX_LENGTH:
        return None
    total_ms, position, previous_size = 0.0, 0, float("inf")
    while position < len(text):
        part = _PART.match(text, position)
        # Only a single number may lack its unit: `1h30` does not mean 30 seconds.
        size = _SPELLINGS_MS.get(part[2] or ("s" if part[0] == text else "")) if part else None
        if part is None or size is None or size >= previous_size:
            return None
        try:
            total_ms += float(part[1].replace(",", "")) * size
        except ValueError:
            return None
        position, previous_size = part.end(), size
    return round(total_ms / 1000, 9)


def _read_time(text: str, zone: tzinfo | None) -> datetime:
    if len(text) > _MAX_LENGTH:
        raise ValueError(text)
    text = re.sub(r"(?<=-\d\d[ T])(?=\d:)", "0", text)
    named = _ZONE_NAME.fullmatch(text)
    time, name = (parse_iso_time(named[1]), named[2]) if named else (parse_iso_time(text), "")
    if time.tzinfo is not None and not name:
        return time
    if time.tzinfo is None:
        if name in ("Z", "UTC", "GMT"):
            return time.replace(tzinfo=UTC)
        for fold in (0, 1):
            local = time.replace(tzinfo=zone, fold=fold) if zone else time.replace(fold=fold).astimezone()
            if name in ("", local.tzname()):
                return local
    raise ValueError(text)
