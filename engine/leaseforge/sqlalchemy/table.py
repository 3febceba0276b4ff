"""The table in a database of SQLAlchemy. With an asyncio driver, all calls must run in SQLAlchemy's greenlet."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, Dialect, Engine, Pool, PoolProxiedConnection, util
from sqlalchemy.engine.interfaces import IsolationLevel
from sqlalchemy.engine.mock import MockConnection
from sqlalchemy.exc import DBAPIError

from leaseforge.transactions.dialects import DIALECTS, POSTGRES
from leaseforge.transactions.sender import Sender, Target
from leaseforge.transactions.table import READ_COMMITTED, Table, TableState, fetch_rows

_states: WeakKeyDictionary[Dialect, TableState] = WeakKeyDictionary()
"""An engine shares its dialect only with the copies that `execution_options` makes."""


class _EngineTable(Table):
    fix = "Call leaseforge.sqlalchemy.create_jobs_table in a migration"

    def __init__(self, engine: Engine) -> None:
        dialect = engine.dialect
        super().__init__(DIALECTS[dialect.name], _states.setdefault(dialect, TableState()), dialect.paramstyle)
        self._engine = engine
        self._is_psycopg = dialect.driver == "psycopg" and not dialect.is_async

    @property
    def can_join_statements(self) -> bool:
        return self._is_psycopg or self._engine.dialect.driver == "psycopg2"

    def execute_apart(self, *statements: str) -> None:
        with _open_own_pool(self._engine) as pool, closing(pool.connect()) as pooled:
            for sql in statements:
                self._run(pooled, sql)

    def _run(self, pooled: PoolProxiedConnection, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        driver = self._engine.dialect.loaded_dbapi
        try:
            # psycopg's usual cursor takes values for only one statement.
            cursor = (
                driver.ClientCursor(pooled.dbapi_connection) if self._is_psycopg and ";" in sql else pooled.cursor()
            )
            if values:
                cursor.execute(sql, tuple(values))
            else:
                cursor.execute(sql)
            rows = fetch_rows(cursor, sql)
            cursor.close()
        except driver.Error as error:
            raise DBAPIError.instance(None, None, error, driver.Error, dialect=self._engine.dialect) from error
        return rows


class ConnectionTable(_EngineTable):
    """The table, in the transaction of a connection."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection.engine)
        self._pooled = connection.connection

    @property
    def is_in_transaction(self) -> bool:
        """See `Table`."""
        return getattr(self._pooled.dbapi_connection, "autocommit", False) is not True

    def execute(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See `Table`."""
        return self._run(self._pooled, sql, values)


class IdleConnectionTable(ConnectionTable):
    """The table, through a connection that the program keeps after its commit."""

    is_in_transaction = False

    def execute(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See `Table`."""
        try:
            if self.dialect is POSTGRES:
                self._run(self._pooled, READ_COMMITTED)
            rows = self._run(self._pooled, sql, values)
        except DBAPIError:
            self._pooled.rollback()
            raise
        self._pooled.commit()
        return rows


class PoolTable(_EngineTable):
    """The table, through a pool. It holds no connection while Redis answers."""

    is_in_transaction = False

    def __init__(self, engine: Engine, pool: Pool | None = None) -> None:
        super().__init__(engine)
        self._pool = pool or engine.pool

    def execute(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See `Table`."""
        with closing(self._pool.connect()) as pooled:
            try:
                if self.dialect is POSTGRES:
                    return self._run_on_postgres(pooled, sql, values)
                rows = self._run(pooled, sql, values)
                pooled.commit()
            except BaseException:
                if self.dialect is POSTGRES:  # it may be left with our isolation level
                    pooled.invalidate()
                raise
        return rows

    def _run_on_postgres(self, pooled: Any, sql: str, values: Sequence[object]) -> Sequence[Any]:
        """Autocommit saves BEGIN and COMMIT. asyncpg needs them, or a pooler parts a statement from its preparation."""
        pooled.commit()  # a listener of the pool may have begun a transaction
        is_joined = self.can_join_statements
        level: IsolationLevel = "AUTOCOMMIT" if is_joined else "READ COMMITTED"
        self._engine.dialect.set_isolation_level(pooled.dbapi_connection, level)
        rows = self._run(pooled, f"{READ_COMMITTED}; {sql}" if is_joined else sql, values)
        pooled.commit()
        self._engine.dialect.reset_isolation_level(pooled.dbapi_connection)
        return rows


def has_table_support(bind: Engine | Connection | MockConnection) -> bool:
    """Returns whether the database can hold the table."""
    return bind.dialect.name in DIALECTS


def relay(engine: Engine, target: Target) -> int | None:
    """A `Relay` for one engine."""

    def send() -> int | None:
        with _open_own_pool(engine) as pool:
            return Sender(PoolTable(engine, pool), target, is_worker=True).relay()

    return asyncio.run(util.greenlet_spawn(send)) if engine.dialect.is_async else send()


@contextmanager
def _open_own_pool(engine: Engine) -> Iterator[Pool]:
    """The engine's pool may be exhausted, or belong to another event loop."""
    pool = engine.pool.recreate()
    try:
        yield pool
    finally:
        pool.dispose()
