"""The table in a database of Django. It is not a model, so it needs no app. Routers and signals do not see it."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing, nullcontext
from typing import Any

from django.db import connections

from leaseforge.django.aliases import declared_databases
from leaseforge.transactions.dialects import DIALECTS, POSTGRES, SQLITE
from leaseforge.transactions.sender import Sender, Target
from leaseforge.transactions.table import READ_COMMITTED, Table, TableRefused, TableState, fetch_rows

_states: defaultdict[object, TableState] = defaultdict(TableState)


class DjangoTable(Table):
    """The table, through one of Django's connections."""

    fix = "Add 'leaseforge.django' to INSTALLED_APPS, run `manage.py migrate`"

    def __init__(self, connection: Any) -> None:
        settings = connection.settings_dict
        super().__init__(DIALECTS[connection.vendor], _states[connection.alias, settings["NAME"]], "format")
        self._connection = connection
        self._cursor: Any = None
        self._cursor_owner: object = None
        """The driver's connection. A new cursor for each job would add a quarter to the cost of its row."""

    @property
    def can_join_statements(self) -> bool:
        """See `Table`."""
        return not (self._connection.settings_dict["OPTIONS"].get("server_side_binding") or self._is_in_pipeline)

    @property
    def _is_in_pipeline(self) -> bool:
        return bool(getattr(getattr(self._connection.connection, "pgconn", None), "pipeline_status", False))

    @property
    def is_in_transaction(self) -> bool:
        """See `Table`."""
        return not self._connection.get_autocommit()

    def execute(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See `Table`."""
        connection = self._connection
        if self._cursor is None or self._cursor_owner is not connection.connection:
            self._cursor, self._cursor_owner = connection.cursor().cursor, connection.connection
        with connection.wrap_database_errors:
            # In a pipeline of psycopg, the end of an inner one raises the error of a statement.
            with connection.connection.pipeline() if self._is_in_pipeline else nullcontext():
                self._cursor.execute(sql, values or None)
            return fetch_rows(self._cursor, sql)

    def execute_alone(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See `Table`."""
        if self.dialect is not POSTGRES or self.is_in_transaction:
            return self.execute(sql, values)
        if self.can_join_statements:
            return self.execute(f"{READ_COMMITTED}; {sql}", values)
        try:
            self.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
            return self.execute(sql, values)
        finally:
            self.execute("COMMIT")

    def execute_apart(self, *statements: str) -> None:
        """See `Table`."""
        with closing(connections.create_connection(self._connection.alias)) as other:
            for sql in statements:
                DjangoTable(other).execute(sql)


def find_table(connection: Any) -> DjangoTable | None:
    """Returns None if the database cannot hold the table."""
    return DjangoTable(connection) if connection.vendor in DIALECTS else None


def list_aliases() -> list[str]:
    """Returns the databases that can have rows."""
    return [alias for alias in declared_databases() if alias in connections]


def create_table(using: str, **_: Any) -> None:
    """Runs after `migrate`, whose role may be the only one that can create tables."""
    if using in list_aliases() and (table := find_table(connections[using])):
        try:
            table.create()
        except TableRefused as error:
            table.log_refusal(error)


def relay(alias: str, target: Target) -> int | None:
    """A `Relay` for one database. It closes all connections of its thread, because signals can open further ones."""
    connection: Any = connections[alias]
    table = find_table(connection)
    # A database in memory belongs to a test. Django never closes a connection to it.
    if table is None or (table.dialect is SQLITE and connection.is_in_memory_db()):
        return None
    try:
        return Sender(table, target, is_worker=True).relay()
    finally:
        connections.close_all()
