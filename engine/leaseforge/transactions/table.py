"""The table of pending jobs. A framework only supplies the connection."""

import logging
from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import batched, chain
from typing import Any

import msgspec

from leaseforge.model.job_request import Durability
from leaseforge.transactions.dialects import (
    FAILED_TRANSACTION,
    HAS_OTHER_OWNER,
    INSERT_FROM_JSON,
    MYSQL,
    POSTGRES,
    TABLE_NAME,
    Dialect,
)
from leaseforge.transactions.rows import NewRow, Row

MAX_ROWS = 100
"""The most rows with their jobs in one statement or reply."""
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
"""For our own transactions on Postgres. A serializable one that reads the table would abort those of the program."""
_MAX_INSERT_BYTES = 1024 * 1024
"""MySQL closes the connection for a statement over `max_allowed_packet`."""
_MAX_CACHED_ROWS = 10
"""psycopg parses a statement with over 50 values again at each call. One JSON value avoids that."""
_MAX_JSON_JOB_BYTES = 512
"""With larger jobs, JSON costs Postgres more than it saves psycopg."""
_COLUMNS = Row._fields[1:]
_SAVEPOINT = "SAVEPOINT leaseforge"
_log = logging.getLogger("leaseforge")


class TableRefused(Exception):
    """The database has refused a statement on the table. The transaction is still usable."""

    def __init__(self, message: object, code: object = None) -> None:
        super().__init__(str(message).partition("\n")[0])
        self.code = code


@dataclass
class TableState:
    """The state of one database's table in this process."""

    name: str | None = None
    """The qualified name, once the table is found."""
    is_new: bool = False
    """A transaction has created the table, and may still roll back."""
    relayed_at: dict[frozenset[Durability], float] = field(default_factory=dict)
    """One time for each set of confirmed durabilities. With a shared time, ordinary commits would take every turn."""
    paused_until: float = 0
    """After an outage, commits send no left rows before this time."""
    reported_at: float | None = None
    """When a relay has last logged a row that stays."""
    logged_codes: set[object] = field(default_factory=set)


class Table(ABC):
    """The table, through one connection. Rows come in the order of their ids."""

    fix: str
    """The advice in the log for creating the table in advance."""

    def __init__(self, dialect: Dialect, state: TableState, paramstyle: str) -> None:
        self.dialect, self.state, self._paramstyle = dialect, state, paramstyle
        [self._mark] = _list_marks(1, paramstyle)
        self.has_failed = False
        """`write` has found that Postgres will roll back, because the program has caught an earlier error."""

    @property
    @abstractmethod
    def is_in_transaction(self) -> bool:
        """False if each statement commits by itself."""

    @property
    @abstractmethod
    def can_join_statements(self) -> bool:
        """On Postgres: whether one call of `execute` takes several statements with values."""

    @abstractmethod
    def execute(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """Returns the rows of a statement. The cause of an error is that of the driver.

        It uses the driver's cursor, so that the program's query counts and query logs do not change.
        """

    @abstractmethod
    def execute_apart(self, *statements: str) -> None:
        """Runs statements on a new connection."""

    def execute_alone(self, sql: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """`execute` after the commit. On Postgres, the statement must run with `READ_COMMITTED`."""
        return self.execute(sql, values)

    # In the program's transaction

    def write(self, rows: Sequence[NewRow], *, is_first: bool = True) -> bool:
        """Inserts rows, and creates the table if needed. Returns False, and logs once, if the database refuses.

        `is_first` is False if the transaction has written rows before.
        """
        try:
            self._write(rows, needs_savepoint=is_first or self.state.is_new)
        except TableRefused as error:
            self.log_refusal(error)
            return False
        except Exception as error:
            if self.read_code(error) != FAILED_TRANSACTION:
                raise
            self.has_failed = True
        return True

    def _write(self, rows: Sequence[NewRow], *, needs_savepoint: bool) -> None:
        if name := self.state.name:
            try:
                return self._insert(name, rows, needs_savepoint=needs_savepoint)
            except TableRefused as error:
                if error.code not in self.dialect.missing_codes:
                    raise
                self.state.name = None
        name = self.create(is_migration=False)
        # A role that could only insert would leave rows that no process sends, or that are sent repeatedly.
        self._attempt(f"DELETE FROM {name} WHERE receipt IS NULL AND 1 = 0")
        self._insert(name, rows, needs_savepoint=True)
        self.state.name = name
        return None

    def _insert(self, name: str, rows: Sequence[NewRow], *, needs_savepoint: bool) -> None:
        """Many savepoints would slow Postgres down. After its first row, a transaction has a lock on the table."""
        largest = max((len(row[-1]) for row in rows), default=0) + 1
        for number, page in enumerate(batched(rows, min(MAX_ROWS, _MAX_INSERT_BYTES // largest) or 1, strict=False)):
            sql, values = self._prepare_insert(name, page)
            if number == 0 and (needs_savepoint or self.dialect is not POSTGRES):
                self._attempt(sql, values)
            else:
                self.execute(sql, values)

    def _prepare_insert(self, name: str, rows: Sequence[NewRow]) -> tuple[str, Sequence[object]]:
        is_psycopg = self.dialect is POSTGRES and self._paramstyle == "pyformat"
        if is_psycopg and len(rows) > _MAX_CACHED_ROWS and all(len(row[-1]) <= _MAX_JSON_JOB_BYTES for row in rows):
            return INSERT_FROM_JSON.format(table=name, rows=self._mark), [msgspec.json.encode(rows).decode()]
        return _build_insert(name, len(rows), self._paramstyle), list(chain.from_iterable(rows))

    def create(self, *, is_migration: bool = True) -> str:
        """Creates the table if it is missing, and returns its qualified name. Raises TableRefused."""
        if not (found := self.execute(self.dialect.find)):
            raise TableRefused("the search path has no schema")
        [(name, exists)] = found
        if exists:
            return str(name)
        sql = self.dialect.create.format(table=name)
        if self.dialect is MYSQL:
            self._create_apart(sql)
        elif self.dialect is POSTGRES and not is_migration and self.execute(HAS_OTHER_OWNER)[0][0]:
            raise TableRefused("it is missing, and another role owns the tables of this database")
        else:
            self.state.is_new |= self.is_in_transaction
            self._attempt(sql)
        return str(name)

    def _create_apart(self, sql: str) -> None:
        """MySQL would commit the program's transaction, which may also hold a lock on the name."""
        try:
            self.execute_apart("SET SESSION lock_wait_timeout = 1", sql)
        except Exception as error:
            raise TableRefused(error.__cause__ or error, self.read_code(error)) from error

    def _attempt(self, sql: str, values: Sequence[object] = ()) -> None:
        """Runs a statement so that a refusal does not end the transaction. Raises TableRefused."""
        needs_savepoint = self.dialect is POSTGRES and self.is_in_transaction
        is_joined = needs_savepoint and self.can_join_statements
        if needs_savepoint and not is_joined:
            self.execute(_SAVEPOINT)
        try:
            self.execute(f"{_SAVEPOINT}; {sql}; RELEASE {_SAVEPOINT}" if is_joined else sql, values)
        except Exception as error:
            code = self.read_code(error)
            if code not in self.dialect.missing_codes and code not in self.dialect.refusals:
                raise
            if needs_savepoint:
                self.execute(f"ROLLBACK TO {_SAVEPOINT}")
                self.execute(f"RELEASE {_SAVEPOINT}")
            raise TableRefused(error.__cause__, code) from error
        if needs_savepoint and not is_joined:
            self.execute(f"RELEASE {_SAVEPOINT}")

    def log_refusal(self, error: TableRefused) -> None:
        """Logs an error for the first refusal of each kind."""
        if error.code not in self.state.logged_codes:
            self.state.logged_codes.add(error.code)
            fix = f"{self.fix}, and grant this role SELECT, INSERT and DELETE on the table"
            _log.error(
                "cannot write to the table %s: %s. Such jobs are stored after the commit, and a crash can lose them. "
                "%s",
                *(TABLE_NAME, error, self.dialect.refusals.get(error.code) or fix),
            )

    def read_code(self, error: Exception) -> object:
        """Returns the database's code for an error of `execute`, or None."""
        return error.__cause__ and self.dialect.read_code(error.__cause__)

    # After the commit

    def find_ids(self, receipts: Collection[str]) -> dict[str, int]:
        """Returns the ids of the rows that exist, by their receipts."""
        ids = dict(self._select("receipt, id", *self._match(receipts)))
        self.state.is_new = False
        return ids

    def read_earlier(self, lines: Collection[int], ids: Collection[int]) -> list[Row]:
        """Returns up to MAX_ROWS other rows of these lines, up to the last of these ids."""
        return self._read(f"line IN ({_join(lines)}) AND id < {max(ids):d} AND id NOT IN ({_join(ids)})")

    def read_page(self, after_id: int) -> list[Row]:
        """Returns up to MAX_ROWS rows."""
        return self._read(f"id > {after_id:d}")

    def delete(self, receipts: Collection[str]) -> None:
        """Deletes the rows that still exist."""
        if (name := self._find_name()) is None:
            return
        condition, values = self._match(receipts)
        sql = f"{self.dialect.delete.format(table=name)} {condition}"
        if self.dialect is POSTGRES and not self.is_in_transaction:
            # Does not wait for the disk. If a crash brings the row back, its receipt covers the repeat.
            sql += " AND set_config('synchronous_commit', 'off', true) = 'off'"
        self.execute_alone(sql, values)

    def _read(self, condition: str) -> list[Row]:
        rows = self._select(", ".join(Row._fields), f"{condition} ORDER BY id LIMIT {MAX_ROWS}")
        return list(map(Row._make, rows))

    def _select(self, columns: str, condition: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """A missing table has no rows."""
        if (name := self._find_name()) is None:
            return ()
        try:
            return self.execute_alone(f"SELECT {columns} FROM {name} WHERE {condition}", values)
        except Exception as error:
            if self.read_code(error) not in self.dialect.missing_codes:
                raise
            self.state.name = None
            return ()

    def _find_name(self) -> str | None:
        if self.state.name:
            return self.state.name
        return next((name for name, exists in self.execute(self.dialect.find) if exists), None)

    def _match(self, receipts: Collection[str]) -> tuple[str, list[str]]:
        if self.dialect is POSTGRES:  # its drivers are slow with many values, and prepare each new statement
            return f"receipt = ANY(string_to_array({self._mark}, ','))", [",".join(receipts)]
        return f"receipt IN ({', '.join(_list_marks(len(receipts), self._paramstyle))})", list(receipts)


def fetch_rows(cursor: Any, sql: str) -> Sequence[Any]:
    """Returns the rows of a statement that has run. It may follow `READ_COMMITTED`."""
    if not sql.removeprefix(f"{READ_COMMITTED}; ").lstrip().startswith("SELECT"):
        return ()
    if sql.startswith(READ_COMMITTED) and cursor.description is None:
        cursor.nextset()  # psycopg starts at the first result, and psycopg2 has only the last
    return list(cursor.fetchall())


@lru_cache(maxsize=256)
def _build_insert(name: str, count: int, paramstyle: str) -> str:
    marks = batched(_list_marks(count * len(_COLUMNS), paramstyle), len(_COLUMNS), strict=True)
    return f"INSERT INTO {name} ({', '.join(_COLUMNS)}) VALUES ({'), ('.join(map(', '.join, marks))})"


def _list_marks(count: int, paramstyle: str) -> list[str]:
    if paramstyle == "numeric_dollar":
        return [f"${number + 1}" for number in range(count)]
    return ["?" if paramstyle == "qmark" else "%s"] * count


def _join(numbers: Collection[int]) -> str:
    return ", ".join(f"{number:d}" for number in numbers)
