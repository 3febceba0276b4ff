"""Reports what the function of a step writes with SQLAlchemy. It imports no part that the program has not.

The asyncio API sends the same events, with the context variables of the caller.
"""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from leaseforge.guards.lost_retries import checks_of
from leaseforge.guards.open_writes import StepWrites, current_step, is_write, note_write
from leaseforge.tasks.context import RunState
from leaseforge.tasks.current import current_run

type _Sessions = WeakKeyDictionary[Any, StepWrites | None]
"""The sessions of an attempt, each with the step that last used it."""
_in_transaction_of_job: WeakSet[Any] = WeakSet()
"""The connections whose transaction a job has begun. Others belong to a test, which never commits."""


class SessionWatcher:
    """A `StepWatcher` for the sessions of the attempt. The listeners below report the statements."""

    def __init__(self, step: StepWrites) -> None:
        run = current_run()
        self.step = step
        self.sessions = WeakKeyDictionary() if run is None else _list_sessions(run)
        self.before_flush: dict[object, Callable[[], bool]] | None = None
        self.earlier_changes = self._find_unflushed(lambda user: user is None or not user.is_running)

    def close(self) -> None:
        """The listeners stay."""

    def has_unsent_changes(self, *, is_parallel: bool) -> bool:
        """Returns whether a session has changes of the step that it has not flushed."""
        return bool(self._find_unflushed(lambda user: user is self.step or not is_parallel) - self.earlier_changes)

    def _find_unflushed(self, accepts_user: Callable[[StepWrites | None], bool]) -> set[object]:
        sessions = [session for session, step in list(self.sessions.items()) if accepts_user(step)]
        return {change for session in sessions for change in _list_changes(session)}


def watch_sqlalchemy() -> bool:
    """Listens to SQLAlchemy if the program uses it. Call it before a task runs, which may begin a transaction first."""
    if (engine := getattr(sys.modules.get("sqlalchemy"), "Engine", None)) is None:
        return False
    _listen_to_engines(engine)
    if session := getattr(sys.modules.get("sqlalchemy.orm"), "Session", None):
        _listen_to_sessions(session)
    return True


@cache
def _listen_to_engines(engine: type) -> None:
    listen = sys.modules["sqlalchemy.event"].listen
    listen(engine, "begin", _note_begin)
    # If a task has imported SQLAlchemy, no test has begun a transaction, and the task's own went unseen.
    listen(engine, "after_cursor_execute", partial(_note_statement, is_imported_by_task=current_run() is not None))
    listen(engine, "handle_error", _note_error)
    listen(engine, "commit", _note_commit)


@cache
def _listen_to_sessions(session: type) -> None:
    listen = sys.modules["sqlalchemy.event"].listen
    listen(session, "after_transaction_create", _note_session)
    listen(session, "after_attach", _note_session)
    listen(session, "before_flush", _begin_flush, insert=True)  # before the listeners that change more fields
    listen(session, "after_flush", _end_flush)


def _note_begin(connection: Any) -> None:
    if current_run() is None:
        _in_transaction_of_job.discard(connection)
    else:
        _in_transaction_of_job.add(connection)


def _note_statement(connection: Any, cursor: Any, sql: str, *_: object, is_imported_by_task: bool) -> None:
    if (step := current_step.get()) is None:
        return
    needs_commit = is_write(sql) and not _is_autocommit(connection)
    if connection.dialect.name == "postgresql":
        step.commits.note_statement(
            connection.get_transaction(), has_changed_rows=needs_commit and cursor.rowcount != 0
        )
    if not needs_commit:
        return
    if is_imported_by_task or connection in _in_transaction_of_job:
        transactions = [connection.get_transaction()]
    else:
        sessions = list(watcher.sessions) if (watcher := _current_watcher()) else []
        transactions = [session.get_transaction() for session in sessions if session.bind is connection]
    for transaction in filter(None, transactions):
        note_write(transaction, partial(getattr, transaction, "is_active"))


def _note_error(context: Any) -> None:
    if (step := current_step.get()) is not None and context.connection is not None:
        step.commits.note_error(context.connection.get_transaction(), context.original_exception)


def _note_commit(connection: Any) -> None:
    if (step := current_step.get()) is not None:
        step.commits.note_commit(connection.get_transaction())


def _is_autocommit(connection: Any) -> bool:
    pooled = connection.connection
    if connection.dialect.name == "sqlite":
        return not pooled.driver_connection.in_transaction
    with suppress(AttributeError, NotImplementedError):  # since SQLAlchemy 2.0.43, and not in every dialect
        return bool(connection.dialect.detect_autocommit_setting(pooled.dbapi_connection))
    return getattr(pooled.dbapi_connection, "autocommit", False) is True


def _note_session(session: Any, _subject: object) -> None:
    if (run := current_run()) is not None:
        _list_sessions(run)[session] = current_step.get()


def _begin_flush(session: Any, *_: object) -> None:
    """A query of a step may flush the changes that the task made before it. A replay makes those again."""
    if (watcher := _current_watcher()) is not None:
        is_from_task = watcher.earlier_changes and _list_changes(session) <= watcher.earlier_changes
        watcher.before_flush = watcher.step.pending.copy() if is_from_task else None


def _end_flush(*_: object) -> None:
    if (watcher := _current_watcher()) is not None and watcher.before_flush is not None:
        watcher.step.pending, watcher.before_flush = watcher.before_flush, None


def _current_watcher() -> SessionWatcher | None:
    watchers = () if (step := current_step.get()) is None else step.watchers
    return next((watcher for watcher in watchers if isinstance(watcher, SessionWatcher)), None)


def _list_sessions(run: RunState) -> _Sessions:
    sessions: _Sessions = checks_of(run).notes.setdefault(__name__, WeakKeyDictionary())
    return sessions


def _list_changes(session: Any) -> set[object]:
    """Identifies each change that a session has not sent to its database."""
    changes: set[object] = {id(row) for row in (*session.new, *session.deleted)}
    for row in (*session.new, *session.dirty):
        for attribute in sys.modules["sqlalchemy"].inspect(row).attrs:
            added, _, deleted = attribute.history
            changes.update((id(row), attribute.key, id(value)) for value in (*added, *deleted))
    return changes
