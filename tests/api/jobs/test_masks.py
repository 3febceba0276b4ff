"""A mask is never a result for the job's creator, and is never stored as a value."""

import json

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge_auth.access.permissions import Role
from tests.api.support import claim_next, settle
from tests.support.secret_values import SECRETS

RESULT = {"next_page_token": "abc", "token_usage": {"total": 5}}


@pytest.mark.parametrize("creator", [Role.PRODUCER, Role.OPERATOR])
async def test_only_the_creator_gets_the_real_result(client, bearer, store, creator):
    job = (await client.post("/api/jobs", json={"type": "page"}, headers=bearer(creator))).json()
    await settle(store, await claim_next(store, "default"), Outcome.COMPLETE, result=json.dumps(RESULT).encode())

    own, other = [
        (await client.get(f"/api/jobs/{job['id']}", headers=bearer(role))).json() for role in (creator, Role.ADMIN)
    ]

    assert (own["result"], "result_masked" in own) == (RESULT, False)
    assert (other["result"], other["result_masked"]) == (RESULT | {"next_page_token": "[masked]"}, True)


@pytest.mark.parametrize("payload", [payload for payload, _ in SECRETS[:3]])
async def test_no_route_stores_a_payload_that_was_read_with_masks(client, admin, payload):
    read = (await client.post("/api/jobs", json={"type": "a", "payload": payload}, headers=admin)).json()
    copy = {"type": "a", "payload": read["payload"]}
    requests = [
        ("POST", "/api/jobs", copy, "payload"),
        ("POST", "/enqueue", copy, "payload"),
        ("POST", "/api/jobs/bulk", {"jobs": [{"type": "a"}, copy]}, "jobs[1].payload"),
        ("POST", "/api/batches", {"jobs": [copy], "then": {"type": "a"}}, "jobs[0].payload"),
        ("POST", "/api/batches", {"jobs": [{"type": "a"}], "then": copy}, "then.payload"),
        ("PUT", "/api/schedules/sync", {"every_seconds": 60, "job": copy}, "payload"),
        ("POST", f"/api/jobs/{read['id']}/signals", {"name": "go", "value": read["payload"]}, "value"),
    ]

    for method, path, body, field in requests:
        answer = await client.request(method, path, json=body, headers=admin)

        assert (answer.status_code, field in answer.text, "send the real value" in answer.text) == (400, True, True)
    assert (await client.get("/api/jobs", headers=admin)).json()["total"] == 1


async def test_others_get_a_tag_with_a_secret_masked_and_cannot_store_the_copy(client, bearer, admin):
    body = {"type": "a", "tags": ["api_key:hunter2", "order:7"]}
    job = (await client.post("/api/jobs", json=body, headers=bearer(Role.PRODUCER))).json()

    own = await client.get(f"/api/jobs/{job['id']}", headers=bearer(Role.PRODUCER))
    [listed] = (await client.get("/api/jobs", headers=admin)).json()["items"]
    copy = await client.post("/api/jobs", json=body | {"tags": listed["tags"]}, headers=admin)

    assert (own.json()["tags"], listed["tags"]) == (body["tags"], ["api_key:[masked]", "order:7"])
    assert (copy.status_code, "send the real value" in copy.text) == (400, True)
