"""Restores jobs that Redis has lost."""

from collections.abc import AsyncGenerator, AsyncIterator, Collection, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass

from leaseforge.core.queries.journal import QueueJournal, entry_number, read_journal_call
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.features.journal.changes import (
    MAX_RESTORED,
    UNFINISHED,
    JobRecord,
    JournalState,
    journal_state,
    list_ids_call,
    list_unfinished_ids,
    queues_to_copy,
    read_records,
    restore_jobs,
)
from leaseforge.features.journal.copying import confirm, copy_batch, copy_changes, copy_jobs
from leaseforge.features.journal.dead_jobs import forget_all_dead, forget_trimmed, list_dead, mark_dead_compared
from leaseforge.features.journal.migrate import check_schema
from leaseforge.features.journal.postgres import Connection, connect, transaction
from leaseforge.features.journal.replies import restore_replies
from leaseforge.features.journal.tables import (
    FIRST_ID,
    PAGE,
    Coverage,
    Cursor,
    find_newer,
    list_unfinished,
    lock_cursor,
    read_cursors,
    read_jobs,
    read_orders,
    read_setting,
    save_cursor,
    save_setting,
)
from leaseforge.model.errors import JournalUnavailable
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store

_RESTORED_BYTES = 4 * 1024 * 1024
"""Payloads, results and steps in one call. A larger call can time out, and its repeat counts no job as restored."""


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """Result of `reconcile`."""

    queues: int
    """Number of queues compared."""
    restored: int
    """Jobs that Redis had lost, or had in an older state."""


async def reconcile(store: Store, dsn: str) -> ReconcileResult:
    """Compares all unfinished jobs in Postgres with Redis and restores those that Redis has lost. Dead jobs follow.

    Keeps attempts and failures. Never restores a job that Postgres knows as deleted, completed or cancelled. It may run
    at any time, also several times at once and beside `run_journal`. Raises JournalUnavailable or StoreUnavailable; a
    repeated call continues.
    """
    restored = 0
    async with connect(dsn) as connection:
        await check_schema(connection)
        state, cursors = await sync_setting(store, connection)
        if not state.is_on:
            raise JournalUnavailable("The journal is off: run `leaseforge journal enable`")
        queues = await store.run(queues_to_copy(state, cursors))
        for queue in queues:
            await copy_changes(store, connection, queue.queue)
            async with aclosing(compare_queue(store, connection, queue.queue)) as pages:
                async for jobs in pages:
                    restored += jobs
        for queue in queues:
            async with aclosing(compare_dead_jobs(store, connection, queue.queue)) as pages:
                async for jobs in pages:
                    restored += jobs
    return ReconcileResult(len(queues), restored)


async def sync_setting(
    store: Store, connection: Connection, unchanged: Sequence[QueueJournal] = ()
) -> tuple[JournalState, dict[str, Cursor]]:
    """Copies the journal's setting to Postgres, or back if Redis has lost it together with the list of queues.

    Returns the journal's state in Redis and the cursors in Postgres. See `journal_state` for `unchanged`.
    """
    state = await store.run(journal_state(unchanged))
    setting = await read_setting(connection)
    cursors = await read_cursors(connection)
    if state.when_full and setting != (state.when_full, state.max_entries):
        if not state.is_on:
            await forget_all_dead(connection)
        await save_setting(connection, state.when_full, state.max_entries)
    lost_queues = cursors.keys() - {queue.queue for queue in state.queues}
    is_lost = not state.when_full and setting.max_entries > 0
    if not is_lost and not lost_queues:
        return state, cursors
    for queue in lost_queues:
        await store.run(register_queue(queue, after_first_job=True))
    if is_lost:
        await store.run(enable_journal(max_entries=setting.max_entries, when_full=setting.when_full))
    return await store.run(journal_state()), cursors


async def compare_queue(store: Store, connection: Connection, queue: str) -> AsyncGenerator[int]:
    """Compares all unfinished jobs of a queue in Redis and Postgres, and corrects both.

    Yields the number of restored jobs after each page. Raises JournalUnavailable if more changes are lost meanwhile.
    """
    async with transaction(connection):
        start = await lock_cursor(connection, queue)
    if start.coverage is not Coverage.COMPLETE:
        place = ""
        while True:
            ids, place = await store.run(list_unfinished_ids(queue, place))
            yield await _compare_jobs(store, connection, start, ids)
            if not place:
                break
    async for ids in _list_pages(connection, queue):
        if start.coverage is Coverage.GAP:
            yield await _compare_jobs(store, connection, start, ids)
        else:
            missing = await _find_missing(store, queue, ids)
            in_order = [job_id for job_id in ids if job_id in missing]
            yield await _restore_missing(store, connection, start, in_order, UNFINISHED) if missing else 0
            if start.coverage is Coverage.LOST:
                yield await _compare_jobs(store, connection, start, [job_id for job_id in ids if job_id not in missing])
        await restore_replies(store, connection, queue, ids)
    async with _locked_cursor(store, connection, start) as cursor:
        await copy_batch(store, connection, cursor)
        cursor.coverage = Coverage.COMPLETE


async def compare_dead_jobs(store: Store, connection: Connection, queue: str) -> AsyncGenerator[int]:
    """Does the same for the dead jobs, if the queue has had a gap. Call it after `compare_queue` of all queues.

    Dead jobs can wait, so they must not delay the others or take their memory.
    """
    async with transaction(connection):
        start = await lock_cursor(connection, queue)
    if start.dead_coverage is Coverage.COMPLETE:
        return
    await forget_trimmed(store, connection, queue)
    place = "0"
    while True:
        ids, place = await store.run(list_ids_call(queue, JobState.DEAD, place))
        yield await _compare_jobs(store, connection, start, ids) if ids else 0
        if place == "0":
            break
    after = FIRST_ID
    while ids := await list_dead(connection, queue, after):
        after, missing = ids[-1], list(await _find_missing(store, queue, ids))
        if start.dead_coverage is Coverage.LOST:
            yield await _restore_missing(store, connection, start, missing, [JobState.DEAD])
        else:
            yield await _compare_jobs(store, connection, start, missing)
    async with _locked_cursor(store, connection, start):
        await mark_dead_compared(connection, queue)


async def _list_pages(connection: Connection, queue: str) -> AsyncIterator[list[str]]:
    """Yields the ids of the unfinished jobs in Postgres, page by page.

    Ordered jobs come last and in their order, because workers start them while later pages are restored.
    """
    ordered: list[tuple[int, str]] = []
    after = FIRST_ID
    while ids := await list_unfinished(connection, queue, after):
        after = ids[-1]
        found = await read_orders(connection, queue, ids)
        ordered += found
        yield sorted(set(ids) - {job_id for _, job_id in found})
    ordered.sort()
    for first in range(0, len(ordered), PAGE):
        yield [job_id for _, job_id in ordered[first : first + PAGE]]


@asynccontextmanager
async def _locked_cursor(store: Store, connection: Connection, start: Cursor) -> AsyncIterator[Cursor]:
    """Locks the cursor in a transaction and saves it at the end.

    Raises JournalUnavailable if changes were lost since `start`: then a job that Redis lacks may be deleted or lost.
    """
    async with transaction(connection):
        cursor = await lock_cursor(connection, start.queue)
        if cursor.gaps == start.gaps:
            yield cursor
        if cursor.gaps != start.gaps:
            raise JournalUnavailable(f"More changes of queue {start.queue} were lost while it was compared: try again")
        await save_cursor(connection, cursor)
    await confirm(store, cursor)


async def _compare_jobs(store: Store, connection: Connection, start: Cursor, ids: Sequence[str]) -> int:
    """Copies the jobs to Postgres, or to Redis where Postgres has a newer state. Returns the number of the latter."""
    async with _locked_cursor(store, connection, start) as cursor:
        await copy_jobs(store, connection, cursor.queue, ids, cursor.entry)
        newer = await find_newer(connection, cursor.queue, ids)
        return await _restore(store, connection, cursor.queue, newer)


async def _find_missing(store: Store, queue: str, ids: Sequence[str]) -> set[str]:
    """Returns the ids of the jobs that Redis does not have."""
    missing = set()
    read = 0
    while read < len(ids):
        jobs = await store.run(read_records(queue, ids[read:]))
        missing |= {job_id for job_id, job in zip(ids[read:], jobs, strict=False) if job is None}
        read += len(jobs)
    return missing


async def _restore_missing(
    store: Store, connection: Connection, start: Cursor, ids: Collection[str], states: Sequence[str]
) -> int:
    """Restores those jobs that are still in `states`. The others were deleted, or ended and were removed by retention.

    Scripts write the end of a job to the stream before Redis forgets it. So once Postgres has all changes up to now, it
    knows which of the jobs have ended.
    """
    async with _locked_cursor(store, connection, start) as cursor:
        newest = (await store.run(read_journal_call(cursor.queue))).last
        while entry_number(cursor.entry) < entry_number(newest) and cursor.gaps == start.gaps:
            await copy_batch(store, connection, cursor)
        if cursor.gaps != start.gaps:
            return 0
        return await _restore(store, connection, cursor.queue, ids, states)


async def _restore(
    store: Store, connection: Connection, queue: str, ids: Collection[str], states: Sequence[str] | None = None
) -> int:
    restored = 0
    jobs: list[JobRecord] = []
    revs: list[int] = []
    size = 0
    async for job, rev in read_jobs(connection, queue, ids, states=states):
        job_size = len(job.payload or b"") + len(job.result or b"") + sum(map(len, (job.steps or {}).values()))
        if len(jobs) == MAX_RESTORED or (jobs and size + job_size > _RESTORED_BYTES):
            restored += (await store.run(restore_jobs(queue, jobs, revs))).count("restored")
            jobs, revs, size = [], [], 0
        jobs.append(job)
        revs.append(rev)
        size += job_size
    return restored + (await store.run(restore_jobs(queue, jobs, revs))).count("restored")
