"""The state of the journal, for the command, health checks and pages."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from leaseforge.features.journal.changes import journal_state
from leaseforge.features.journal.migrate import check_schema, list_pending
from leaseforge.features.journal.postgres import connect
from leaseforge.features.journal.tables import Cursor, read_copied_at, read_cursors
from leaseforge.model.errors import JournalUnavailable
from leaseforge.store.async_store import Store


@dataclass(frozen=True, slots=True)
class QueueStatus:
    """The journal of one queue."""

    waiting: int
    """Number of stream entries that are not copied yet."""
    oldest_s: float
    """Age of the oldest of them in seconds; 0 if there is none."""
    has_lost_jobs: bool
    """True if Redis lost data and the jobs are not restored yet."""


@dataclass(frozen=True, slots=True)
class JournalStatus:
    """The state of the journal in Redis and Postgres."""

    is_enabled: bool
    when_full: str
    """`refuse` or `accept`: what happens to new jobs when `max_entries` changes of a queue wait. `off` if it was turned
    off, empty if it was never on or Redis has lost its data."""
    max_entries: int
    queues: Mapping[str, QueueStatus]
    """By name of the queue."""
    copied_at: datetime | None
    """When jobs were last written to Postgres."""
    error: str
    """Why Postgres cannot be used, and what to do; empty if it works."""
    pending_migrations: tuple[str, ...] = ()
    """Migrations that `leaseforge journal migrate` would apply."""

    @property
    def waiting(self) -> int:
        """Number of stream entries of all queues that are not copied yet."""
        return sum(queue.waiting for queue in self.queues.values())

    @property
    def behind_s(self) -> float:
        """Age in seconds of the oldest change that is not in Postgres."""
        return max((queue.oldest_s for queue in self.queues.values()), default=0.0)


async def journal_status(store: Store, dsn: str) -> JournalStatus:
    """Reads the state of the journal. If Postgres is away, `error` says so, and the rest comes from Redis.

    Raises StoreUnavailable if Redis is away.
    """
    state = await store.run(journal_state())
    cursors: dict[str, Cursor] = {}
    copied_at = None
    error = ""
    pending: list[str] = []
    try:
        pending = await list_pending(dsn)
        async with connect(dsn) as connection:
            await check_schema(connection)
            cursors = await read_cursors(connection)
            copied_at = await read_copied_at(connection)
    except JournalUnavailable as failure:
        error = str(failure)
    lost = {cursor.queue for cursor in cursors.values() if cursor.has_lost_jobs}
    queues = {queue.queue: QueueStatus(queue.waiting, queue.age_s, queue.queue in lost) for queue in state.queues}
    for name in lost - queues.keys():
        queues[name] = QueueStatus(0, 0.0, has_lost_jobs=True)
    return JournalStatus(state.is_on, state.when_full, state.max_entries, queues, copied_at, error, tuple(pending))
