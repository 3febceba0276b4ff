"""Keeps the jobs of `enqueue` until the transaction of the default database commits. Works without the app.

Each job is a hook of `on_commit`, so Django drops it at a rollback. Django has no signal before a commit, after its
last hook, or at the end of a block in a TestCase. For these, we wrap three methods of the connection.
"""

import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import groupby
from typing import Any
from weakref import WeakKeyDictionary

from asgiref.sync import AsyncToSync, SyncToAsync, sync_to_async
from django.db import transaction

from leaseforge.client import pending_jobs
from leaseforge.client.commit_order import CommitOrder, needs_order
from leaseforge.client.django_aliases import default_options
from leaseforge.client.pending_jobs import PendingIndex, PendingJob, has_failed_transaction, is_pending, store_pending
from leaseforge.model.errors import LeaseforgeError
from leaseforge.tasks.django_connections import find_open_transaction, has_database

_indexes: WeakKeyDictionary[Any, PendingIndex] = WeakKeyDictionary()
_orders: WeakKeyDictionary[Any, CommitOrder] = WeakKeyDictionary()
"""From a commit until its hooks end."""


class Transaction:
    """The open transaction of a connection. With `needs_capture`, only `captureOnCommitCallbacks` stores its jobs."""

    def __init__(self, connection: Any, *, needs_capture: bool) -> None:
        self._needs_capture = needs_capture
        if connection not in _indexes:
            _indexes[connection] = PendingIndex()
            connection.commit = partial(_commit, connection)
            connection.run_and_clear_commit_hooks = partial(_run_hooks, connection)
            connection.savepoint_commit = partial(_release_savepoint, connection)
        self.index = _indexes[connection]

    def add(self, pending: PendingJob) -> None:
        """Stores the job at the commit, or drops it at a rollback."""
        self.index.add(pending)
        transaction.on_commit(_Hook(pending, needs_capture=self._needs_capture))


class _Hook:
    def __init__(self, pending: PendingJob, *, needs_capture: bool) -> None:
        self.pending = pending
        self.needs_capture = needs_capture

    @property
    def is_done(self) -> bool:
        """True once `result()` has stored the job. A step may then end inside the transaction."""
        return not is_pending(self.pending.handle)

    def __call__(self) -> None:
        """Only a test calls a single hook."""
        _raise_first(store_pending([self.pending]))

    def __del__(self) -> None:
        if self.needs_capture:  # the rollback is that of the test, and worth no warning
            self.pending.take()
        else:
            self.pending.drop()


def find_transaction(options: Mapping[str, Any] | None = None, *, waits_by_default: bool = True) -> Transaction | None:
    """Returns the transaction that a job must wait for. `options` are a backend's, by default those of the project."""
    connection = find_open_transaction()
    if connection is None or not connection.commit_on_exit:  # without AUTOCOMMIT, Django runs no hooks
        return None
    option = (default_options() if options is None else options).get("on_commit")
    if option is None:
        must_wait = waits_by_default and (not _is_in_test_case(connection) or _has_own_savepoint(connection))
        return Transaction(connection, needs_capture=False) if must_wait else None
    return Transaction(connection, needs_capture=_is_in_test_case(connection)) if option else None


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


def _is_in_test_case(connection: Any) -> bool:
    return any(block._from_testcase for block in connection.atomic_blocks)


def _has_own_savepoint(connection: Any) -> bool:
    """Returns whether the application has a block open inside those of a TestCase. The first block has no savepoint."""
    blocks = zip(connection.atomic_blocks[1:], connection.savepoint_ids, strict=False)
    return any(savepoint and not block._from_testcase for block, savepoint in blocks)


def _commit(connection: Any) -> None:
    """After an error that the program has caught, Postgres rolls back in silence. Django would still run the hooks."""
    if connection.run_on_commit and _has_failed(connection):
        _remove_hooks(connection, lambda _: True)
    jobs = [pending for pending in _list_jobs(connection.run_on_commit) if needs_order(pending)]
    if not jobs:
        type(connection).commit(connection)
        return
    order = CommitOrder(jobs, outer=_orders.get(connection))
    try:
        _announce(connection, order)
        type(connection).commit(connection)
    except BaseException:
        order.release()
        raise
    _orders[connection] = order


def _announce(connection: Any, order: CommitOrder) -> None:
    try:
        order.announce()
    except BaseException:
        connection.rollback()  # Django does that only after a DatabaseError
        raise


def _list_jobs(entries: Iterable[Any]) -> list[PendingJob]:
    return [hook.pending for _, hook, *_ in entries if isinstance(hook, _Hook) and not hook.is_done]


def _run_hooks(connection: Any) -> None:
    """Runs the hooks in Django's order, and stores neighbouring jobs together. No error skips a job."""
    entries, connection.run_on_commit = connection.run_on_commit, []
    errors: list[Exception] = []
    jobs = _list_jobs(entries)
    order = _orders.get(connection) if any(map(needs_order, jobs)) else None
    for pending in jobs:
        pending.leave_index()
    try:
        for are_jobs, group in groupby(entries, key=lambda entry: isinstance(entry[1], _Hook)):
            if not are_jobs:
                connection.run_on_commit = list(group)
                type(connection).run_and_clear_commit_hooks(connection)
            elif not _has_outage(errors):  # each try would time out
                errors += _store_committed(_list_jobs(group), order, outlasts_outage=True)
    finally:  # the rest after an outage, or after an error in a hook of the program
        if order:
            _orders.pop(connection, None)
        if rest := _list_jobs(entries):
            errors += _store_committed(rest, order, outlasts_outage=not _has_outage(errors))
    if errors and isinstance(errors[0], LeaseforgeError):
        errors[0].add_note("The database transaction is committed, but its jobs may not be stored.")
    _raise_first(errors)


def _store_committed(jobs: list[PendingJob], order: CommitOrder | None, *, outlasts_outage: bool) -> list[Exception]:
    deadline = time.monotonic() + (pending_jobs.COMMIT_RETRY_S if outlasts_outage else 0)
    return order.store(jobs, deadline) if order and any(map(needs_order, jobs)) else store_pending(jobs, deadline)


def _has_outage(errors: list[Exception]) -> bool:
    return any(isinstance(error, pending_jobs.OUTAGES) for error in errors)


def _release_savepoint(connection: Any, savepoint: str) -> None:
    """A TestCase never commits. There, the end of the application's outermost block stands for the commit."""
    if _is_in_test_case(connection) and not _has_own_savepoint(connection) and not _has_failed(connection):
        # Before the release, because Django rolls back to the savepoint if an eager task raises a DatabaseError.
        hooks = _remove_hooks(connection, lambda hook: not hook.needs_capture)
        _raise_first(store_pending([hook.pending for hook in hooks]))
    type(connection).savepoint_commit(connection, savepoint)


def _has_failed(connection: Any) -> bool:
    with connection.cursor() as cursor:
        return has_failed_transaction(getattr(cursor, "connection", None))


def _remove_hooks(connection: Any, accepts: Callable[[_Hook], bool]) -> list[_Hook]:
    """Takes our hooks from Django. A hook that the caller does not keep drops its job."""
    removed, kept = [], []
    for entry in connection.run_on_commit:
        if isinstance(entry[1], _Hook) and accepts(entry[1]):
            removed.append(entry[1])
        else:
            kept.append(entry)
    connection.run_on_commit = kept
    return removed


def _raise_first(errors: list[Exception]) -> None:
    if errors:
        raise errors[0]
