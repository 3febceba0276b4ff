"""Finds a job by the start of its id, as lists and dialogs show it. It has no index, so only some jobs are checked."""

import re

from leaseforge.features.search.find import scan_jobs
from leaseforge.model import limits
from leaseforge.model.query import WORD, JobQuery
from leaseforge_control.reads.reader import Reader

MAX_CHECKED = 20_000
_SHOWN_LENGTH = 8
SHORT_ID = re.compile(r"([0-9a-f]{6}[0-9a-f-]{0,29})(?:…|\.\.\.)?")


async def expand_short_id(reader: Reader, query: JobQuery) -> JobQuery | None:
    """Returns the query with whole ids in place of a word that starts them, or None if it has no such word."""
    for term in query.terms:
        if term.name == WORD and term.sign != "-" and (short := SHORT_ID.fullmatch(term.value.lower())):
            if short[1].isdigit() and len(short[1]) < _SHOWN_LENGTH:  # more likely the number of an order
                continue
            rest = JobQuery(tuple(each for each in query.terms if each != term))
            ids = await _find_ids(reader, rest, short[1])
            return rest.narrow(id=ids[: limits.MAX_PAGE]) if ids else None
    return None


async def _find_ids(reader: Reader, query: JobQuery, prefix: str) -> list[str]:
    cursor, checked = None, 0
    while True:
        scan = await reader.store.run(scan_jobs(query, cursor=cursor, limit=limits.MAX_SEARCHED))
        ids = [match.job_id for match in scan.matches if match.job_id.startswith(prefix)]
        cursor, checked = scan.next, checked + scan.searched
        if ids or cursor is None or checked >= MAX_CHECKED:
            return ids
