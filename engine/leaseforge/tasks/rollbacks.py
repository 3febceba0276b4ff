"""Notices when `Continue` rolls back a transaction of Django or SQLAlchemy. It imports neither first."""

import sys
from contextlib import closing, suppress
from functools import cache
from typing import Any

from leaseforge.tasks.current import current_run
from leaseforge.tasks.django_connections import is_in_test_transaction, own_transactions

_IDLE, _IN_TRANSACTION = 0, 2
"""Values of libpq's transaction status."""


class Rollbacks:
    """Watches the transactions that are open now. Create it in the thread that creates the `Continue`."""

    def __init__(self) -> None:
        self._has_sqlalchemy_loss = False
        self._open = [_DjangoTransaction(each) for each in own_transactions().values() if _has_django_work(each)]
        if "sqlalchemy.engine" in sys.modules:
            _listen("sqlalchemy.engine", "Engine", "rollback", _check_connection)
        if "sqlalchemy.orm" in sys.modules:
            _listen("sqlalchemy.orm", "Session", "after_rollback", _check_session)

    @property
    def has_lost_writes(self) -> bool:
        """True if a transaction with writes was rolled back since."""
        return self._has_sqlalchemy_loss or any(transaction.is_rolled_back for transaction in self._open)

    def note_loss(self) -> None:
        """Notes that SQLAlchemy rolls back writes."""
        self._has_sqlalchemy_loss = True


class _DjangoTransaction:
    """Django has no signal for a rollback, but it replaces its list of functions for `on_commit`."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._callbacks = connection.run_on_commit
        self._is_committed = False
        if not is_in_test_transaction(connection):  # the test may count the functions, and they never run
            connection.on_commit(self._mark_committed)

    def _mark_committed(self) -> None:
        self._is_committed = True

    @property
    def is_rolled_back(self) -> bool:
        """A commit replaces the list too. A savepoint that succeeds keeps it."""
        return not self._is_committed and self._connection.run_on_commit is not self._callbacks


def _has_django_work(connection: Any) -> bool:
    """The functions of `on_commit` count too, because they may enqueue jobs."""
    return bool(connection.run_on_commit) or _has_written(connection.vendor, connection.connection) is not False


@cache
def _listen(module: str, cls: str, event: str, listener: object) -> None:
    """Only from the first `Continue` on, so that other programs pay nothing."""
    sys.modules["sqlalchemy.event"].listen(getattr(sys.modules[module], cls), event, listener)


def _check_connection(connection: Any) -> None:
    if (rollbacks := _current_rollbacks()) is not None:
        with suppress(Exception):  # the connection may be lost
            vendor, pooled = connection.dialect.name, connection.connection
            if _has_written(vendor, pooled.driver_connection if vendor == "sqlite" else pooled.dbapi_connection):
                rollbacks.note_loss()


def _check_session(session: Any) -> None:
    """Changes that are not flushed have not reached a connection."""
    if (rollbacks := _current_rollbacks()) is not None and (session.new or session.dirty or session.deleted):
        rollbacks.note_loss()


def _current_rollbacks() -> Rollbacks | None:
    run = current_run()
    return None if run is None else run.open_checks().rollbacks


def _has_written(vendor: str, connection: Any) -> bool | None:
    """Asks a DB-API connection whether its transaction may have written. None if the database cannot tell."""
    with suppress(Exception):
        if vendor == "sqlite":
            return bool(connection.in_transaction and connection.total_changes)
        if vendor == "postgresql":
            status = getattr(getattr(connection, "info", None), "transaction_status", _IN_TRANSACTION)
            if status != _IN_TRANSACTION:  # a query would wait for a running one
                return False if status == _IDLE else None
            with closing(connection.cursor()) as cursor:
                cursor.execute("SELECT txid_current_if_assigned()")
                return cursor.fetchone()[0] is not None
    return None
