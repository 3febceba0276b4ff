"""Finds the writes that the function of a step does not commit with Django or SQLAlchemy.

A stored step never runs again, so its writes must not roll back. This module imports neither library first.
"""

import re
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any, Self
from weakref import WeakSet

from leaseforge.django.connections import has_database, own_transactions, postgres_connections
from leaseforge.guards.failed_commits import FailedCommits
from leaseforge.tasks.current import current_run

_COMMENTS_AND_STRINGS = re.compile(r"--[^\n]*|/\*.*?\*/|'[^']*'", re.DOTALL)
_WRITE = re.compile(
    r"""(?:^|;) [\s(]* (?: INSERT | UPDATE | DELETE | MERGE | REPLACE | TRUNCATE | CALL | ALTER | DROP | NOTIFY
                         | CREATE (?!\s+TEMP) ) \b
      | [()] \s* (?: INSERT \s+ INTO | UPDATE \s | DELETE \s+ FROM | MERGE \s+ INTO )  # in or after WITH""",
    re.IGNORECASE | re.VERBOSE,
)

_IDLE = 0
"""The status of a psycopg connection between two transactions."""

_current: ContextVar[StepWrites | None] = ContextVar("step_writes", default=None)
_in_transaction_of_job: WeakSet[Any] = WeakSet()
"""The connections of SQLAlchemy whose transaction a job has begun. Others belong to a test, which never commits."""


class StepWrites:
    """Watches the function of one step. Enter it around the call, in the task's thread.

    `sessions` has the attempt's sessions, each with the step that last used it.
    """

    def __init__(self) -> None:
        run = current_run() if watch_sqlalchemy() else None
        self.sessions: Any = {} if run is None else run.open_checks().sessions
        self.pending: dict[object, Callable[[], bool]] = {}
        """For each transaction with writes of the step: whether it is still open."""
        self.before_flush: dict[object, Callable[[], bool]] | None = None
        self.earlier_changes = self._find_unflushed(lambda step: step is None or not step.is_running)
        self.commits = FailedCommits()
        self.is_running = True

    def __enter__(self) -> Self:
        self._django_wrappers = self._wrap_django() if has_database() else None
        _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        self.is_running = False
        _current.set(None)
        if self._django_wrappers is not None:
            self._django_wrappers.close()

    def _wrap_django(self) -> ExitStack:
        with ExitStack() as stack:
            for connection in own_transactions():
                stack.enter_context(connection.execute_wrapper(self._note_django_query))
                self.pending[connection] = partial(_has_more_hooks, connection, len(connection.run_on_commit))
            for connection in postgres_connections():
                # `execute_wrapper` would remove a wrapper that the program adds when the connection opens.
                connection.execute_wrappers.insert(0, self._watch_django_commit)
                stack.callback(connection.execute_wrappers.remove, self._watch_django_commit)
            return stack.pop_all()

    def is_uncommitted(self, *, is_parallel: bool) -> bool:
        """Returns whether a rollback would undo a part of the step. `is_parallel`: other steps are running."""
        if self._find_unflushed(lambda step: step is self or not is_parallel) - self.earlier_changes:
            return True
        return bool(self.pending) and any(is_open() for is_open in list(self.pending.values()))

    def _find_unflushed(self, accepts_user: Callable[[StepWrites | None], bool]) -> set[object]:
        if not self.sessions:
            return set()
        sessions = [session for session, step in list(self.sessions.items()) if accepts_user(step)]
        return {change for session in sessions for change in _list_changes(session)}

    def _note_django_query(self, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
        result = execute(sql, *args)
        if _is_write(sql):
            self.pending["django"] = lambda: True  # the task has opened the block, so the step cannot commit it
        return result

    def _watch_django_commit(self, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
        connection, cursor = args[-1]["connection"], args[-1]["cursor"]
        if getattr(getattr(connection.connection, "info", None), "transaction_status", _IDLE) == _IDLE:
            self.commits.begin(connection)
        try:
            result = execute(sql, *args)
        except Exception as error:
            if self.commits.note_error(connection, error.__cause__) and connection.in_atomic_block:
                connection.on_commit(partial(self.commits.note_commit, connection))
            raise
        self.commits.note_statement(connection, has_changed_rows=cursor.rowcount != 0 and _is_write(sql))
        return result


def note_write(transaction: object, is_open: Callable[[], bool]) -> None:
    """Notes work that waits for a commit. The running step is not stored if `is_open` is true when it returns."""
    if (step := _current.get()) is not None:
        step.pending[transaction] = is_open


def _is_write(sql: object) -> bool:
    return _WRITE.search(_COMMENTS_AND_STRINGS.sub(" ", str(sql))) is not None


def _has_more_hooks(connection: Any, count: int) -> bool:
    """A rollback also drops the functions of `on_commit`, which store jobs or may do so."""
    return any(not getattr(hook, "is_done", False) for _, hook, *_ in connection.run_on_commit[count:])


# SQLAlchemy. Its asyncio API sends the same events, with the context variables of the caller.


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
    if (step := _current.get()) is None:
        return
    needs_commit = _is_write(sql) and not _is_autocommit(connection)
    if connection.dialect.name == "postgresql":
        step.commits.note_statement(
            connection.get_transaction(), has_changed_rows=needs_commit and cursor.rowcount != 0
        )
    if not needs_commit:
        return
    if is_imported_by_task or connection in _in_transaction_of_job:
        transactions = [connection.get_transaction()]
    else:
        transactions = [session.get_transaction() for session in list(step.sessions) if session.bind is connection]
    for transaction in filter(None, transactions):
        note_write(transaction, partial(getattr, transaction, "is_active"))


def _note_error(context: Any) -> None:
    if (step := _current.get()) is not None and context.connection is not None:
        step.commits.note_error(context.connection.get_transaction(), context.original_exception)


def _note_commit(connection: Any) -> None:
    if (step := _current.get()) is not None:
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
        run.open_checks().sessions[session] = _current.get()


def _begin_flush(session: Any, *_: object) -> None:
    """A query of a step may flush the changes that the task made before it. A replay makes those again."""
    if (step := _current.get()) is not None:
        is_from_task = step.earlier_changes and _list_changes(session) <= step.earlier_changes
        step.before_flush = step.pending.copy() if is_from_task else None


def _end_flush(*_: object) -> None:
    if (step := _current.get()) is not None and step.before_flush is not None:
        step.pending, step.before_flush = step.before_flush, None


def _list_changes(session: Any) -> set[object]:
    """Identifies each change that a session has not sent to its database."""
    changes: set[object] = {id(row) for row in (*session.new, *session.deleted)}
    for row in (*session.new, *session.dirty):
        for attribute in sys.modules["sqlalchemy"].inspect(row).attrs:
            added, _, deleted = attribute.history
            changes.update((id(row), attribute.key, id(value)) for value in (*added, *deleted))
    return changes
