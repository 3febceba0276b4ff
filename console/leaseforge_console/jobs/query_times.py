"""Times in searches. People type and read them in the console's zone; a query without an offset is UTC."""

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, time, tzinfo
from functools import partial

from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.errors import BadInput
from leaseforge.model.query import JobQuery, Term, parse_query
from leaseforge.model.ranges import TIME_NAMES, UNBOUNDED, add_offsets, parse_range
from leaseforge.store.call import Plan
from leaseforge_console.formatting.filters import TIME_ZONE, clock, day, from_ms, local

PERIODS = {"15m": "last 15 min", "1h": "last hour", "24h": "last 24 hours", "7d": "last 7 days"}
_DAY_END = time(23, 59, 59, 999_000)


def parse_typed_query(text: str) -> JobQuery:
    """Reads a search that the user has just typed, and writes the offset of their zone into it. Raises BadInput."""
    return parse_query(text, convert=partial(_with_offsets, zone=TIME_ZONE.get()))


def resolve_typed_query(text: str) -> Plan[JobQuery]:
    """Like `parse_typed_query`, and corrects the spelling of names. Such a name takes a date, but no time of day."""
    query = yield from resolve_query(parse_typed_query(text))
    return JobQuery(tuple(_with_offsets(term, TIME_ZONE.get()) for term in query.terms))


def field_text(linked: str) -> str:
    """Returns the search of a link for a search field. Its times get a `Z`, so that submitting it keeps them."""
    with suppress(BadInput):
        query = parse_query(linked)
        if (terms := tuple(_with_offsets(term, UTC) for term in query.terms)) != query.terms:
            return str(JobQuery(terms))
    return linked


def _with_offsets(term: Term, zone: tzinfo) -> Term:
    return replace(term, value=add_offsets(term.value, datetime.now(zone))) if term.name in TIME_NAMES else term


def describe_time(term: Term, now: datetime) -> str:
    """Returns the value of `created:` or `finished:` for a chip: `1 Mar, 08:43 to 09:03 CET`."""
    if _with_offsets(term, UTC) != term:
        return term.value if term.value.upper().endswith("UTC") else f"{term.value} UTC"
    low, high = parse_range(term.name, term.value, now_ms=0)
    is_relative = (low, high) != parse_range(term.name, term.value, now_ms=1)
    if not is_relative:
        with suppress(OverflowError, ValueError):  # the ends of the calendar
            return _describe_range(low, high, now)
    return PERIODS.get(term.value, term.value)


def _describe_range(low: int, high: int, now: datetime) -> str:
    if high == UNBOUNDED:
        start = local(from_ms(low))
        return f"from {day(start, now)}, {_clock(start)} {start:%Z}"
    if low == -UNBOUNDED:
        end = local(from_ms(high + 1))
        return f"before {day(end, now)}, {_clock(end)} {end:%Z}"
    start, end = local(from_ms(low)), local(from_ms(high))
    if (start.time(), end.time()) == (time.min, _DAY_END):
        first, last = day(start, now), day(end, now)
    else:
        first, last = (f"{day(each, now)}, {_clock(each)}" for each in (start, end))
    if start.tzname() != end.tzname():
        first += f" {start:%Z}"
    elif first == last:
        return f"{first} {end:%Z}"
    return f"{first} to {last.removeprefix(f'{day(start, now)}, ')} {end:%Z}"


def _clock(moment: datetime) -> str:
    return clock(moment, "seconds" if moment.second else "minutes")
