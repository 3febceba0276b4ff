"""Enqueues jobs when a SQLAlchemy session commits. Needs SQLAlchemy 2, which Leaseforge does not install."""

from __future__ import annotations

import asyncio
import logging
import sys
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary, WeakSet

from sqlalchemy import Connection, event, util
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from leaseforge.client.default import aenqueue_many, default_client
from leaseforge.model.errors import BadInput, FieldProblem, LeaseforgeError
from leaseforge.model.jobs import NewJob
from leaseforge.tasks.step_writes import note_write

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session

__all__ = ["enqueue_on_commit"]

_ASYNCIO_EXTENSION = "sqlalchemy.ext.asyncio"
"""Used only if the program has imported it, because it needs greenlet."""
_await = getattr(util, "await_", None) or util.await_only  # renamed in SQLAlchemy 2.1

_pending: WeakKeyDictionary[SessionTransaction, list[NewJob[Any]]] = WeakKeyDictionary()
_committed: WeakSet[SessionTransaction] = WeakSet()
_connections: WeakKeyDictionary[SessionTransaction, WeakSet[Connection]] = WeakKeyDictionary()
"""Weak, so that a session that is never closed still returns its connections to the pool."""
_storing: set[asyncio.Task[object]] = set()


def enqueue_on_commit(
    session: Session | AsyncSession | scoped_session[Any] | async_scoped_session[Any], job: NewJob[Any]
) -> None:
    """Stores a job with the default client after the session commits. Create the job with `task.job(...)`.

    A rollback drops the job, and so does a rollback to a savepoint from before this call. Begins a transaction if the
    session has none. With an `AsyncSession`, the commit awaits Redis and does not block the event loop.

    The commit raises the errors of `Client.enqueue_many`, but the transaction stays committed. The job is lost if the
    process dies between the commit and the write to Redis. This call raises only BadInput.
    """
    if not isinstance(job, NewJob):
        raise BadInput([FieldProblem("job", "must be created with task.job(...) or named_job(...)")])
    sync_session = _sync_session(session)
    _pending.setdefault(_innermost_transaction(sync_session), []).append(job)
    outermost = sync_session.get_transaction()
    note_write(outermost, lambda: sync_session.get_transaction() is outermost)


def _sync_session(session: object) -> Session:
    extension = sys.modules.get(_ASYNCIO_EXTENSION)
    if isinstance(session, scoped_session) or (extension and isinstance(session, extension.async_scoped_session)):
        session = session()
    if extension and isinstance(session, extension.AsyncSession):
        session = session.sync_session
    if not isinstance(session, Session):
        raise BadInput([FieldProblem("session", f"must be a Session or an AsyncSession, not {type(session).__name__}")])
    return session


def _innermost_transaction(session: Session) -> SessionTransaction:
    return session.get_nested_transaction() or session.get_transaction() or session.begin()


@event.listens_for(Session, "after_begin")
def _note_connection(_session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    _connections.setdefault(transaction, WeakSet()).add(connection)


@event.listens_for(Session, "after_commit")
def _mark_committed(session: Session) -> None:
    """Stores nothing yet: an error in this event would leave the session unusable."""
    _committed.add(_innermost_transaction(session))


@event.listens_for(Session, "after_transaction_end")
def _release_jobs(session: Session, transaction: SessionTransaction) -> None:
    jobs, connections = _pending.pop(transaction, None), _connections.pop(transaction, ())
    if not jobs or transaction not in _committed:
        return
    if transaction.nested:
        _pending.setdefault(_innermost_transaction(session), []).extend(jobs)
        return
    if any(isinstance(each, Connection) and each.in_transaction() for each in (session.bind, *connections)):
        # No Python warning, because test fixtures work this way and want the jobs.
        logging.getLogger("leaseforge").warning(
            "enqueue_on_commit stores its jobs now, but the session's connection is still in a transaction. "
            "A rollback of that one does not remove them. Let the session begin and commit the transaction"
        )
    extension = sys.modules.get(_ASYNCIO_EXTENSION)
    try:
        if extension and extension.async_session(session) is not None:
            _await(_store_despite_cancellation(jobs))
        else:
            default_client().enqueue_many(jobs)
    except LeaseforgeError as error:
        error.add_note("The database transaction is committed, but its jobs may not be stored.")
        raise


async def _store_despite_cancellation(jobs: list[NewJob[Any]]) -> None:
    """The rows are committed, so a request that is cancelled now must not lose its jobs."""
    storing = asyncio.create_task(aenqueue_many(jobs))
    _storing.add(storing)  # the event loop keeps only a weak reference
    storing.add_done_callback(_storing.discard)
    await asyncio.wait([storing])  # unlike `shield`, this lets asyncio log an error that nobody waits for
    storing.result()
