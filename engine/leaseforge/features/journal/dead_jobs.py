"""Keeps the table `dead_jobs` equal to the dead jobs in Redis, so that only these come back after a loss."""

from leaseforge.core.queries.queues import read_each
from leaseforge.features.journal.changes import oldest_death_call, read_changes
from leaseforge.features.journal.postgres import Connection, transaction
from leaseforge.features.journal.tables import PAGE, Coverage, lock_cursor
from leaseforge.store.async_store import Store

_OLDEST_DEATHS = """
SELECT queue, (SELECT min(died_at) FROM leaseforge.dead_jobs WHERE queue = cursors.queue) AS died_at
FROM leaseforge.cursors
"""


async def list_dead(connection: Connection, queue: str, after: str) -> list[str]:
    """Returns the ids of the next dead jobs after an id."""
    query = "SELECT id FROM leaseforge.dead_jobs WHERE queue = $1 AND id > $2 ORDER BY id LIMIT $3"
    return [str(row["id"]) for row in await connection.fetch(query, queue, after, PAGE)]


async def mark_dead_compared(connection: Connection, queue: str) -> None:
    """Notes that Redis and Postgres have the same dead jobs. The caller locks the cursor."""
    await connection.execute("UPDATE leaseforge.cursors SET dead_coverage = 'complete' WHERE queue = $1", queue)


async def forget_all_dead(connection: Connection) -> None:
    """For a journal that was turned off: it no longer learns of deletions."""
    await connection.execute("DELETE FROM leaseforge.dead_jobs")


async def forget_trimmed_in_all_queues(store: Store, connection: Connection) -> None:
    """Calls `forget_trimmed` for the queues that need it."""
    listed = {row["queue"]: row["died_at"] for row in await connection.fetch(_OLDEST_DEATHS) if row["died_at"]}
    in_redis = await store.run(read_each(list(listed), oldest_death_call, lambda queue, _: listed[queue]))
    for queue, oldest in zip(listed, in_redis, strict=True):
        if oldest is None or listed[queue] < oldest:
            await forget_trimmed(store, connection, queue)


async def forget_trimmed(store: Store, connection: Connection, queue: str) -> None:
    """Leaves the dead jobs that a queue's retention has removed to the history.

    Retention writes no entry to the stream, but it removes the oldest jobs first.
    """
    async with transaction(connection):
        cursor = await lock_cursor(connection, queue)
        oldest = await store.run(oldest_death_call(queue))
        # Read last: if Redis has lost its data, the jobs must stay.
        changes = await store.run(read_changes(queue, cursor.entry, limit=1))
        if changes.is_on and not changes.has_gap and cursor.dead_coverage is not Coverage.LOST:
            await connection.execute(
                "DELETE FROM leaseforge.dead_jobs WHERE queue = $1 AND died_at < coalesce($2, 'infinity'::timestamptz)",
                queue,
                oldest,
            )
