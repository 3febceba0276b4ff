"""The table in a database of Django. It is no model, so it needs no app, and no router or signal sees it."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from django.db import connections

from leaseforge.client.django_aliases import declared_databases
from leaseforge.transactions.dialects import DIALECTS, SQLITE
from leaseforge.transactions.sender import Sender, Target
from leaseforge.transactions.table import Table, TableRefused, TableState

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
        self.can_join_statements = not settings["OPTIONS"].get("server_side_binding")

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
            self._cursor.execute(sql, values or None)
            return list(self._cursor.fetchall()) if sql.lstrip().startswith("SELECT") else ()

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
    """A `Relay` for one database."""
    connection: Any = connections.create_connection(alias)
    table = find_table(connection)
    # A database in memory belongs to a test. Django never closes a connection to it.
    if table is None or (table.dialect is SQLITE and connection.is_in_memory_db()):
        return None
    with closing(connection):
        return Sender(table, target, is_worker=True).relay()
