"""Finds jobs in all queues, one page at a time. The cost of a page is limited, however many jobs there are."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from math import isnan
from typing import Any

from leaseforge.core.queries.jobs import check_page
from leaseforge.features.search.rare_types import can_narrow, narrow_to_types
from leaseforge.features.search.scanner import Match, Position, SetScanner
from leaseforge.features.search.sets import JobSet, Selection, choose_sets
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import Job
from leaseforge.model.keys import queue_key
from leaseforge.model.query import JobQuery
from leaseforge.model.records import read_fields, read_job
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Pipeline, Plan, script_call

_SECTIONS: dict[str, int] = {JobState.RUNNING: 0, JobState.READY: 1, JobState.SCHEDULED: 2, JobState.RETRYING: 2}
"""A list shows its sections one after another. The sets of a section have comparable scores and are merged."""
_LAST_SECTION = 3
"""All other states, and indexes: newest first."""
_RARE = 100
"""If fewer jobs than one in this many have the searched types, scanning for them would rarely fill a page."""


@dataclass(frozen=True, slots=True)
class JobPage:
    """One page of jobs, without payloads.

    `next` is the cursor of the following page, or None at the end. A page checks about 5,000 jobs at most, so it can be
    short or empty before the end: it checked `searched` of `candidates` jobs. Jobs of other types than a rare searched
    one do not count. `total` is None unless the number of all matches is known without more work; see `count_jobs`.
    No queue was read before `as_of_ms` (Redis time).
    """

    items: tuple[Job, ...]
    total: int | None
    searched: int
    candidates: int
    next: str | None
    as_of_ms: int


@dataclass(frozen=True, slots=True)
class Scan:
    """The entries that match, in the order of the list. `searched` and `next` are as in a JobPage."""

    matches: Sequence[Match]
    searched: int
    next: str | None
    selection: Selection


def find_jobs(query: JobQuery, *, cursor: str | None = None, limit: int = 50) -> Plan[JobPage]:
    """Returns the page of matching jobs that starts at `cursor`. Raises BadInput and QueueNotFound.

    Jobs from an index are newest first. Otherwise running jobs come by lease expiry, then ready ones in claim order,
    scheduled and retrying ones by due time, and ended ones newest first. Jobs that change in the meantime may appear
    twice or not at all, all others exactly once.
    """
    check_page(0, limit)
    query = yield from resolve_query(query)
    scan = yield from scan_jobs(query, cursor=cursor, limit=limit)
    selection = scan.selection
    jobs = yield from read_matches(scan.matches, selection.matcher)
    is_only_page = cursor is None and scan.next is None
    total = len(jobs) if is_only_page else _known_total(query, selection)
    return JobPage(jobs, total, scan.searched, selection.size, scan.next, selection.as_of_ms)


def scan_jobs(query: JobQuery, *, cursor: str | None, limit: int) -> Plan[Scan]:
    """Like `find_jobs` for a resolved query, but does not read the jobs. So `limit` can be larger than a page."""
    source, first_section, after = (None, 0, None) if cursor is None else _parse_cursor(cursor)
    selection = yield from choose_sets(query, source=source)
    if source not in (None, selection.source):
        raise _bad_cursor()
    scan_matcher = b"" if selection.is_exact else selection.matcher

    matches: list[Match] = []
    searched, next_cursor = 0, None
    for section in range(first_section, _LAST_SECTION + 1):
        sets = [job_set for job_set in selection.sets if _section(job_set) == section]
        if not sets:
            continue
        if len(matches) == limit or searched >= limits.MAX_SEARCHED:
            next_cursor = f"{selection.source}:{section}"
            break
        wanted, budget = limit - len(matches), limits.MAX_SEARCHED - searched
        start = after if section == first_section else None
        scan = partial(_scan, matcher=scan_matcher, after=start, limit=wanted, budget=budget)
        is_rare = can_narrow(sets, budget) and _is_rare(sets)
        found, stop, checked = yield from scan((yield from narrow_to_types(sets, query.types)) if is_rare else sets)
        if stop is not None and len(found) < wanted and not is_rare and can_narrow(sets, budget):
            # The jobs of these types are not spread evenly.
            found, stop, checked = yield from scan((yield from narrow_to_types(sets, query.types)))
        matches += found
        searched += checked
        if stop is not None:
            next_cursor = _format_cursor(selection, section, stop)
            break
    return Scan(matches, searched, next_cursor, selection)


def cursor_after(selection: Selection, match: Match) -> str:
    """The cursor that continues a scan after one of its matches."""
    return _format_cursor(selection, _section(match.job_set), match.position)


def _format_cursor(selection: Selection, section: int, position: Position) -> str:
    return f"{selection.source}:{section}:{position.score!r}:{position.member.hex()}"


def _section(job_set: JobSet) -> int:
    return _SECTIONS.get(job_set.name, _LAST_SECTION)


def _is_rare(sets: Sequence[JobSet]) -> bool:
    return _RARE * sum(job_set.of_types or 0 for job_set in sets) < sum(job_set.size for job_set in sets)


def _known_total(query: JobQuery, selection: Selection) -> int | None:
    if selection.is_exact:
        return selection.size
    counts = [job_set.of_types for job_set in selection.sets]
    is_by_type = query.types and len(selection.conditions) == 1
    return sum(filter(None, counts)) if is_by_type and None not in counts else None


def _scan(
    sets: Sequence[JobSet], *, matcher: bytes, after: tuple[float, bytes] | None, limit: int, budget: int
) -> Plan[tuple[list[Match], Position | None, int]]:
    """Returns the result of `_merge`, and the number of entries that it checked."""
    scanners = [SetScanner(job_set, matcher, after) for job_set in sets]
    found, stop = yield from _merge(scanners, limit, budget)
    return found, stop, sum(scanner.searched for scanner in scanners)


def _merge(scanners: Sequence[SetScanner], limit: int, budget: int) -> Plan[tuple[list[Match], Position | None]]:
    """Returns the first `limit` matches of all sets, and the position to continue after, or None at the end."""
    size = sum(scanner.job_set.size for scanner in scanners)
    counts = {scanner: min(2 + limit * scanner.job_set.size // size, limits.CHUNK) for scanner in scanners}
    while True:
        replies = yield from Pipeline([scanner.next_call(count) for scanner, count in counts.items()])
        for scanner, reply in zip(counts, replies, strict=True):
            scanner.advance(reply)

        # A job with two of the tags has the same position in both sets.
        unique = {(match.position, match.job_set.queue): match for scanner in scanners for match in scanner.matches}
        unfinished = [scanner for scanner in scanners if scanner.has_more]
        # All sets were read up to here, so no later round can find an earlier match.
        reached = min((scanner.position for scanner in unfinished), default=None)
        matches = [unique[key] for key in sorted(unique) if reached is None or key[0] <= reached]
        if len(matches) > limit:
            return matches[:limit], matches[limit - 1].position
        left = budget - sum(scanner.searched for scanner in scanners)
        if reached is None or left <= 0:
            return matches, reached

        # Sets that are far ahead wait: the next page would have to read their entries again.
        horizon = sorted(scanner.position for scanner in unfinished)[:8][-1]
        behind = [scanner for scanner in unfinished if scanner.round_start <= horizon]
        counts = {scanner: min(3 * scanner.searched, limits.CHUNK, 1 + left // len(behind)) for scanner in behind}


def read_matches(matches: Sequence[Match], matcher: bytes) -> Plan[tuple[Job, ...]]:
    """Reads the jobs of a scan that still match, without payloads."""
    members: dict[JobSet, list[bytes]] = {}
    for match in matches:
        members.setdefault(match.job_set, []).append(match.member)
    replies = yield from Pipeline([matches_call(job_set, listed, matcher) for job_set, listed in members.items()])
    by_set = dict(zip(members, replies, strict=True))
    jobs = [job for match in matches if (job := by_set[match.job_set].get(match.member))]
    # A job that changed its state during the search can be in two sets.
    return tuple({(job.queue, job.id): job for job in jobs}.values())


def matches_call(job_set: JobSet, members: Sequence[bytes], matcher: bytes) -> Call[dict[bytes, Job]]:
    """Reads the jobs that still match, by their member in the set."""

    def read(raw: Sequence[Any]) -> dict[bytes, Job]:
        return {
            member: read_job(job_set.queue, job_id.decode("utf-8", "replace"), read_fields(record), score=score)
            for member, job_id, record, score in raw
        }

    return script_call(
        "read_matches",
        job_set.queue,
        (("matcher", matcher),),
        read,
        members,
        set=queue_key(job_set.queue, job_set.name),
    )


def _parse_cursor(cursor: str) -> tuple[int, int, tuple[float, bytes] | None]:
    """Returns the source, the section, and score and member of the last position."""
    parts = cursor.split(":")
    try:
        source, section = int(parts[0]), int(parts[1])
        after = (float(parts[2]), bytes.fromhex(parts[3])) if len(parts) > 2 else None
    except ValueError, IndexError:
        raise _bad_cursor() from None
    if len(parts) > 4 or source < 0 or not 0 <= section <= _LAST_SECTION or (after and isnan(after[0])):
        raise _bad_cursor()
    return source, section, after


def _bad_cursor() -> BadInput:
    return BadInput([FieldProblem("cursor", "does not belong to this search: start again without a cursor")])
