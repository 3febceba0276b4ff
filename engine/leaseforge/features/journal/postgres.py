"""Connections to the journal's Postgres."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

from leaseforge.common.packages import install_command
from leaseforge.common.redaction import mask_error, redacted_text
from leaseforge.features.journal.url import URL_HELP, connect_arguments
from leaseforge.model.errors import JournalUnavailable

try:
    import asyncpg
except ModuleNotFoundError as error:
    message = f"the journal needs asyncpg, which is not installed: {install_command('postgres')}"
    raise ModuleNotFoundError(message, name="asyncpg") from error

Row = asyncpg.Record
if TYPE_CHECKING:
    Connection = asyncpg.Connection[Row]
else:
    Connection = asyncpg.Connection

_CONNECT_S = 10.0
_COMMAND_S = 60.0
_ERRORS = (asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError, OSError)
_CERTIFICATE_ADVICE = {
    10: "Renew the certificate, or check this machine's clock",
    62: "Use the host name from the certificate, or sslmode=verify-ca",
    64: "Use the host name from the certificate, or sslmode=verify-ca",
}
"""By OpenSSL's code: expired, another host name, another IP address."""
_CA_ADVICE = "Add sslrootcert=/path/to/ca.pem with your provider's CA file to the URL"
_POOL_SIZE = 4
_POOL_WAIT_S = 5.0
"""Longest wait for a connection of the pool."""
_POOL_STATEMENT_S = 5
SILENCE_S = 30.0
"""The machine of a transaction that sends nothing for this long counts as lost. Others wait this long for its locks."""
_OUR_TRANSACTIONS = 1_713_200_641
"""Key of an advisory lock that all our transactions share. Those of other programs are never ended."""
_END_SILENT_TRANSACTIONS = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE datname = current_database() AND usename = current_user AND wait_event_type = 'Client'
    AND state_change <= now() - make_interval(secs => $1)
    AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = $2)
"""


@asynccontextmanager
async def connect(dsn: str) -> AsyncIterator[Connection]:
    """Opens a connection for the `async with` block. Raises JournalUnavailable for all errors of Postgres in the block.

    Works with PgBouncer in transaction mode: it prepares no statements that outlive a transaction.
    """
    connection: Any = None
    try:
        connection = await _open(dsn, timeout=_CONNECT_S, command_timeout=_COMMAND_S)
        yield connection
    except _ERRORS as error:
        raise _to_journal_error(error) from error
    finally:
        if connection is not None:
            connection.terminate()


async def _open(dsn: str | None = None, **defaults: Any) -> Connection:
    try:
        connection: Connection = await asyncpg.connect(
            statement_cache_size=0, **defaults | connect_arguments(dsn or "")
        )
    except _ERRORS:
        raise
    except ValueError, OverflowError:
        # The texts of these errors can contain a part of the password.
        raise JournalUnavailable(f"The address of Postgres is invalid: {URL_HELP}") from None
    return connection


@asynccontextmanager
async def transaction(connection: Connection, *, statement_s: float | None = None) -> AsyncIterator[None]:
    """Runs the `async with` block in a transaction whose locks end soon if this machine is lost.

    Postgres itself would keep them until its TCP keepalive fails, by default after two hours.
    """
    timeouts_s = {"idle_in_transaction_session": SILENCE_S, "lock": SILENCE_S, "statement": statement_s}
    # Settings of the connection would not work with PgBouncer.
    settings = [f"SET LOCAL {name}_timeout = {seconds * 1000:.0f}" for name, seconds in timeouts_s.items() if seconds]
    try:
        async with connection.transaction():
            await connection.execute(
                "; ".join([*settings, f"SELECT pg_advisory_xact_lock_shared({_OUR_TRANSACTIONS})"])
            )
            yield
    except asyncpg.LockNotAvailableError:
        # A machine can also be lost between the messages of one statement. Postgres does not count that as idle.
        await connection.execute(_END_SILENT_TRANSACTIONS, SILENCE_S, _OUR_TRANSACTIONS)
        raise


class ConnectionPool:
    """Up to 4 connections for short reads and changes. Opens them when they are needed."""

    def __init__(self, dsn: str) -> None:
        self._dsn = dsn
        self._pool: Any = None

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Makes the pool usable in the `async with` block. Does not need Postgres yet."""
        self._pool = await asyncpg.create_pool(
            self._dsn,
            min_size=0,
            max_size=_POOL_SIZE,
            timeout=_POOL_WAIT_S,
            command_timeout=2 * _POOL_STATEMENT_S,
            connect=_open,
        )
        try:
            yield
        finally:
            self._pool.terminate()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Connection]:
        """Runs the `async with` block in a transaction. Each of its statements may take 5 seconds.

        Raises JournalUnavailable for all errors of Postgres in the block.
        """
        try:
            connection = await self._pool.acquire(timeout=_POOL_WAIT_S)
            try:
                async with transaction(connection, statement_s=_POOL_STATEMENT_S):
                    yield connection
            finally:
                await self._pool.release(connection)
        except _ERRORS as error:
            raise _to_journal_error(error) from error


def _to_journal_error(error: Exception) -> JournalUnavailable:
    # Postgres and asyncpg quote values of the URL. After a wrong separator, a value includes `password=...`.
    mask_error(error, _ERRORS, redacted_text)
    return JournalUnavailable(explain(error))


def explain(error: Exception) -> str:
    """Returns what is wrong and what to do."""
    match error:
        case asyncpg.UndefinedTableError() | asyncpg.InvalidSchemaNameError():
            return "Postgres has no tables for the journal: run `leaseforge journal migrate`"
        case ssl.SSLCertVerificationError():
            advice = _CERTIFICATE_ADVICE.get(error.verify_code, _CA_ADVICE)
            return f"The certificate of Postgres is not trusted: {error.verify_message.rstrip('.')}. {advice}"
        case ssl.SSLError():
            return f"TLS to Postgres failed ({error.reason}): check sslmode and the certificate files in the URL"
        case asyncpg.ClientConfigurationError() if "root certificate" in str(error):
            return f"The certificate of Postgres cannot be checked. {_CA_ADVICE}, or sslrootcert=system for a public CA"
        case asyncpg.TargetServerAttributeNotMatched():
            return "No Postgres server of the URL matches target_session_attrs: the journal needs the primary"
        case asyncpg.PostgresError() if str(error).startswith(("unrecognized configuration", "unsupported startup")):
            return f"Postgres refused an option: {error}. Remove it from the URL"
        case asyncpg.ClientConfigurationError():
            return f"The address of Postgres is invalid: {str(error).splitlines()[0]}; {URL_HELP}"
        case asyncpg.QueryCanceledError():
            return "Postgres did not finish in time: search for less, for example one type or a shorter time"
        case asyncpg.LockNotAvailableError():
            return (
                f"Another session has locked the journal's tables for {SILENCE_S:g} s. "
                "If that goes on, find it in pg_stat_activity"
            )
        case asyncpg.PostgresError():
            return f"Postgres refused a command: {error}"
        case _:
            return f"Postgres cannot be reached: {str(error) or 'no answer in time'}"
