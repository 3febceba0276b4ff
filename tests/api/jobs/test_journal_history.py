"""Jobs that Redis no longer has are read from and deleted in the Postgres journal."""

from collections.abc import AsyncIterator, Iterator

import pytest
import redis

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.migrate import migrate
from leaseforge.model.keys import queue_key
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import delete_account
from tests.api.conftest import Bearer, Client, serving
from tests.api.users.test_reused_names import add_ada
from tests.control.actions.limited import check_refusal, create_token
from tests.engine.features.journal.copies import copy_all
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import trim_call

JOB = {"type": "mail", "queue": "mail", "payload": {"to": "ada", "password": "1234"}, "tags": ["welcome"]}


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    server = PostgresServer()
    yield server
    server.close()


@pytest.fixture
async def journaled(store: Store, postgres: PostgresServer, admin: dict[str, str]) -> AsyncIterator[Client]:
    """A server whose journal is on."""
    await migrate(postgres.dsn())
    await store.run(enable_journal(max_entries=5000, when_full="refuse"))
    async with serving(store, PG_DSN=postgres.dsn()) as client:
        yield client


async def forgotten_job(
    journaled: Client, store: Store, postgres: PostgresServer, redis_client: "redis.Redis", who: dict[str, str]
) -> str:
    """A cancelled job that only Postgres has."""
    job_id = str((await journaled.post("/api/jobs", json=JOB, headers=who)).json()["id"])
    await journaled.post(f"/api/jobs/{job_id}/cancel", headers=who)
    await copy_all(store, postgres.dsn(), "mail")
    redis_client.zadd(queue_key("mail", "cancelled"), {job_id: 1})
    await store.run(trim_call("mail", age_ms=1))
    return job_id


async def test_a_job_that_redis_forgot_is_shown_and_deleted(
    journaled: Client,
    store: Store,
    postgres: PostgresServer,
    redis_client: "redis.Redis",
    admin: dict[str, str],
    bearer: Bearer,
) -> None:
    job_id = await forgotten_job(journaled, store, postgres, redis_client, admin)
    path = f"/api/jobs/{job_id}"

    shown = (await journaled.get(path, headers=admin)).json()
    without_payload = (await journaled.get(path, headers=bearer(Role.VIEWER))).json()
    listed = (await journaled.get("/api/jobs/history?type=mail&state=cancelled&limit=1", headers=admin)).json()
    own = (await journaled.get("/api/jobs/history", headers=bearer(Role.PRODUCER))).json()
    foreign = await journaled.get(path, headers=bearer(Role.PRODUCER))
    retried = await journaled.post(f"{path}/requeue", headers=admin)
    deleted = await journaled.delete(path, headers=admin)
    again = await journaled.delete(path, headers=admin)
    trail = (await journaled.get("/api/audit", headers=admin)).json()["items"]

    assert (shown["status"], shown["in_journal"], shown["payload_masked"]) == ("cancelled", True, True)
    assert shown["payload"]["to"] == "ada"
    assert shown["payload"]["password"] != "1234"
    assert "payload" not in without_payload
    assert [job["id"] for job in listed["items"]] == [job_id]
    assert own == {"items": [], "next": None}
    assert (foreign.status_code, retried.status_code) == (404, 404)
    assert (deleted.status_code, again.status_code) == (204, 404)
    assert (await journaled.get(path, headers=admin)).status_code == 404
    assert [entry["action"] for entry in trail[:2]] == ["job.delete", "job.delete"]


async def test_the_journal_keeps_to_the_callers_queues_and_own_jobs(journaled, store, postgres, redis_client, bearer):
    job_id = await store.run(store_unchecked_job(queue="mail", search=("order:zq4711",), created_by="producer"))
    await journaled.post(f"/api/jobs/{job_id}/cancel", headers=bearer(Role.ADMIN))
    others_id = await forgotten_job(journaled, store, postgres, redis_client, bearer(Role.ADMIN))
    limited = await create_token(store, ["shop"])

    own = await journaled.get("/api/jobs/history", headers=bearer(Role.PRODUCER))
    others = await journaled.get("/api/jobs/history?created_by=admin", headers=bearer(Role.PRODUCER))
    listed = await journaled.get("/api/jobs/history", headers=limited)
    unknown = await journaled.get("/api/jobs/history", headers=await create_token(store, ["new.*"]))
    by_prefix = await journaled.get("/api/jobs/history", headers=await create_token(store, ["ma*"]))

    assert (job_id in own.text, others_id in own.text, "zq4711" in own.text) == (True, False, True)
    assert others.json()["items"] == []
    assert (listed.json()["items"], unknown.json()["items"], len(by_prefix.json()["items"])) == ([], [], 2)
    for method in ("GET", "DELETE"):
        assert (await journaled.request(method, f"/api/jobs/{others_id}", headers=limited)).status_code == 404
    await check_refusal(store, await journaled.get("/api/jobs/history?queue=mail", headers=limited), "mail")


async def test_while_postgres_is_away_only_jobs_that_redis_lacks_fail(
    journaled: Client, postgres: PostgresServer, admin: dict[str, str]
) -> None:
    job_id = (await journaled.post("/api/jobs", json=JOB, headers=admin)).json()["id"]
    postgres.stop()

    there = await journaled.get(f"/api/jobs/{job_id}", headers=admin)
    unknown = await journaled.get("/api/jobs/00000000-0000-4000-8000-000000000001", headers=admin)
    postgres.start()

    assert there.status_code == 200
    assert (unknown.status_code, unknown.json()["type"]) == (503, "urn:leaseforge:problem:journal-unavailable")


async def test_new_account_does_not_find_the_history_of_a_deleted_one(journaled, store, postgres, admin):
    for _ in range(2):
        await store.run(delete_account("ada"))
        ada = await add_ada(journaled, store, Role.PRODUCER)
        job_id = (await journaled.post("/api/jobs", json=JOB, headers=ada)).json()["id"]
        await journaled.post(f"/api/jobs/{job_id}/cancel", headers=admin)
    await copy_all(store, postgres.dsn(), "mail")

    for query in ("", "from=2020-01-01T00:00:00", "created_by=ada", "created_by=ada%232"):
        found = (await journaled.get(f"/api/jobs/history?{query}", headers=ada)).json()
        assert [job["id"] for job in found["items"]] == [job_id]
