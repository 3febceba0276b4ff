"""Creates and updates the journal's tables."""

from importlib.resources import files

from leaseforge.features.journal.postgres import Connection, connect, transaction
from leaseforge.features.journal.tables import HAS_SEARCH_VALUES
from leaseforge.model.errors import JournalUnavailable

_LOCK = 4_713_200_641
"""Key of the advisory lock that two migrations at the same time share."""
_INDEX_LOCK = 4_713_200_642
_BUILD_S = 86_400.0
_IS_INDEX_VALID = "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('leaseforge.jobs_search')"
_BUILD_INDEX = (
    # An interrupted build leaves an invalid index.
    "DROP INDEX CONCURRENTLY IF EXISTS leaseforge.jobs_search",
    "CREATE INDEX CONCURRENTLY jobs_search ON leaseforge.jobs USING gin (leaseforge.search_values(record))"
    f" WHERE {HAS_SEARCH_VALUES}",
    "ANALYZE leaseforge.jobs",
)
_ADDITIVE = frozenset({"0002_steps", "0003_dead_jobs", "0004_search_fields"})
"""Migrations after which earlier releases still work. They are recorded with a negative version, because a program
refuses tables whose highest version it does not know."""


async def migrate(dsn: str) -> list[str]:
    """Creates or updates the tables in the schema `leaseforge` and returns the names of the applied migrations.

    Each migration is one transaction. Several processes may call it at the same time. Raises JournalUnavailable if
    Postgres cannot be reached, refuses a migration, or has the tables of a newer version.
    """
    async with connect(dsn) as connection:
        applied = await _apply_pending(connection)
        await check_schema(connection)
        await _build_search_index(connection, dsn)
    return applied


async def update_schema(connection: Connection) -> None:
    """Like `check_schema`, but first applies the pending migrations if all are additive. Builds no index.

    A rolling deploy can stop the last old writer before anyone has run `migrate`.
    """
    pending = await _find_pending(connection)
    if pending and _ADDITIVE.issuperset(pending):
        await _apply_pending(connection)
    await check_schema(connection)


async def _apply_pending(connection: Connection) -> list[str]:
    applied = []
    for version, (name, sql) in enumerate(_migrations(), start=1):
        async with transaction(connection):
            await connection.execute("SELECT pg_advisory_xact_lock($1)", _LOCK)
            if await _prepare(connection) < version:
                await connection.execute(sql)
                recorded = -version if name in _ADDITIVE else version
                await connection.execute("INSERT INTO leaseforge.migrations VALUES ($1, $2)", recorded, name)
                applied.append(name)
    return applied


async def _build_search_index(connection: Connection, dsn: str) -> None:
    """Builds it without blocking the writer, because a large table takes minutes. Another process may be doing it.

    Such a build cannot run in a transaction, and PgBouncer keeps a lock only in one. So it takes two connections.
    """
    async with connection.transaction():
        await connection.execute("SET LOCAL idle_in_transaction_session_timeout = 0")
        is_locked = await connection.fetchval("SELECT pg_try_advisory_xact_lock($1)", _INDEX_LOCK)
        if is_locked and not await connection.fetchval(_IS_INDEX_VALID):
            # The unnamed portal of the last query holds a snapshot, which the build would wait for.
            await connection.execute("SELECT")
            async with connect(dsn) as builder:
                for command in _BUILD_INDEX:
                    await builder.execute(command, timeout=_BUILD_S)


async def list_pending(dsn: str) -> list[str]:
    """Returns the names of the migrations that `migrate` would apply. Raises JournalUnavailable as it does."""
    async with connect(dsn) as connection:
        return await _find_pending(connection)


async def _find_pending(connection: Connection) -> list[str]:
    applied, version = await _read_versions(connection)
    if version > (known := len(_migrations())):
        raise JournalUnavailable(
            f"The journal's tables in Postgres have version {version}, but this program knows only {known}: "
            "update Leaseforge"
        )
    return [name for name, _ in _migrations()[applied:]]


async def check_schema(connection: Connection) -> None:
    """Raises JournalUnavailable if the tables are missing, or not those of this version."""
    if await _find_pending(connection):
        raise JournalUnavailable(
            "The journal's tables in Postgres are missing or old: run `leaseforge journal migrate`"
        )


async def _read_versions(connection: Connection) -> tuple[int, int]:
    """Returns the number of the last migration, and of the last one that is not additive; 0 if there is none."""
    if await connection.fetchval("SELECT to_regclass('leaseforge.migrations')") is None:
        return 0, 0
    versions = [0, *(row["version"] for row in await connection.fetch("SELECT version FROM leaseforge.migrations"))]
    return max(map(abs, versions)), max(versions)


async def _prepare(connection: Connection) -> int:
    version, _ = await _read_versions(connection)
    if version == 0:
        # IF NOT EXISTS would need the right to create a schema, also if the schema exists.
        if not await connection.fetchval("SELECT true FROM pg_namespace WHERE nspname = 'leaseforge'"):
            await connection.execute("CREATE SCHEMA leaseforge")
        await connection.execute(
            "CREATE TABLE IF NOT EXISTS leaseforge.migrations "
            "(version integer PRIMARY KEY, name text NOT NULL, applied_at timestamptz NOT NULL DEFAULT now())"
        )
    return version


def _migrations() -> list[tuple[str, str]]:
    """The names and texts of all migrations, in order."""
    folder = files("leaseforge.features.journal") / "migrations"
    found = sorted((file for file in folder.iterdir() if file.name.endswith(".sql")), key=lambda file: file.name)
    return [(file.name.removesuffix(".sql"), file.read_text("utf-8")) for file in found]
