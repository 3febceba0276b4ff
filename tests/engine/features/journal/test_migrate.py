"""Migrations create the tables once, whoever runs them, and refuse tables of a newer version."""

import asyncio
from importlib.resources import files

import asyncpg
import pytest
from msgspec.msgpack import encode

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.migrate import list_pending, migrate
from leaseforge.features.journal.postgres import connect
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.errors import JournalUnavailable
from leaseforge.store.async_store import Store
from tests.engine.features.journal.conftest import execute
from tests.engine.features.journal.test_writer import writing
from tests.releases.add import MIGRATIONS_TABLE
from tests.support import eventually

MIGRATIONS = ["0001_jobs", "0002_steps", "0003_dead_jobs", "0004_search_fields"]


async def test_several_processes_migrate_at_once_and_each_migration_runs_once(empty_dsn: str) -> None:
    applied = await asyncio.gather(*(migrate(empty_dsn) for _ in range(4)))

    # The lock covers one migration, so any of the processes may apply the next one.
    assert sorted(name for names in applied for name in names) == MIGRATIONS
    assert all(names == sorted(names) for names in applied)
    assert await migrate(empty_dsn) == []


async def test_owner_of_a_prepared_schema_needs_no_right_on_the_database(empty_dsn: str) -> None:
    await execute(empty_dsn, "CREATE ROLE schema_owner LOGIN; CREATE SCHEMA leaseforge AUTHORIZATION schema_owner")

    assert await migrate(empty_dsn.replace("//postgres@", "//schema_owner@")) == MIGRATIONS


async def test_tables_of_a_newer_version_are_refused(dsn: str, store: Store) -> None:
    connection = await asyncpg.connect(dsn)
    await connection.execute("INSERT INTO leaseforge.migrations VALUES (99, 'from_the_future')")
    await connection.close()

    for refused in (migrate(dsn), reconcile(store, dsn)):
        with pytest.raises(JournalUnavailable, match=r"version 99.*update Leaseforge"):
            await refused


async def test_old_tables_are_refused_until_they_are_migrated(empty_dsn: str, store: Store) -> None:
    first = (files("leaseforge.features.journal") / "migrations" / "0001_jobs.sql").read_text()
    await execute(empty_dsn, f"{MIGRATIONS_TABLE}{first} INSERT INTO leaseforge.migrations VALUES (1, '0001_jobs')")

    with pytest.raises(JournalUnavailable, match="run `leaseforge journal migrate`"):
        await reconcile(store, empty_dsn)

    assert await migrate(empty_dsn) == MIGRATIONS[1:]


async def create_tables_of_1_6(dsn: str) -> None:
    await execute(dsn, MIGRATIONS_TABLE)
    for version, name in ((1, "0001_jobs"), (-2, "0002_steps")):
        await execute(dsn, (files("leaseforge.features.journal") / "migrations" / f"{name}.sql").read_text())
        await execute(dsn, f"INSERT INTO leaseforge.migrations VALUES ({version}, '{name}')")


async def test_a_migration_waits_for_a_running_writer_without_a_deadlock(empty_dsn: str) -> None:
    await create_tables_of_1_6(empty_dsn)

    async with connect(empty_dsn) as writer:
        async with writer.transaction():
            await writer.execute("SELECT FROM leaseforge.cursors FOR UPDATE")
            migration = asyncio.create_task(migrate(empty_dsn))
            await eventually(lambda: writer.fetchval("SELECT true FROM pg_locks WHERE NOT granted"))
            await writer.execute("DELETE FROM leaseforge.jobs")

        assert await migration == MIGRATIONS[2:]


async def test_a_writer_updates_the_tables_of_1_6_and_copies(empty_dsn: str, store: Store) -> None:
    await create_tables_of_1_6(empty_dsn)
    await store.run(enable_journal(max_entries=1_000_000, when_full="refuse"))

    async with writing(store, empty_dsn), connect(empty_dsn) as connection:
        await eventually(lambda: connection.fetchval("SELECT true FROM leaseforge.setting"))

    assert await list_pending(empty_dsn) == []


async def test_missing_tables_are_explained(empty_dsn: str, store: Store) -> None:
    with pytest.raises(JournalUnavailable, match="run `leaseforge journal migrate`"):
        await reconcile(store, empty_dsn)


async def test_an_unreachable_postgres_is_explained_without_the_password() -> None:
    with pytest.raises(JournalUnavailable, match="Postgres cannot be reached") as caught:
        await migrate("postgresql://someone:hunter2@127.0.0.1:1/nowhere")

    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("address", "problem"),
    [
        ("mysql://user:hunter2@host/database", "postgresql://"),
        ("postgresql://user:hunter2#@host/database", "%2F"),
        ("postgresql://user:hunter2/@host/database", "%2F"),
        ("postgresql://user:x?hunter2@host/database", "%2F"),
        ("postgresql://user:hunter2@127.0.0.1:99999/database", "postgresql://"),
        ("postgresql://user:hunter2@host/database?sslmode=some", "must be one of: disable"),
    ],
)
async def test_an_invalid_address_is_explained_without_the_password(address: str, problem: str) -> None:
    with pytest.raises(JournalUnavailable, match=problem) as caught:
        await migrate(address)

    assert "hunter2" not in str(caught.value)


async def test_an_interrupted_build_of_the_search_index_is_repeated(dsn: str, database) -> None:
    index = "indexrelid = 'leaseforge.jobs_search'::regclass"
    await database.execute(f"UPDATE pg_index SET indisvalid = false WHERE {index}")

    await migrate(dsn)

    assert await database.fetchval(f"SELECT indisvalid FROM pg_index WHERE {index}")


@pytest.mark.parametrize(
    ("record", "values"),
    [
        (encode({"search": b'["a:1","b:\\"\\u00e4"]'}), ["a:1", 'b:"\u00e4']),
        (encode({f"f{n}": b"x" * 40**n for n in range(4)} | {"search": b'["a:1"]'}), ["a:1"]),
        (encode({f"f{n}": b"" for n in range(20)} | {"search": b'["a:1"]'}), ["a:1"]),
        (encode({"error": encode({"search": b'["no"]'}), "search": b'["a:1"]'}), ["a:1"]),
        (encode({"type": b"mail"}), None),
        (encode({"search": b"\xff["}), None),
        (encode({"search": b"7"}), None),
        (encode({"x" * 40: b"", "search": b"["}), None),
        (b"", None),
    ],
)
async def test_postgres_reads_the_search_fields_of_any_record(database, record, values) -> None:
    assert await database.fetchval("SELECT leaseforge.search_values($1)", record) == values
