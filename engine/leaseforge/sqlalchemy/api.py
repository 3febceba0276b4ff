"""The functions that a program calls."""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

from sqlalchemy import Connection, Engine, text
from sqlalchemy.engine.mock import MockConnection
from sqlalchemy.orm import Session, scoped_session
lazy from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_scoped_session

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import NewJob, copy_job
from leaseforge.model.validation import check_job
from leaseforge.sqlalchemy.framework import relays
from leaseforge.sqlalchemy.sessions import ASYNCIO_EXTENSION, add_job
from leaseforge.sqlalchemy.table import ConnectionTable, has_table_support, relay
from leaseforge.transactions.dialects import DIALECTS, TABLE_NAME
from leaseforge.transactions.table import TableRefused


def enqueue_on_commit(
    session: Session | AsyncSession | scoped_session[Any] | async_scoped_session[Any], job: NewJob[Any]
) -> None:
    """Commits a job together with the session's rows. Create the job with `task.job(...)`.

    The commit writes the job to a table, and then stores it with the default client. After a crash or an outage of
    Redis, it is sent later: see `relay_from`. A rollback drops the job, and so does a rollback to a savepoint from
    before this call. Begins a transaction if the session has none. With an `AsyncSession`, the commit awaits Redis.

    This call raises only BadInput. The commit can raise IdempotencyConflict, but the transaction stays committed.
    """
    if not isinstance(job, NewJob):
        raise BadInput([FieldProblem("job", "must be created with task.job(...) or named_job(...)")])
    add_job(_sync_session(session), check_job(copy_job(job)))


def relay_from(engine: Engine | AsyncEngine) -> None:
    """Lets a worker send the jobs that a crash or an outage leaves in this database. Raises BadInput.

    Call it in a module that the worker imports. Without it, such jobs wait for the next commit of a job.
    """
    sync_engine = getattr(engine, "sync_engine", engine)
    if not isinstance(sync_engine, Engine):
        raise BadInput([FieldProblem("engine", f"must be an Engine or an AsyncEngine, not {type(engine).__name__}")])
    if has_table_support(sync_engine):
        relays.append((str(sync_engine.url.set(query={})), partial(relay, sync_engine)))


def create_jobs_table(connection: Connection | MockConnection) -> None:
    """Creates the table of `enqueue_on_commit`, unless it exists. Raises BadInput, and the errors of the database.

    The first commit of a job does the same. Call this in a migration if the application's role may not create tables.
    With Alembic's `--sql`, it adds the statement to the script.
    """
    if not isinstance(connection, Connection | MockConnection):
        raise BadInput([FieldProblem("connection", f"must be a Connection, not {type(connection).__name__}")])
    if not has_table_support(connection):
        raise BadInput([FieldProblem("connection", "must lead to Postgres, MySQL, MariaDB or SQLite")])
    if isinstance(connection, MockConnection):
        connection.execute(text(DIALECTS[connection.dialect.name].create.format(table=TABLE_NAME)))
        return
    if not connection.in_transaction():
        connection.begin()  # as `execute` would, so that `commit` has an effect
    try:
        ConnectionTable(connection).create()
    except TableRefused as error:
        raise error.__cause__ or error from None


def _sync_session(session: object) -> Session:
    extension = sys.modules.get(ASYNCIO_EXTENSION)
    if isinstance(session, scoped_session) or (extension and isinstance(session, extension.async_scoped_session)):
        session = session()
    if extension and isinstance(session, extension.AsyncSession):
        session = session.sync_session
    if not isinstance(session, Session):
        raise BadInput([FieldProblem("session", f"must be a Session or an AsyncSession, not {type(session).__name__}")])
    return session
