"""Follows the transactions of SQLAlchemy's sessions: writes their jobs before COMMIT, and sends them after it."""

import asyncio
import logging
import sys
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Engine, ExceptionContext, event, table, util
from sqlalchemy.exc import DBAPIError, UnboundExecutionError
from sqlalchemy.orm import Session, SessionTransaction

from leaseforge.client import default, eager_mode
from leaseforge.client.plans import job_ref
from leaseforge.core.transitions.enqueue.inheritance import inherit_options
from leaseforge.guards.open_writes import note_write
from leaseforge.model.errors import LeaseforgeError
from leaseforge.model.job_request import NewJob
from leaseforge.sqlalchemy.table import ConnectionTable, IdleConnectionTable, PoolTable, has_table_support
from leaseforge.transactions.dialects import FAILED_TRANSACTION, TABLE_NAME
from leaseforge.transactions.pending_jobs import log_dropped, prepare_job
from leaseforge.transactions.rows import encode_rows
from leaseforge.transactions.sender import Sender, Target

ASYNCIO_EXTENSION = "sqlalchemy.ext.asyncio"
"""Used only if the program has imported it, because it needs greenlet."""
_await = getattr(util, "await_", None) or util.await_only  # renamed in SQLAlchemy 2.1


@dataclass
class _Jobs:
    """The jobs of one transaction or savepoint."""

    unwritten: list[NewJob[Any]] = field(default_factory=list)
    written: list[NewJob[Any]] = field(default_factory=list)
    connection: Connection | None = None
    """The one that has written the rows."""
    has_failed: bool = False
    """Postgres has refused the rows, and answers the commit with a rollback."""


@dataclass
class _Use:
    """The writes and errors of one connection in the transaction of a session."""

    transaction: ref[SessionTransaction]
    has_written: bool = False
    had_error: bool = False
    has_failed: bool = False
    """Postgres answers its commit with a rollback, because the program has caught an error."""


_pending: WeakKeyDictionary[SessionTransaction, _Jobs] = WeakKeyDictionary()
_committed: WeakSet[SessionTransaction] = WeakSet()
_connections: WeakKeyDictionary[SessionTransaction, WeakKeyDictionary[Connection, _Use]] = WeakKeyDictionary()
"""Weak, so that a session that is never closed still returns its connections to the pool."""
_uses: WeakKeyDictionary[Connection, _Use] = WeakKeyDictionary()
_sending: set[asyncio.Future[object]] = set()


def add_job(session: Session, job: NewJob[Any]) -> None:
    """Adds a checked job to the session's innermost transaction."""
    _list_jobs(_innermost_transaction(session)).unwritten.append(job)
    outermost = session.get_transaction()
    note_write(outermost, lambda: session.get_transaction() is outermost)


def _innermost_transaction(session: Session) -> SessionTransaction:
    return session.get_nested_transaction() or session.get_transaction() or session.begin()


def _list_jobs(transaction: SessionTransaction) -> _Jobs:
    return _pending.get(transaction) or _pending.setdefault(transaction, _Jobs())


def _is_async(session: Session) -> bool:
    extension = sys.modules.get(ASYNCIO_EXTENSION)
    return extension is not None and extension.async_session(session) is not None


def _find_target(session: Session) -> Target:
    if not _is_async(session):
        sync_store = default.redis_client().store
        return Target(str(sync_store.address), sync_store.run)
    store = _await(default.async_client()).store
    return Target(str(store.address), lambda plan: _await(store.run(plan)))


@event.listens_for(Session, "after_begin")
def _note_connection(_session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    if not transaction.nested:
        use = _uses[connection] = _Use(ref(transaction))
        _connections.setdefault(transaction, WeakKeyDictionary())[connection] = use


@event.listens_for(Engine, "after_cursor_execute")
def _note_statement(connection: Connection, cursor: Any, _sql: str, _values: object, context: Any, _: bool) -> None:
    if (use := _uses.get(connection)) is not None and not use.has_written:
        is_change = context is not None and (context.isinsert or context.isupdate or context.isdelete)
        use.has_written = is_change or (cursor.description is None and cursor.rowcount > 0)


@event.listens_for(Engine, "handle_error")
def _note_error(context: ExceptionContext) -> None:
    if context.connection is not None and (use := _uses.get(context.connection)):
        use.had_error = True


@event.listens_for(Session, "before_commit")
def _prepare_commit(session: Session) -> None:
    transaction = _innermost_transaction(session)
    if transaction.nested or transaction not in _pending or eager_mode.find_client():
        return
    _resolve_names(session, _pending[transaction].unwritten)  # here, an error leaves the transaction open
    if transaction not in _connections and not (session.new or session.dirty or session.deleted):
        with suppress(UnboundExecutionError):  # a session that routes statements gives its primary for a change
            session.connection(bind_arguments={"clause": table(TABLE_NAME).delete()})


def _resolve_names(session: Session, jobs: list[NewJob[Any]]) -> None:
    """Gives jobs by name the options of their tasks. Raises BadInput, or StoreError if it must ask Redis."""
    if any(job.inherits for job in jobs):
        jobs[:] = _find_target(session).run(inherit_options(jobs))
        for job in jobs:
            job.inherits = frozenset()


@event.listens_for(Engine, "commit")
def _write_before_commit(connection: Connection, *_: object) -> None:
    """The session's `before_commit` is too early: other listeners and a flush follow, and may add jobs and rows."""
    use = _uses.pop(connection, None)
    if use is None or (transaction := use.transaction()) is None or connection.invalidated:
        return
    if not (use.had_error or transaction in _pending) or not has_table_support(connection):
        return
    try:
        if (rows := ConnectionTable(connection)).is_in_transaction:
            use.has_failed = use.had_error and _has_failed(rows)
            if transaction in _pending and connection is _choose_connection(transaction):
                _write_jobs(transaction, connection, rows)
    except BaseException:
        connection.invalidate()  # no COMMIT follows, and the pool would get the open transaction
        raise


event.listen(Engine, "prepare_twophase", _write_before_commit)


def _has_failed(rows: ConnectionTable) -> bool:
    """A job from `after_commit` has no row that could show the rollback."""
    try:
        rows.execute("SELECT 1")
    except DBAPIError as error:
        return rows.read_code(error) == FAILED_TRANSACTION
    return False


def _choose_connection(transaction: SessionTransaction) -> Connection:
    """Returns the first connection with writes, or else the first."""
    uses = _connections[transaction]
    return max(uses, key=lambda connection: uses[connection].has_written)


def _write_jobs(transaction: SessionTransaction, connection: Connection, rows: ConnectionTable) -> None:
    if eager_mode.find_client():
        return
    jobs = _pending[transaction]
    _resolve_names(transaction.session, jobs.unwritten)
    for job in jobs.unwritten:
        prepare_job(job)
    if rows.write(encode_rows(jobs.unwritten, str(default.redis_client().store.address))):
        jobs.written, jobs.unwritten, jobs.connection = jobs.unwritten, [], connection
        jobs.has_failed = rows.has_failed


@event.listens_for(Session, "after_commit")
def _mark_committed(session: Session) -> None:
    """Stores nothing yet: an error in this event would leave the session unusable."""
    _committed.add(_innermost_transaction(session))


@event.listens_for(Session, "after_transaction_end")
def _release_jobs(session: Session, transaction: SessionTransaction) -> None:
    jobs = _pending.pop(transaction, None)
    if jobs is None or transaction not in _committed:
        return
    uses = dict(_connections.get(transaction, ()))
    if transaction.nested:
        _list_jobs(_innermost_transaction(session)).unwritten += jobs.unwritten
        return
    if uses and all(use.has_failed for use in uses.values()):
        for job in (*jobs.written, *jobs.unwritten):
            log_dropped(job)
        return
    if any(isinstance(each, Connection) and each.in_transaction() for each in (session.bind, *uses)):
        # No Python warning, because test fixtures work this way and want the jobs.
        logging.getLogger("leaseforge").warning(
            "enqueue_on_commit stores its jobs now, but the session's connection is still in a transaction. "
            "A rollback of that one does not remove them. Let the session begin and commit the transaction"
        )
    try:
        # A connection that the program keeps is not ours to use after a cancellation.
        if _is_async(session) and (jobs.connection is None or jobs.connection.closed):
            _await(_despite_cancellation(util.greenlet_spawn(_store_jobs, session, jobs)))
        else:
            _store_jobs(session, jobs)
    except LeaseforgeError as error:
        error.add_note("The database transaction is committed, but not all its jobs may be stored.")
        raise


def _store_jobs(session: Session, jobs: _Jobs) -> None:
    try:
        if jobs.has_failed:
            for job in jobs.written:
                log_dropped(job)
        elif jobs.connection is not None:
            _send_rows(jobs.connection, _find_target(session), jobs.written)
    finally:
        if jobs.unwritten and _is_async(session):
            _await(default.aenqueue_many(jobs.unwritten))
        elif jobs.unwritten:
            default.default_client().enqueue_many(jobs.unwritten)


def _send_rows(connection: Connection, target: Target, jobs: Sequence[NewJob[Any]]) -> None:
    is_idle = not (connection.closed or connection.invalidated or connection.in_transaction())
    sender = Sender(IdleConnectionTable(connection) if is_idle else PoolTable(connection.engine), target)
    answers = sender.send_commit(jobs, has_all_rows=True)
    sender.relay_if_due()
    for job in jobs:
        if job.receipt not in answers:
            log_dropped(job)
        elif stored := answers[job.receipt]:
            job_ref(job, stored.enqueued)  # raises for a refused job


async def _despite_cancellation(work: Awaitable[object]) -> None:
    """The rows are committed, so the jobs of a request that is cancelled now should not wait for a relay."""
    sending = asyncio.ensure_future(work)
    _sending.add(sending)  # the event loop keeps only a weak reference
    sending.add_done_callback(_sending.discard)
    await asyncio.wait([sending])  # unlike `shield`, this lets asyncio log an error that nobody waits for
    sending.result()
