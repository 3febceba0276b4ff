"""Finds ended jobs in Postgres, also those that Redis no longer has."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import datetime

from leaseforge.core.queries.journal import read_journal_call
from leaseforge.features.journal.changes import read_changes
from leaseforge.features.journal.postgres import Connection, ConnectionPool, Row
from leaseforge.features.journal.tables import HAS_SEARCH_VALUES, lock_cursor, mark_removed, read_record_fields
from leaseforge.model.errors import BadInput, FieldProblem, JobNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.names import is_job_id
from leaseforge.model.records import read_job
from leaseforge.model.states import ENDED, JobState
from leaseforge.store.async_store import Store

# The table has no index for ids alone. This looks for the id in each queue, by the primary key.
_FIND_QUEUE = (
    "SELECT jobs.queue FROM leaseforge.cursors JOIN leaseforge.jobs ON jobs.queue = cursors.queue AND jobs.id = $1"
    " WHERE jobs.finished_at IS NOT NULL AND jobs.state <> 'removed' ORDER BY jobs.finished_at DESC LIMIT 1"
)
_READ_JOB = (
    "SELECT queue, id, record, payload, result FROM leaseforge.jobs"
    " WHERE queue = $1 AND id = $2 AND finished_at IS NOT NULL AND state <> 'removed'"
)
# Postgres plans it anew for each call, so conditions whose value is null cost nothing.
_SEARCH = f"""
SELECT queue, id, record, NULL AS payload, NULL AS result, created_at FROM leaseforge.jobs
WHERE finished_at IS NOT NULL AND state <> 'removed'
    AND ($2::text[] IS NULL OR queue = ANY($2))
    AND ($3::text IS NULL OR type = $3)
    AND ($4::text IS NULL OR state = $4)
    AND ($5::text IS NULL OR (tags @> ARRAY[$5] AND tags <> '{{}}')
        OR (leaseforge.search_values(record) @> ARRAY[$5] AND {HAS_SEARCH_VALUES}))
    AND ($6::text IS NULL OR created_by = $6)
    AND ($7::timestamptz IS NULL OR created_at >= $7)
    AND ($8::timestamptz IS NULL OR created_at < $8)
    AND ($9::timestamptz IS NULL OR (created_at, id) < ($9, $10::uuid))
ORDER BY created_at DESC, id DESC LIMIT $1
"""  # noqa: S608 (only a constant is inserted)


@dataclass(frozen=True, slots=True)
class HistoryPage:
    """Jobs without payload and result, newest first. `next` is the place of the next page, None on the last one."""

    items: tuple[Job, ...]
    next: str | None


class JobHistory:
    """Ended jobs in Postgres. All methods raise JournalUnavailable if Postgres does not answer in time."""

    def __init__(self, store: Store, dsn: str) -> None:
        self._store = store
        self._pool = ConnectionPool(dsn)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Closes all connections at the end. They are opened when they are needed."""
        async with self._pool.running():
            yield

    async def get_job(self, job_id: str) -> Job:
        """Returns a job that Redis no longer has. Raises JobNotFound also if it was deleted, or the journal is off."""
        queue = await self._find_queue(job_id)
        async with self._pool.transaction() as connection:
            return await _read_job(connection, queue, job_id)

    async def delete_job(self, job_id: str) -> None:
        """Deletes a job that Redis no longer has. Raises JobNotFound."""
        queue = await self._find_queue(job_id)
        async with self._pool.transaction() as connection:
            await lock_cursor(connection, queue)
            await _read_job(connection, queue, job_id)
            await mark_removed(connection, queue, [job_id])

    async def search(
        self,
        *,
        queues: Sequence[str] | None = None,
        type: str | None = None,
        state: JobState | None = None,
        tag: str | None = None,
        created_by: str | None = None,
        created_from: datetime | None = None,
        created_before: datetime | None = None,
        place: str | None = None,
        limit: int = 50,
    ) -> HistoryPage:
        """Returns a page of ended jobs that match all values, also of those that Redis still has.

        `tag` also matches a search field, as in `order:4711`. `place` is `next` of the page before.
        """
        if state is not None and state not in ENDED:
            raise BadInput([FieldProblem("state", "must be completed, dead or cancelled: only ended jobs are listed")])
        last_at, _, last_id = (place or "").partition(" ")
        async with self._pool.transaction() as connection:
            rows = await connection.fetch(
                _SEARCH,
                limit + 1,
                [_text(queue) for queue in queues] if queues else None,
                _text(type),
                state,
                _text(tag),
                _text(created_by),
                created_from,
                created_before,
                datetime.fromisoformat(last_at) if last_at else None,
                last_id or None,
            )
        shown = rows[:limit]
        following = f"{shown[-1]['created_at'].isoformat()} {shown[-1]['id']}" if len(rows) > limit else None
        return HistoryPage(tuple(_to_job(row) for row in shown), following)

    async def _find_queue(self, job_id: str) -> str:
        """Returns the queue of an ended job. Raises JobNotFound also if Postgres does not know yet that it was deleted.

        Read the job afterwards: then its deletion is either among the changes here, or in Postgres.
        """
        if not is_job_id(job_id):
            raise JobNotFound(job_id)
        async with self._pool.transaction() as connection:
            queue = await connection.fetchval(_FIND_QUEUE, job_id)
        if queue is None:
            raise JobNotFound(job_id)
        journal = await self._store.run(read_journal_call(queue))
        if not journal.is_on:
            raise JobNotFound(job_id)
        if journal.waiting and job_id in (await self._store.run(read_changes(queue, journal.copied))).ids:
            raise JobNotFound(job_id)
        return str(queue)


async def _read_job(connection: Connection, queue: str, job_id: str) -> Job:
    row = await connection.fetchrow(_READ_JOB, queue, job_id)
    if row is None:
        raise JobNotFound(job_id)
    return replace(_to_job(row), is_in_journal=True)


def _to_job(row: Row) -> Job:
    fields = {name: value.decode("utf-8", "replace") for name, value in read_record_fields(row).items()}
    return read_job(row["queue"], str(row["id"]), fields, payload=row["payload"], result=row["result"])


def _text(value: str | None) -> str | None:
    """Postgres refuses text with NUL characters. The tables have another character instead."""
    return value and value.replace("\0", "\N{REPLACEMENT CHARACTER}")
