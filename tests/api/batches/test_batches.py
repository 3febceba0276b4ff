"""Batches over HTTP."""

from typing import Any

import pytest

from leaseforge_auth.access.permissions import Role
from tests.api.conftest import Bearer, Client

MEMBERS = {"jobs": [{"type": "send", "queue": "mail"}]}
BATCH: dict[str, Any] = {**MEMBERS, "then": {"type": "report"}}


async def test_repeated_requests_store_each_member_once(client: Client, bearer: Bearer) -> None:
    headers = bearer(Role.PRODUCER) | {"Idempotency-Key": "spring"}

    first, again = [await client.post("/api/batches", json=BATCH, headers=headers) for _ in range(2)]
    for body in (MEMBERS, MEMBERS, {"jobs": [{"type": "other"}]}):
        added = await client.post(f"/api/batches/{first.json()['id']}/jobs", json=body, headers=headers)
        assert added.status_code == 204

    job = (await client.get(again.headers["Location"], headers=headers)).json()
    assert (first.status_code, again.status_code, job["waits_for"]) == (201, 200, "batch")
    assert job["members"] == {"open": 3, "completed": 0, "dead": 0, "cancelled": 0, "removed": 0}


async def test_repeated_request_with_other_members_is_a_conflict(client: Client, bearer: Bearer) -> None:
    headers = bearer(Role.PRODUCER) | {"Idempotency-Key": "spring"}
    await client.post("/api/batches", json=BATCH, headers=headers)

    other = await client.post("/api/batches", json=BATCH | {"jobs": [{"type": "other"}]}, headers=headers)

    assert (other.status_code, other.json()["type"].endswith("batch-conflict")) == (409, True)


@pytest.mark.parametrize(
    ("role", "has_ended", "statuses"),
    [(Role.OPERATOR, False, (204, 201)), (Role.OPERATOR, True, (409, 409)), (Role.PRODUCER, False, (404, 404))],
)
async def test_members_join_only_a_waiting_batch_that_the_caller_may_read(
    client: Client, admin: dict[str, str], bearer: Bearer, role: Role, has_ended: bool, statuses: tuple[int, int]
) -> None:
    body = BATCH | {"jobs": []} if has_ended else BATCH
    batch_id = (await client.post("/api/batches", json=body, headers=admin)).json()["id"]

    added = await client.post(f"/api/batches/{batch_id}/jobs", json=MEMBERS, headers=bearer(role))
    nested = await client.post("/api/batches", json=BATCH | {"member_of": batch_id}, headers=bearer(role))

    assert (added.status_code, nested.status_code) == statuses


@pytest.mark.parametrize(
    ("field", "change"),
    [
        ("jobs[1].queue", {"jobs": [{"type": "send"}, {"type": "send", "queue": "{"}]}),
        ("then.queue", {"then": {"type": "report", "queue": "{"}}),
        ("then", {"then": {"type": "report", "delay_seconds": 5}}),
        ("within_seconds", {"within_seconds": 0}),
    ],
)
async def test_bad_input_stores_nothing(
    client: Client, admin: dict[str, str], field: str, change: dict[str, Any]
) -> None:
    response = await client.post("/api/batches", json=BATCH | change, headers=admin)

    assert [error["field"] for error in response.json()["errors"]] == [field]
    assert (await client.get("/api/jobs", headers=admin)).json()["items"] == []
