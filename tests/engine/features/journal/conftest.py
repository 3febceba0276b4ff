"""Queues with a journal. One Postgres server a session, one database with the journal's tables a test."""

from collections.abc import AsyncIterator, Iterator
from itertools import count

import asyncpg
import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.changes import read_changes
from leaseforge.features.journal.migrate import migrate
from leaseforge.features.journal.postgres import Connection
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import audit_restored
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.live_queue import LiveQueue

_numbers = count(1)


@pytest.fixture
def live_queue(redis_url: str) -> Iterator[LiveQueue]:
    """A queue in an empty database. It must be whole after the test, also if Redis lost data."""
    with LiveQueue(redis_url) as queue:
        yield queue
        audit_restored(queue)


@pytest.fixture
async def empty_dsn(postgres: PostgresServer) -> AsyncIterator[str]:
    """The address of an empty database."""
    name = f"test_{next(_numbers)}"
    await execute(postgres.dsn(), f"CREATE DATABASE {name}")
    yield postgres.dsn(name)
    await execute(postgres.dsn(), f"DROP DATABASE {name} WITH (FORCE)")


async def execute(dsn: str, command: str) -> None:
    connection = await asyncpg.connect(dsn)
    await connection.execute(command)
    await connection.close()


@pytest.fixture
async def dsn(empty_dsn: str) -> str:
    """The address of a database with the journal's tables."""
    await migrate(empty_dsn)
    return empty_dsn


@pytest.fixture
async def database(dsn: str) -> AsyncIterator[Connection]:
    """A connection to the same database."""
    connection = await asyncpg.connect(dsn)
    yield connection
    await connection.close()


@pytest.fixture
def journal(live_queue: LiveQueue) -> LiveQueue:
    """The journal is on, and one scheduled job has been read from it."""
    live_queue.add(delay_ms=600_000)
    live_queue.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    live_queue.run(read_changes(live_queue.name, ""))
    return live_queue


@pytest.fixture
async def journal_dsn(store: Store, dsn: str) -> str:
    """The address of the journal's database. The journal is on in Redis."""
    await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
    return dsn
