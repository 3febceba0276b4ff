"""Commits the jobs of `enqueue` together with Django's transaction. Works without the app.

Each job is a row of the table, and a hook of `on_commit` that sends it. A TestCase never commits, so it writes no row.
Django has no signal after its last hook, or at the end of a block in a TestCase. So we wrap a method for each.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from itertools import batched, groupby
from typing import Any
from weakref import ref

from asgiref.sync import AsyncToSync, SyncToAsync, sync_to_async
from django.db import Error, transaction

from leaseforge.client import default, eager_mode
from leaseforge.client.plans import job_ref
from leaseforge.core.transitions.enqueue.calls import Stored
from leaseforge.django.aliases import default_options, list_databases
from leaseforge.django.connections import find_open_transactions, has_database
from leaseforge.django.table import find_table
from leaseforge.model.errors import LeaseforgeError
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_BULK
from leaseforge.store.sync_store import SyncStore
from leaseforge.tasks.enqueuer import JobHandle
from leaseforge.transactions.dialects import POSTGRES
from leaseforge.transactions.pending_jobs import (
    PendingIndex,
    PendingJob,
    finish_pending,
    is_pending,
    store_pending,
)
from leaseforge.transactions.rows import encode_rows
from leaseforge.transactions.sender import Sender, Target
from leaseforge.transactions.table import Table

_FAILED = 3
"""The status of a Postgres transaction after an error, in both versions of psycopg."""
_joined: ContextVar[Transaction | None] = ContextVar("joined_transaction", default=None)
"""Set during `call_with_commit`."""
_is_committing: ContextVar[bool] = ContextVar("is_committing", default=False)
"""True during `_run_hooks`. A hook may commit another transaction."""


class Transaction:
    """The jobs of a connection's open transaction. It lives as long as their hooks."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.index = PendingIndex(partial(_is_open, ref(self)))
        self.needs_capture = False
        """True if only `captureOnCommitCallbacks` stores the next job."""
        self.is_test_case = _is_in_test_case(connection)
        self._table = None if self.is_test_case else find_table(connection)
        self._has_rows = self._is_refused = False
        self._postgres_id: int | None = None
        self._senders: dict[SyncStore, Sender] = {}

    def add(self, pending: PendingJob) -> None:
        """Commits the job with the transaction."""
        connection = self.connection
        if self.is_test_case:
            connection.savepoint_commit = partial(_release_savepoint, connection)
        elif "run_and_clear_commit_hooks" not in vars(connection):  # else it is wrapped, perhaps by the program
            connection.run_and_clear_commit_hooks = partial(_run_hooks, connection)
        self.index.add(pending)
        hook_count = len(connection.run_on_commit)
        self.on_commit(_Hook(self, pending))
        if len(connection.run_on_commit) == hook_count:  # a test has replaced `on_commit`, so the row would stay
            return
        if self._table and pending.store and not self._is_refused and not connection.get_rollback():
            try:
                pending.has_row = self._write_row(self._table, pending, pending.store)
            except BaseException:
                pending.take()  # the program may catch the error and commit
                raise

    def on_commit(self, hook: Callable[[], object]) -> None:
        """Tests replace Django's function with one that has no parameter `using`."""
        alias = self.connection.alias
        transaction.on_commit(hook, **({} if alias == "default" else {"using": alias}))

    def _write_row(self, table: Table, pending: PendingJob, store: SyncStore) -> bool:
        if table.write(encode_rows([pending.job], str(store.address)), is_first=not self._has_rows):
            self._has_rows = True
            return True
        self._is_refused = True
        if table.dialect is POSTGRES:
            [(self._postgres_id,)] = table.execute("SELECT CASE WHEN NOT pg_is_in_recovery() THEN txid_current() END")
        return False

    def store_jobs(self, jobs: Sequence[PendingJob]) -> list[Exception]:
        """Call it after the commit. Logs and returns the errors."""
        errors: list[Exception] = []
        for store, group in groupby(jobs, key=lambda pending: pending.store if pending.has_row else None):
            neighbours = list(group)
            if store is not None and self._table is not None:
                errors += self._send_rows(self._table, store, neighbours)
            elif self._was_rolled_back():
                finish_pending(neighbours, {})
            else:
                errors += store_pending(neighbours)
        if errors and isinstance(errors[0], LeaseforgeError) and not self.is_test_case:
            errors[0].add_note("The database transaction is committed, but not all its jobs may be stored.")
        return errors

    def _send_rows(self, table: Table, store: SyncStore, jobs: Sequence[PendingJob]) -> list[Exception]:
        if store not in self._senders:
            self._senders[store] = Sender(table, Target(str(store.address), store.run))
        sender = self._senders[store]
        ended = [pending.job.receipt for pending in jobs if not is_pending(pending.handle)]
        with suppress(Error):  # `result()` has stored these jobs. Their receipts cover a repeat by a relay
            for page in batched(ended, MAX_BULK, strict=False):
                table.delete(page)
        answers = sender.send_commit([pending.job for pending in jobs if is_pending(pending.handle)])
        return finish_pending(jobs, answers)

    def relay_if_due(self) -> None:
        """Call it after the last hook. Otherwise the jobs of a long transaction would overtake its hooks."""
        for sender in self._senders.values():
            sender.relay_if_due()

    def _was_rolled_back(self) -> bool:
        """After a caught error, Postgres rolls back in silence, and Django runs the hooks. No row shows that here."""
        if self._table is not None and self._postgres_id is not None:
            with suppress(Error):
                return bool(self._table.execute(f"SELECT txid_status({self._postgres_id:d}) = 'aborted'")[0][0])
        return False


class _Hook:
    """Keeps the place of a job among the program's hooks. Django drops it at a rollback."""

    def __init__(self, transaction: Transaction, pending: PendingJob) -> None:
        self.transaction, self.pending = transaction, pending
        self.needs_capture = transaction.needs_capture

    @property
    def is_done(self) -> bool:
        """True once `result()` has stored the job. A step may then end inside the transaction."""
        return not is_pending(self.pending.handle)

    def __call__(self) -> None:
        """Django calls a single hook only in a test, or if the program has replaced our wrapper."""
        _raise_first(self.transaction.store_jobs([self.pending]))

    def __del__(self) -> None:
        if self.needs_capture:  # the rollback is that of the test, and worth no warning
            self.pending.take()
        else:
            self.pending.drop()


def find_transaction(options: Mapping[str, Any] | None = None, *, waits_by_default: bool = True) -> Transaction | None:
    """Returns the transaction that a job must wait for. `options` are a backend's, by default those of the project."""
    if not (connections := find_open_transactions()):
        return None
    if (joined := _joined.get()) is not None and joined.connection in connections.values():
        return _find_current(joined.connection) or joined
    options = default_options() if options is None else options
    option = options.get("on_commit")
    if not (waits_by_default if option is None else option):
        return None
    for alias in list_databases(options):
        connection = connections.get(alias)
        if connection is None or not connection.commit_on_exit:  # without AUTOCOMMIT, Django runs no hooks
            continue
        if option or not _is_in_test_case(connection) or _has_own_savepoint(connection):
            found = _find_current(connection) or Transaction(connection)
            found.needs_capture = bool(option) and found.is_test_case
            return found
    return None


def enqueue_on_commit[Result](job: NewJob[Result], transaction: Transaction) -> JobHandle[Result]:
    """Adds a job of `task.enqueue` to the transaction. Its handle gets the final answer at the commit."""
    if (eager := eager_mode.find_client()) is not None:
        handle: JobHandle[Result] = JobHandle(job.id, job.queue, True, job.task)
        transaction.add(PendingJob.to_run(job, handle, partial(eager.enqueue, job)))
        return handle

    def update_handle(stored: Stored) -> None:
        """Another caller may have stored a duplicate since the preview."""
        vars(handle).update(vars(job_ref(job, stored.enqueued)))

    store = default.redis_client().store
    handle = job_ref(job, transaction.index.preview(job, store), JobHandle)
    transaction.add(PendingJob.to_store(job, handle, store, update_handle))
    return handle


def call_with_commit(function: Callable[[], object], *, can_call_now: bool) -> None:
    """For Celery: lets the jobs that a function enqueues commit with the transaction.

    Where they would get no row, the function is called after the commit instead.
    """
    found = find_transaction({**default_options(), "on_commit": None})
    if found is None:
        transaction.on_commit(function)
    elif found.is_test_case or not can_call_now or eager_mode.find_client():
        found.on_commit(function)
    else:
        token = _joined.set(found)
        try:
            function()
        finally:
            _joined.reset(token)


def call_when_stored(function: Callable[[], object]) -> None:
    """Calls a function now, or after the commit if this is inside `call_with_commit`."""
    if (joined := _joined.get()) is None:
        function()
    else:
        joined.on_commit(function)


def _find_current(connection: Any) -> Transaction | None:
    hooks = (entry[1] for entry in reversed(connection.run_on_commit))
    return next((hook.transaction for hook in hooks if isinstance(hook, _Hook)), None)


def _is_open(reference: ref[Transaction]) -> bool:
    """False from the commit on, although jobs still wait for their turn among the hooks."""
    return (found := reference()) is not None and _find_current(found.connection) is found


async def try_in_orm_thread[T](function: Callable[[], T]) -> T | None:
    """Calls a function in the only thread that can have a transaction. Returns None if that thread is out of reach."""
    has_started = False

    def call() -> T:
        nonlocal has_started
        has_started = True
        return function()

    try:
        return await sync_to_async(call)() if _can_wait_for_orm_thread() else None
    except RuntimeError:
        if has_started:
            raise
        return None  # that thread no longer waits for this coroutine, as in a background task of a view


def _can_wait_for_orm_thread() -> bool:
    """True below `async_to_sync`, and with the option. Other coroutines do not pay for a call in another thread."""
    outer_loop = getattr(SyncToAsync.threadlocal, "main_event_loop", None)  # stays set after that loop has ended
    if outer_loop is not None and outer_loop.is_running():  # the ORM's thread runs this loop, as with `asyncio.run`
        return False
    if getattr(AsyncToSync.executors, "current", None):
        return True
    return has_database() and bool(default_options().get("on_commit"))


def _run_hooks(connection: Any) -> None:
    """Runs the hooks in Django's order, and stores neighbouring jobs together. An error of a job is raised last."""
    committed = _find_current(connection)
    entries, connection.run_on_commit = connection.run_on_commit, []
    groups = groupby(entries, key=lambda entry: isinstance(entry[1], _Hook))
    errors: list[Exception] = []
    token = _is_committing.set(True)
    try:
        for are_jobs, group in groups:
            if are_jobs:
                errors += _store_entries(group)
            else:
                connection.run_on_commit = list(group)
                type(connection).run_and_clear_commit_hooks(connection)
    finally:  # an error in a hook of the program skips its later hooks, but no job
        _is_committing.reset(token)
        for are_jobs, group in groups:
            if are_jobs:
                _store_entries(group)
    if committed and not _is_committing.get():
        committed.relay_if_due()
    _raise_first(errors)


def _store_entries(entries: Iterable[Any]) -> list[Exception]:
    hooks: list[_Hook] = [entry[1] for entry in entries]
    return hooks[0].transaction.store_jobs([hook.pending for hook in hooks])


def _is_in_test_case(connection: Any) -> bool:
    return any(block._from_testcase for block in connection.atomic_blocks)


def _has_own_savepoint(connection: Any) -> bool:
    """Returns whether the application has a block open inside those of a TestCase. The first block has no savepoint."""
    blocks = zip(connection.atomic_blocks[1:], connection.savepoint_ids, strict=False)
    return any(savepoint and not block._from_testcase for block, savepoint in blocks)


def _release_savepoint(connection: Any, savepoint: str) -> None:
    """A TestCase never commits. There, the end of the application's outermost block stands for the commit."""
    if _is_in_test_case(connection) and not _has_own_savepoint(connection) and not _has_failed(connection):
        # Before the release, because Django rolls back to the savepoint if an eager task raises a DatabaseError.
        hooks = _remove_hooks(connection)
        _raise_first(store_pending([hook.pending for hook in hooks]))
    type(connection).savepoint_commit(connection, savepoint)


def _has_failed(connection: Any) -> bool:
    with connection.cursor() as cursor:
        info = getattr(getattr(cursor, "connection", None), "info", None)
        return getattr(info, "transaction_status", None) == _FAILED


def _remove_hooks(connection: Any) -> list[_Hook]:
    """Takes our hooks from Django, except those that wait for a capture."""
    removed, kept = [], []
    for entry in connection.run_on_commit:
        if isinstance(entry[1], _Hook) and not entry[1].needs_capture:
            removed.append(entry[1])
        else:
            kept.append(entry)
    connection.run_on_commit = kept
    return removed


def _raise_first(errors: list[Exception]) -> None:
    if errors:
        raise errors[0]
