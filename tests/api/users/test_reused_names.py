"""A new account with the name of a deleted one is not the creator of the old account's jobs."""

import json

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import run_schedule
from leaseforge_auth import keys
from leaseforge_auth.access.jobs import is_creator
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import create_account, declare_account, delete_account, read_account
from leaseforge_auth.sessions.cookies import session_cookie
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_auth.tokens.jwt import TokenKeys
from tests.api.conftest import PASSWORD_HASH, SECRET
from tests.api.support import claim_next, settle

RESULT = {"next_page_token": "abc"}


async def add_ada(client, store, role, origin="api", credential="access token"):
    """Returns the headers of the new account."""
    if origin == "settings":
        await store.run(declare_account("ada", password_hash=PASSWORD_HASH, roles=[role]))
    else:
        await store.run(create_account("ada", password_hash=PASSWORD_HASH, roles=[role], origin=origin))
    account = await store.run(read_account("ada"))
    token = TokenKeys([SECRET]).issue("ada", epoch=account.epoch, ttl_s=600)
    if credential == "personal token":
        headers = {"Authorization": f"Bearer {token}"}
        token = (await client.post("/api/tokens", json={"name": "a", "role": role}, headers=headers)).json()["token"]
    return {"Authorization": f"Bearer {token}"}


async def run_job(client, store, headers):
    job = (await client.post("/api/jobs", json={"type": "page", "payload": ["rome"]}, headers=headers)).json()
    await settle(store, await claim_next(store, "default"), Outcome.COMPLETE, result=json.dumps(RESULT).encode())
    return job["id"]


@pytest.fixture
async def old_job(client, store):
    job_id = await run_job(client, store, await add_ada(client, store, Role.PRODUCER))
    await store.run(delete_account("ada"))
    return job_id


@pytest.mark.parametrize(("origin", "credential"), [("api", "access token"), ("settings", "personal token")])
async def test_new_producer_has_only_its_own_jobs(client, store, old_job, origin, credential):
    ada = await add_ada(client, store, Role.PRODUCER, origin, credential)
    new_job = await run_job(client, store, ada)

    assert (await client.get(f"/api/jobs/{new_job}", headers=ada)).json()["result"] == RESULT
    assert (await client.get(f"/api/jobs/{old_job}", headers=ada)).status_code == 404
    assert (await client.post(f"/api/jobs/{old_job}/signals", json={"name": "go"}, headers=ada)).status_code == 404
    for query in (
        "",
        "arguments=rome",
        "created_by=ada",
        "created_since=2020-01-01T00:00:00Z",
        "q=created:>2020-01-01",
    ):
        assert [job["id"] for job in (await client.get(f"/api/jobs?{query}", headers=ada)).json()["items"]] == [new_job]


async def test_new_operator_gets_the_old_result_with_masks(client, store, old_job):
    ada = await add_ada(client, store, Role.OPERATOR)

    assert (await client.get(f"/api/jobs/{old_job}", headers=ada)).json()["result"] == {"next_page_token": "[masked]"}


async def test_session_of_a_new_account_is_not_the_creator(client, store, old_job):
    await add_ada(client, store, Role.PRODUCER)
    cookie = session_cookie(is_secure=False, root_path="", max_age_s=60)
    sessions = Sessions(store, cookie=cookie, idle_s=60, absolute_s=60)
    session = await sessions.create(await store.run(read_account("ada")))

    assert not is_creator(await sessions.read(session.id), await store.run(get_job(old_job)))


async def test_new_producer_does_not_own_later_jobs_of_the_old_schedules(client, store):
    old = await add_ada(client, store, Role.OPERATOR)
    await client.put("/api/schedules/report", json={"cron": "0 3 * * *", "job": {"type": "page"}}, headers=old)
    await store.run(delete_account("ada"))
    ada = await add_ada(client, store, Role.PRODUCER)

    await store.run(run_schedule("report"))
    job = await claim_next(store, "default")

    assert (await client.get(f"/api/jobs/{job.id}", headers=ada)).status_code == 404
    assert (await client.get("/api/jobs", headers=ada)).json()["items"] == []


async def test_each_account_with_a_name_has_its_own_creator_and_idempotency_keys(client, store):
    creators = []
    for _ in range(3):
        ada = await add_ada(client, store, Role.PRODUCER)
        job = (await client.post("/api/jobs", json={"type": "page"}, headers=ada | {"Idempotency-Key": "1"})).json()
        creators.append((await client.get(f"/api/jobs/{job['id']}", headers=ada)).json()["created_by"])
        await store.run(delete_account("ada"))

    assert creators == ["ada", "ada#2", "ada#3"]


async def test_actions_of_a_new_account_are_no_repeats_of_the_old_ones(client, store, admin):
    job = {"type": "page"}
    await client.put("/api/schedules/report", json={"cron": "0 3 * * *", "overlap": "allow", "job": job}, headers=admin)
    batch = (await client.post("/api/batches", json={"then": job, "jobs": [job]}, headers=admin)).json()["id"]
    job_id = (await client.post("/api/jobs", json=job | {"queue": "mail"}, headers=admin)).json()["id"]
    runs, operations, states = set(), set(), []

    for _ in range(2):
        ada = await add_ada(client, store, Role.OPERATOR) | {"Idempotency-Key": "1"}
        runs.add((await client.post("/api/schedules/report/run", headers=ada)).json()["job_id"])
        bulk = await client.post("/api/bulk", json={"action": "retry", "q": "state:dead"}, headers=ada)
        operations.add(bulk.json()["id"])
        await client.post(f"/api/batches/{batch}/jobs", json={"jobs": [{"type": "member"}]}, headers=ada)
        await settle(store, await claim_next(store, "mail"), Outcome.FAIL, max_attempts=1)
        states.append((await client.post(f"/api/jobs/{job_id}/retry", headers=ada)).json()["status"])
        await store.run(delete_account("ada"))

    members = (await client.get("/api/jobs?type=member", headers=admin)).json()["items"]
    assert (len(runs), len(operations), len(members), states) == (2, 2, 2, ["ready", "ready"])


async def test_account_that_redis_lost_keeps_its_jobs(client, store, redis_client):
    job_id = await run_job(client, store, await add_ada(client, store, Role.PRODUCER))
    redis_client.delete(keys.account("ada"))

    ada = await add_ada(client, store, Role.PRODUCER)

    assert (await client.get(f"/api/jobs/{job_id}", headers=ada)).json()["result"] == RESULT
