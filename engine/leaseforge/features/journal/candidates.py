"""Finds the ended jobs in Postgres that may meet one condition of a query."""

from collections.abc import AsyncIterator, Sequence
from datetime import datetime

from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.tables import FIRST_ID, HAS_SEARCH_VALUES, read_record_fields
from leaseforge.model.names import is_job_id
from leaseforge.model.query import WORD, Condition, word_tags

_IDS_AT_ONCE = 50_000
_RECORDS_AT_ONCE = 100
_SEARCH_S = 1800.0
"""A condition without an index reads the whole table."""

_BY_INDEX = (
    "id = ANY($6::uuid[]) OR (tags && $7::text[] AND tags <> '{}')"
    f" OR (leaseforge.search_values(record) && $7 AND {HAS_SEARCH_VALUES})"
)
_BY_SCAN = "EXISTS (SELECT FROM unnest($6::bytea[]) AS value WHERE position(value IN record) > 0)"
# OFFSET 0 keeps the planner from walking the whole primary key to save the sort.
_FIND = """
SELECT queue, id FROM (
    SELECT queue, id FROM leaseforge.jobs
    WHERE queue = ANY($1::text[]) AND state = ANY($2::text[]) AND finished_at <= $3 AND ({condition}) OFFSET 0
) AS found WHERE (queue, id) > ($4::text, $5::uuid) ORDER BY queue, id LIMIT {limit}
"""
_READ = "SELECT id, record FROM leaseforge.jobs WHERE queue = $1 AND id = ANY($2::uuid[]) AND state <> 'removed'"


async def find_candidates(
    connection: Connection,
    condition: Condition,
    *,
    declared: Sequence[str],
    queues: Sequence[str],
    states: Sequence[str],
    ended_by: datetime,
) -> AsyncIterator[tuple[str, dict[str, dict[str, bytes]]]]:
    """Yields a queue, and the fields of up to 100 of its jobs by id. Some may not meet the condition.

    A word matches the values of the `declared` search fields.
    """
    test, values = _translate(condition, declared)
    query, after = _FIND.format(condition=test, limit=_IDS_AT_ONCE), ("", FIRST_ID)
    while True:
        rows = await connection.fetch(query, queues, states, ended_by, *after, *values, timeout=_SEARCH_S)
        ids_by_queue: dict[str, list[str]] = {}
        for row in rows:
            ids_by_queue.setdefault(row["queue"], []).append(row["id"])
        for queue, ids in ids_by_queue.items():
            for first in range(0, len(ids), _RECORDS_AT_ONCE):
                records = await connection.fetch(_READ, queue, ids[first : first + _RECORDS_AT_ONCE])
                yield queue, {str(row["id"]): read_record_fields(row) for row in records}
        if len(rows) < _IDS_AT_ONCE:
            return
        after = rows[-1]["queue"], rows[-1]["id"]


def _translate(condition: Condition, declared: Sequence[str]) -> tuple[str, list[Sequence[object]]]:
    if condition.name not in ("id", "tag", WORD):
        return _BY_SCAN, [[value.encode() for value in condition.values]]
    tags = word_tags(condition.values[0], declared) if condition.name == WORD else condition.values
    # Postgres refuses text with NUL characters, and no tag has one.
    return _BY_INDEX, [list(filter(is_job_id, condition.values)), [tag for tag in tags if "\0" not in tag]]
