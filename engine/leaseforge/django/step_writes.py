"""Reports what the function of a step writes with Django's connections."""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from leaseforge.django.connections import own_transactions, postgres_connections
from leaseforge.guards.open_writes import StepWrites, is_write

_IDLE = 0
"""The status of a psycopg connection between two transactions."""


class ConnectionWatcher:
    """A `StepWatcher` for the connections of this thread."""

    def __init__(self, step: StepWrites) -> None:
        self._step = step
        with ExitStack() as stack:
            for connection in own_transactions():
                stack.enter_context(connection.execute_wrapper(self._note_query))
                step.pending[connection] = partial(_has_more_hooks, connection, len(connection.run_on_commit))
            for connection in postgres_connections():
                # `execute_wrapper` would remove a wrapper that the program adds when the connection opens.
                connection.execute_wrappers.insert(0, self._watch_commit)
                stack.callback(connection.execute_wrappers.remove, self._watch_commit)
            self._wrappers = stack.pop_all()

    def close(self) -> None:
        """Removes the wrappers."""
        self._wrappers.close()

    def has_unsent_changes(self, *, is_parallel: bool) -> bool:
        """Django sends each change at once."""
        return False

    def _note_query(self, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
        result = execute(sql, *args)
        if is_write(sql):
            self._step.pending[self] = lambda: True  # the task has opened the block, so the step cannot commit it
        return result

    def _watch_commit(self, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
        connection, cursor, commits = args[-1]["connection"], args[-1]["cursor"], self._step.commits
        if getattr(getattr(connection.connection, "info", None), "transaction_status", _IDLE) == _IDLE:
            commits.begin(connection)
        try:
            result = execute(sql, *args)
        except Exception as error:
            if commits.note_error(connection, error.__cause__) and connection.in_atomic_block:
                connection.on_commit(partial(commits.note_commit, connection))
            raise
        commits.note_statement(connection, has_changed_rows=cursor.rowcount != 0 and is_write(sql))
        return result


def _has_more_hooks(connection: Any, count: int) -> bool:
    """A rollback also drops the functions of `on_commit`, which store jobs or may do so."""
    return any(not getattr(hook, "is_done", False) for _, hook, *_ in connection.run_on_commit[count:])
