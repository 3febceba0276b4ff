"""A server with LEASEFORGE_PG_DSN copies jobs to Postgres, and tells when it cannot."""

from collections.abc import Iterator

import pytest
import redis

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.migrate import migrate
from leaseforge.store.async_store import Store
from tests.api.conftest import Client, serving
from tests.engine.features.journal.postgres import PostgresServer
from tests.support import eventually


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    server = PostgresServer()
    yield server
    server.close()


async def test_a_request_can_wait_for_postgres(
    client: Client, store: Store, admin: dict[str, str], postgres: PostgresServer
) -> None:
    job = {"type": "echo", "queue": "mail", "durability": "journal"}
    refused = await client.post("/api/jobs", json=job, headers=admin)
    await migrate(postgres.dsn())
    await store.run(enable_journal(max_entries=5000, when_full="refuse"))

    async with serving(store, PG_DSN=postgres.dsn()) as server:
        stored = await server.post("/api/jobs", json=job, headers=admin)
        bulk = await server.post("/api/jobs/bulk", json={"jobs": [job]}, headers=admin)
        metrics = (await server.get("/metrics")).text
        health = (await server.get("/api/system/health", headers=admin)).json()
        ready = await server.get("/ready")

    assert (refused.status_code, refused.json()["errors"][0]["field"]) == (400, "durability")
    assert (stored.status_code, bulk.status_code) == (201, 200)
    assert "leaseforge_journal_leader 1.0" in metrics
    assert "leaseforge_journal_behind_seconds" in metrics
    assert (health["journal"]["when_full"], health["journal"]["error"]) == ("refuse", None)
    assert ready.json() == {"status": "ready", "redis": "ok"}


async def test_while_postgres_is_away_the_server_is_ready_but_degraded(
    store: Store, admin: dict[str, str], postgres: PostgresServer, redis_client: "redis.Redis"
) -> None:
    postgres.stop()
    async with serving(store, PG_DSN=postgres.dsn()) as server:

        async def is_degraded() -> bool:
            answer = await server.get("/ready")
            assert answer.status_code == 200
            return bool(answer.json() == {"status": "degraded", "redis": "ok", "journal": "failing"})

        await eventually(is_degraded)
        health = (await server.get("/api/system/health", headers=admin)).json()
        accepted = await server.post("/api/jobs", json={"type": "echo"}, headers=admin)
    postgres.start()

    assert (health["status"], health["findings"][0]["kind"]) == ("degraded", "journal_failing")
    assert "Postgres cannot be reached" in health["journal"]["error"]
    assert accepted.status_code == 201
