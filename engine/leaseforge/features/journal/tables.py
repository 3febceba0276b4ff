"""Reads and writes the journal's tables in Postgres."""

from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from itertools import islice
from typing import NamedTuple

import msgspec

from leaseforge.features.journal.changes import JobRecord
from leaseforge.features.journal.postgres import Connection, Row
from leaseforge.model.names import is_job_id
from leaseforge.model.records import datetime_or_none, int_or_zero, read_tags
from leaseforge.model.states import ENDED, JobState

REMOVED = "removed"
"""State of a deleted job. Its row has no content, and keeps the job from being restored."""
FIRST_ID = "00000000-0000-0000-0000-000000000000"
PAGE = 1000
"""Jobs read at once."""
HAS_SEARCH_VALUES = r"finished_at IS NOT NULL AND position('\xa6736561726368'::bytea IN record) > 0"
"""The rows of the index on `search_values`. The bytes are the name "search" in msgpack. A query must repeat this."""
_PAGE_WITH_CONTENT = 10

# One statement for all jobs is faster than one for each. Postgres has no arrays of arrays of different lengths, so the
# tags of a job are one text. A job can be enqueued again under its old id, so `created_at` decides before `rev`.
# Postgres writes a large value again unless it gets the stored one, even if they are equal.
_WRITE_JOBS = r"""
INSERT INTO leaseforge.jobs AS stored
    (queue, id, type, state, rev, priority, created_at, due_at, finished_at, tags, created_by, error,
     record, payload, result)
SELECT $1, id, type, state, rev, priority, created_at, due_at, finished_at, string_to_array(tags, E'\x1f'), created_by,
     error, record, payload, result
FROM unnest($2::uuid[], $3::text[], $4::text[], $5::bigint[], $6::bigint[], $7::timestamptz[], $8::timestamptz[],
     $9::timestamptz[], $10::text[], $11::text[], $12::text[], $13::bytea[], $14::bytea[], $15::bytea[])
    AS new (id, type, state, rev, priority, created_at, due_at, finished_at, tags, created_by, error,
     record, payload, result)
ON CONFLICT (queue, id) DO UPDATE SET
    type = excluded.type, state = excluded.state, rev = excluded.rev, priority = excluded.priority,
    created_at = excluded.created_at, due_at = excluded.due_at, finished_at = excluded.finished_at,
    tags = excluded.tags, created_by = excluded.created_by, error = excluded.error, record = excluded.record,
    payload = CASE WHEN stored.payload = excluded.payload THEN stored.payload ELSE excluded.payload END,
    result = CASE WHEN stored.result = excluded.result THEN stored.result ELSE excluded.result END,
    updated_at = now(), missing_since = NULL
WHERE (stored.created_at, stored.rev) <= (excluded.created_at, excluded.rev)
"""
# A second statement, because few jobs have steps.
_WRITE_STEPS = """
UPDATE leaseforge.jobs AS stored SET steps = new.steps
FROM unnest($2::uuid[], $3::timestamptz[], $4::bigint[], $5::bytea[]) AS new (id, created_at, rev, steps)
WHERE stored.queue = $1 AND (stored.id, stored.created_at, stored.rev) = (new.id, new.created_at, new.rev)
    AND stored.state <> 'removed' AND stored.steps IS DISTINCT FROM new.steps
"""
_READ_CURSORS = "SELECT queue, entry, coverage, gaps, dead_coverage FROM leaseforge.cursors"


class Coverage(StrEnum):
    """Completeness of the changes that Postgres has of a queue, up to its cursor."""

    COMPLETE = "complete"
    GAP = "gap"
    """Some changes were never written to the stream, so the whole queue has to be copied."""
    LOST = "lost"
    """Redis has lost data, and its jobs are not all restored yet."""


@dataclass(slots=True)
class Cursor:
    """The last entry of a queue's stream that Postgres has."""

    queue: str
    entry: str
    coverage: Coverage
    gaps: int
    """Number of gaps found so far."""
    dead_coverage: Coverage
    """The same for dead jobs, which are compared later. A trigger notes their gaps."""

    @property
    def has_lost_jobs(self) -> bool:
        """True if Redis has lost data, and its jobs are not all restored yet."""
        return Coverage.LOST in (self.coverage, self.dead_coverage)

    def add_gap(self, coverage: Coverage) -> None:
        """Notes that changes are missing. If Redis has lost data, that stays until its jobs are restored."""
        self.gaps += 1
        if self.coverage is not Coverage.LOST:
            self.coverage = coverage


class Setting(NamedTuple):
    """The journal's setting: refuse, accept, off or '' if it was never on, and the maximum number of entries."""

    when_full: str
    max_entries: int


async def lock_cursor(connection: Connection, queue: str) -> Cursor:
    """Reads a queue's cursor and locks it until the transaction ends. Take this lock before you write jobs."""
    while not (row := await connection.fetchrow(f"{_READ_CURSORS} WHERE queue = $1 FOR UPDATE", queue)):
        await connection.execute("INSERT INTO leaseforge.cursors (queue) VALUES ($1) ON CONFLICT DO NOTHING", queue)
    return _to_cursor(row)


async def save_cursor(connection: Connection, cursor: Cursor) -> None:
    """Saves a cursor that this transaction has locked."""
    await connection.execute(
        "UPDATE leaseforge.cursors SET entry = $2, coverage = $3, gaps = $4, updated_at = now() WHERE queue = $1",
        cursor.queue,
        cursor.entry,
        cursor.coverage,
        cursor.gaps,
    )


async def read_cursors(connection: Connection) -> dict[str, Cursor]:
    """Reads the cursors of all queues, by name."""
    return {row["queue"]: _to_cursor(row) for row in await connection.fetch(f"{_READ_CURSORS} ORDER BY queue")}


async def read_copied_at(connection: Connection) -> datetime | None:
    """Returns when changes were last copied."""
    copied_at: datetime | None = await connection.fetchval("SELECT max(updated_at) FROM leaseforge.cursors")
    return copied_at


async def write_jobs(connection: Connection, queue: str, jobs: Sequence[JobRecord]) -> None:
    """Stores the jobs, except those that Postgres has in a newer state."""
    rows = {job.id: _to_row(job) for job in jobs if is_job_id(job.id)}
    if rows:
        await connection.execute(_WRITE_JOBS, queue, *zip(*rows.values(), strict=True))
    steps = {
        job.id: (job.id, _created_at(job), _rev(job), msgspec.msgpack.encode(job.steps))
        for job in jobs
        if job.steps is not None and job.id in rows
    }
    if steps:
        await connection.execute(_WRITE_STEPS, queue, *zip(*steps.values(), strict=True))


async def mark_removed(connection: Connection, queue: str, ids: Sequence[str]) -> None:
    """Notes that the jobs were deleted, and erases their content."""
    await connection.execute(
        "UPDATE leaseforge.jobs SET"
        " missing_since = now(), updated_at = now(), finished_at = coalesce(finished_at, now()),"
        " rev = CASE WHEN finished_at IS NULL THEN rev + 1 ELSE rev END,"
        " state = $3, tags = '{}', created_by = NULL, error = NULL, record = '', payload = NULL, result = NULL"
        " WHERE queue = $1 AND id = ANY($2::uuid[]) AND missing_since IS NULL",
        queue,
        [job_id for job_id in ids if is_job_id(job_id)],
        REMOVED,
    )


async def list_unfinished(connection: Connection, queue: str, after: str) -> list[str]:
    """Returns the ids of the next unfinished jobs after an id."""
    rows = await connection.fetch(
        "SELECT id FROM leaseforge.jobs WHERE queue = $1 AND finished_at IS NULL AND id > $2 ORDER BY id LIMIT $3",
        queue,
        after,
        PAGE,
    )
    return [str(row["id"]) for row in rows]


async def read_orders(connection: Connection, queue: str, ids: Sequence[str]) -> list[tuple[int, str]]:
    """Returns the number in its line and the id of each ordered job."""
    rows = await connection.fetch(
        "SELECT id, record FROM leaseforge.jobs"
        " WHERE queue = $1 AND id = ANY($2::uuid[]) AND position($3::bytea IN record) > 0",
        queue,
        ids,
        msgspec.msgpack.encode("order"),
    )
    return [(order, str(row["id"])) for row in rows if (order := int_or_zero(read_record_fields(row).get("order")))]


async def find_newer(connection: Connection, queue: str, ids: Sequence[str]) -> list[str]:
    """Returns those jobs that this transaction wanted to write, but Postgres has in a newer state."""
    rows = await connection.fetch(
        "SELECT id FROM leaseforge.jobs WHERE queue = $1 AND id = ANY($2::uuid[]) AND updated_at < now()"
        " ORDER BY array_position($2, id)",
        queue,
        [job_id for job_id in ids if is_job_id(job_id)],
    )
    return [str(row["id"]) for row in rows]


async def find_ended(connection: Connection, queue: str, ids: Sequence[str]) -> list[str]:
    """Returns those jobs that have ended and were not deleted."""
    rows = await connection.fetch(
        "SELECT id FROM leaseforge.jobs WHERE queue = $1 AND id = ANY($2::uuid[]) AND state = ANY($3::text[])",
        queue,
        [job_id for job_id in ids if is_job_id(job_id)],
        list(ENDED),
    )
    return [str(row["id"]) for row in rows]


async def find_waiting_parents(connection: Connection, queue: str, ids: Sequence[str]) -> list[str]:
    """Returns those jobs that wait for children."""
    rows = await connection.fetch(
        "SELECT id, record FROM leaseforge.jobs WHERE queue = $1 AND id = ANY($2::uuid[]) AND state = 'scheduled'",
        queue,
        ids,
    )
    return [str(row["id"]) for row in rows if read_record_fields(row).get("waits") == b"children"]


async def read_jobs(
    connection: Connection, queue: str, ids: Collection[str], *, states: Sequence[str] | None = None
) -> AsyncIterator[tuple[JobRecord, int]]:
    """Yields the jobs as Redis last stored them, in the order of `ids`, with their revs.

    With `states`, it leaves out jobs in other states. Deleted jobs are cancelled, and have no `created_at`.
    """
    query = (
        "SELECT * FROM leaseforge.jobs WHERE queue = $1 AND id = ANY($2::uuid[])"
        " AND ($3::text[] IS NULL OR state = ANY($3)) ORDER BY array_position($2, id)"
    )
    # No cursor: after an error its named statement would stay on a connection that PgBouncer gives to others.
    remaining = iter(ids)
    while page := list(islice(remaining, _PAGE_WITH_CONTENT)):
        for row in await connection.fetch(query, queue, page, states):
            if row["state"] == REMOVED:
                fields = {"type": row["type"].encode(), "state": JobState.CANCELLED.encode()}
            else:
                fields = read_record_fields(row)
            steps = msgspec.msgpack.decode(row["steps"], type=dict[str, bytes]) if row["steps"] else None
            yield JobRecord(str(row["id"]), fields, row["payload"], row["result"], steps), row["rev"]


def read_record_fields(row: Row) -> dict[str, bytes]:
    """The fields of the job in Redis, from the column `record`."""
    return msgspec.msgpack.decode(row["record"], type=dict[str, bytes])


async def delete_old_jobs(connection: Connection, *, keep_days: int) -> int:
    """Deletes up to 1,000 jobs that ended more than `keep_days` days ago. Returns their number.

    A dead job stays as long as Redis has it.
    """
    answer = await connection.execute(
        "DELETE FROM leaseforge.jobs WHERE (queue, id) IN (SELECT queue, id FROM leaseforge.jobs"
        " WHERE finished_at < now() - make_interval(days => $1)"
        " AND NOT EXISTS (SELECT FROM leaseforge.dead_jobs AS dead WHERE (dead.queue, dead.id) = (jobs.queue, jobs.id))"
        " LIMIT $2 FOR UPDATE SKIP LOCKED)",
        keep_days,
        PAGE,
    )
    return int(answer.split()[-1])


async def read_setting(connection: Connection) -> Setting:
    """Returns the journal's setting as Redis last had it."""
    row = await connection.fetchrow("SELECT when_full, max_entries FROM leaseforge.setting")
    return Setting(row["when_full"], row["max_entries"]) if row else Setting("", 0)


async def save_setting(connection: Connection, when_full: str, max_entries: int) -> None:
    """Keeps the journal's setting, because Redis can lose it."""
    await connection.execute(
        "INSERT INTO leaseforge.setting (when_full, max_entries) VALUES ($1, $2)"
        " ON CONFLICT (id) DO UPDATE SET when_full = excluded.when_full, max_entries = excluded.max_entries",
        when_full,
        max_entries,
    )


def _to_cursor(row: Row) -> Cursor:
    return Cursor(row["queue"], row["entry"], Coverage(row["coverage"]), row["gaps"], Coverage(row["dead_coverage"]))


def _to_row(job: JobRecord) -> tuple[object, ...]:
    if job.fields.get("state") == JobState.DELETED.encode():
        # Only Redis keeps the content. A restored job has a higher rev and is copied again.
        kept = {name: job.fields[name] for name in ("type", "rev", "created_at") if name in job.fields}
        job = JobRecord(job.id, kept | {"state": REMOVED.encode()}, None, None)
    fields = job.fields
    state = _text(fields.get("state", b""))
    finished_at = None
    if state in ENDED or state == REMOVED:
        finished_at = datetime_or_none(_text(fields.get("finished_at", b""))) or datetime.now(UTC)
    error = ": ".join(_text(fields[name]) for name in ("error_kind", "error") if name in fields)
    return (
        job.id,
        _text(fields.get("type", b"unknown")),
        state,
        _rev(job),
        int_or_zero(fields.get("priority")),
        _created_at(job),
        datetime_or_none(_text(fields.get("due_at", b""))),
        finished_at,
        _text("\x1f".join(read_tags(fields.get("tags"))).encode("utf-8", "replace")),
        _text(fields["created_by"]) if "created_by" in fields else None,
        error or None,
        b"" if state == REMOVED else msgspec.msgpack.encode(job.fields),
        job.payload,
        job.result,
    )


def _created_at(job: JobRecord) -> datetime:
    return datetime_or_none(_text(job.fields.get("created_at", b""))) or datetime.fromtimestamp(0, UTC)


def _rev(job: JobRecord) -> int:
    return int_or_zero(job.fields.get("rev"))


def _text(value: bytes) -> str:
    """Postgres refuses text with NUL characters."""
    return value.decode("utf-8", "replace").replace("\0", "\N{REPLACEMENT CHARACTER}")
