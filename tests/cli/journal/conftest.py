"""An environment in which commands use Postgres."""

import asyncio
from itertools import count

import pytest

from tests.engine.features.journal.conftest import execute
from tests.engine.features.journal.postgres import PostgresServer

_numbers = count(1)


@pytest.fixture
def pg_dsn(postgres: PostgresServer, redis_url: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """The address of an empty database. The commands use it, and an empty Redis."""
    name = f"cli_{next(_numbers)}"
    asyncio.run(execute(postgres.dsn(), f"CREATE DATABASE {name}"))
    monkeypatch.setenv("LEASEFORGE_PG_DSN", postgres.dsn(name))
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)
    return postgres.dsn(name)
