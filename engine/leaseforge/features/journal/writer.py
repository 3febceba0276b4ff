"""Copies changed jobs from Redis to Postgres, in a loop."""

import asyncio
import secrets
import time
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial

import structlog

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.core.queries.find_queues import filter_call, filter_queues
from leaseforge.core.queries.journal import QueueJournal
from leaseforge.features.journal.changes import queues_to_copy
from leaseforge.features.journal.copying import copy_changes
from leaseforge.features.journal.dead_jobs import forget_trimmed_in_all_queues
from leaseforge.features.journal.migrate import update_schema
from leaseforge.features.journal.postgres import Connection, connect
from leaseforge.features.journal.reconcile import compare_dead_jobs, compare_queue, sync_setting
from leaseforge.features.journal.tables import Coverage, Cursor, delete_old_jobs
from leaseforge.model.errors import LeaseforgeError
from leaseforge.observability import log_events
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.store.async_store import Store
from leaseforge.store.leader import elect_leader

KEEP_DAYS = 90
_LEADER_MS = 10_000
_CLEAN_EVERY_S = 60.0
_URGENT = 0.1
"""Copies without pauses while more than this share of a stream's maximum length waits."""
_LONGEST_PAUSE_S = 1.0
_READ_ALL_EVERY_S = 2.0
"""Queues without new entries are still read this often, to notice that Redis has lost their last ones."""
_READ_PER_S = 100
"""With more queues, reading all of them happens less often: every 10 seconds for 1,000."""
_CHECKED_PER_ROUND = 400
"""With more queues, an idle writer pauses longer: half a second for 1,000."""

log = structlog.get_logger()


@dataclass(slots=True)
class JournalProgress:
    """Progress of this process's loop, for metrics and health checks. `run_journal` updates it."""

    is_leader: bool = False
    """True if this process copies jobs. The others wait to take over."""
    copied: int = 0
    """Number of changes copied to Postgres since the start."""
    restored: int = 0
    """Number of jobs restored in Redis since the start."""
    error: str = ""
    """Why nothing can be copied now; empty while it works."""


async def run_journal(
    store: Store,
    dsn: str,
    *,
    stop: asyncio.Event,
    heartbeats: LoopHeartbeats | None = None,
    progress: JournalProgress | None = None,
    keep_days: int = KEEP_DAYS,
    every_s: float = 0.2,
) -> None:
    """Copies changed jobs to Postgres until `stop` is set.

    Several processes may run it; one of them copies, the others wait to take over. While Redis or Postgres is away it
    tries again with growing delays. If Redis has lost data, it restores the lost jobs. Deletes jobs from Postgres that
    ended more than `keep_days` days ago. Its heartbeats have the name `journal`.
    """
    writer = _Writer(store, stop, heartbeats or LoopHeartbeats(), progress or JournalProgress())
    delays = RetryDelays(first_s=0.5, longest_s=10.0)
    clean_at = time.monotonic()
    while not stop.is_set():
        writer.heartbeats.beat("journal")
        try:
            async with connect(dsn) as connection:
                await update_schema(connection)
                while not stop.is_set():
                    started = time.monotonic()
                    waiting = await writer.copy_all(connection)
                    delays.reset()
                    writer.progress.error = ""
                    pause_s = pause_after_copy(time.monotonic() - started, waiting, every_s=every_s)
                    await writer.compare_dead_jobs(connection, copy_every_s=every_s)
                    if time.monotonic() >= clean_at and await delete_old_jobs(connection, keep_days=keep_days) == 0:
                        await forget_trimmed_in_all_queues(store, connection)
                        clean_at = time.monotonic() + _CLEAN_EVERY_S
                    await _pause(stop, pause_s * writer.pause_factor())
        except LeaseforgeError as error:
            writer.progress.error = str(error)
            delay_s = delays.next_s()
            log.warning(log_events.JOURNAL_LATE, error=str(error), retry_in_s=round(delay_s, 1))
            await _pause(stop, delay_s)


class _Writer:
    """Copies the changes of all queues, one after another."""

    def __init__(
        self, store: Store, stop: asyncio.Event, heartbeats: LoopHeartbeats, progress: JournalProgress
    ) -> None:
        self.heartbeats = heartbeats
        self.progress = progress
        self._store = store
        self._stop = stop
        self._holder = secrets.token_hex(8)
        self._idle: list[QueueJournal] = []
        self._with_dead_gap: list[Cursor] = []
        self._read_all_at = 0.0
        self._queues = 0
        self._has_copied = False

    async def copy_all(self, connection: Connection) -> float:
        """Copies the next changes of each queue.

        Returns how full the fullest stream still is: 0 if nothing waits, 1 at its maximum length.
        """
        self._with_dead_gap = []
        if not await self._is_leader():
            return 0.0
        state, cursors = await sync_setting(self._store, connection, await self._find_unchanged())
        self._idle, self._queues, self._has_copied = [], len(state.queues), False
        waiting = 0
        for queue in await self._store.run(queues_to_copy(state, cursors)):
            cursor = cursors.get(queue.queue)
            if cursor and cursor.dead_coverage is not Coverage.COMPLETE:
                self._with_dead_gap.append(cursor)
            # Redis remembers the last copied entry. If it is another one than in Postgres, one of them has lost data.
            if queue.waiting or not cursor or cursor.entry != queue.copied or cursor.coverage is not Coverage.COMPLETE:
                self._has_copied = True
                waiting = max(waiting, await self._copy_queue(connection, queue.queue))
            elif queue.is_on and queue.copied:
                self._idle.append(queue)
        return waiting / max(state.max_entries, 1)

    async def compare_dead_jobs(self, connection: Connection, *, copy_every_s: float) -> None:
        """Compares the dead jobs of the queues that had a gap. That can take minutes, so it keeps copying changes."""
        copy_at = time.monotonic() + copy_every_s
        for cursor in self._with_dead_gap:
            restored = 0
            async with aclosing(compare_dead_jobs(self._store, connection, cursor.queue)) as pages:
                async for jobs in pages:
                    restored += jobs
                    self.progress.restored += jobs
                    if time.monotonic() >= copy_at:
                        await self.copy_all(connection)
                        copy_at = time.monotonic() + copy_every_s
                    if self._stop.is_set() or not self.progress.is_leader:
                        return
            if restored:
                log.warning(log_events.JOURNAL_DEAD_RESTORED, queue=cursor.queue, restored=restored)

    async def _find_unchanged(self) -> list[QueueJournal]:
        """Finds the idle queues that still have no new entry, without a call for each."""
        if time.monotonic() >= self._read_all_at:
            self._read_all_at = time.monotonic() + max(_READ_ALL_EVERY_S, self._queues / _READ_PER_S)
            return []
        names = [queue.queue for queue in self._idle]
        changed = set(await self._store.run(filter_queues(names, partial(filter_call, "find_changed_queues"))))
        return [queue for queue in self._idle if queue.queue not in changed]

    def pause_factor(self) -> float:
        """Returns how much longer than usual to pause, because the last round checked many queues in vain."""
        return 1 if self._has_copied else max(1, self._queues / _CHECKED_PER_ROUND)

    async def _is_leader(self) -> bool:
        self.heartbeats.beat("journal")
        term = await self._store.run(elect_leader("journal", holder=self._holder, ttl_ms=_LEADER_MS))
        self.progress.is_leader = term > 0
        return self.progress.is_leader

    async def _copy_queue(self, connection: Connection, queue: str) -> int:
        cursor, changes = await copy_changes(self._store, connection, queue)
        self.progress.copied += len(changes.ids)
        if cursor.coverage is not Coverage.COMPLETE:
            restored = 0
            async with aclosing(compare_queue(self._store, connection, queue)) as pages:
                async for jobs in pages:
                    await self._is_leader()
                    restored += jobs
                    self.progress.restored += jobs
                    if self._stop.is_set():
                        return 0  # the next writer compares the queue again
            log.warning(log_events.JOURNAL_COMPARED, queue=queue, cause=cursor.coverage.value, restored=restored)
        return changes.waiting


def pause_after_copy(took_s: float, waiting: float, *, every_s: float) -> float:
    """Returns how many seconds to wait after a copy that took `took_s`. `waiting` is the result of `copy_all`."""
    if waiting >= _URGENT:
        return 0.0
    # Leaves the processors to workers. Jobs that end meanwhile are written once instead of twice. A copy that compared
    # a whole queue can take minutes, so the pause has a limit.
    return max(every_s, min(2 * took_s, _LONGEST_PAUSE_S)) if waiting else every_s


async def _pause(stop: asyncio.Event, seconds: float) -> None:
    with suppress(TimeoutError):
        await asyncio.wait_for(stop.wait(), seconds)
