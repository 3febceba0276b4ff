"""Enqueueing many jobs in one request."""

from typing import Any

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.idempotency import key_digest
from leaseforge.model.keys import queue_key
from leaseforge.store.async_store import Store
from tests.api.conftest import Client

BULK = "/api/jobs/bulk"


def jobs(count: int, **fields: Any) -> dict[str, Any]:
    return {"jobs": [{"type": "echo", "payload": {"n": number}} | fields for number in range(count)]}


async def test_a_thousand_jobs_are_stored_in_the_order_they_were_sent(
    client: Client, admin: dict[str, str], store: Store
) -> None:
    answer = await client.post(BULK, json=jobs(1_000), headers=admin)

    assert answer.status_code == 200
    body = answer.json()
    assert [result["id"] for result in body["results"]] == body["ids"]
    assert {result["outcome"] for result in body["results"]} == {"created"}
    page = await client.get("/api/queues/default/jobs?limit=100", headers=admin)
    assert [job["id"] for job in page.json()["items"]] == body["ids"][:100]
    assert page.json()["total"] == 1_000
    assert (await store.run(get_job(body["ids"][17]))).payload == b'{"n":17}'


async def test_jobs_of_several_queues_go_to_theirs(client: Client, admin: dict[str, str]) -> None:
    asked = {"jobs": [{"type": "echo", "queue": queue} for queue in ("mail", "reports", "mail")]}

    await client.post(BULK, json=asked, headers=admin)

    queues = (await client.get("/api/queues", headers=admin)).json()["items"]
    assert [(queue["name"], queue["counts"]["ready"]) for queue in queues] == [("mail", 2), ("reports", 1)]


async def test_a_repeat_with_the_same_key_stores_nothing_again(client: Client, admin: dict[str, str]) -> None:
    headers = admin | {"Idempotency-Key": "night run"}

    first = (await client.post(BULK, json=jobs(3), headers=headers)).json()
    again = (await client.post(BULK, json=jobs(3), headers=headers)).json()

    assert again["ids"] == first["ids"]
    assert {result["outcome"] for result in again["results"]} == {"duplicate"}


async def test_each_job_has_an_outcome_of_its_own(client: Client, admin: dict[str, str]) -> None:
    headers = admin | {"Idempotency-Key": "night run"}
    await client.post(BULK, json=jobs(1), headers=headers)
    changed = jobs(2)
    changed["jobs"][0]["priority"] = 9

    results = (await client.post(BULK, json=changed, headers=headers)).json()["results"]

    assert [result["outcome"] for result in results] == ["refused", "created"]
    assert "Idempotency-Key" in results[0]["detail"]
    assert results[1]["detail"] is None


async def test_a_bulk_request_may_be_far_larger_than_one_job(client: Client, admin: dict[str, str]) -> None:
    asked = {"jobs": [{"type": "echo", "payload": "x" * 1_000_000} for _ in range(15)]}

    answer = await client.post(BULK, json=asked, headers=admin)

    assert answer.status_code == 200
    assert len(answer.json()["ids"]) == 15


async def test_the_longest_idempotency_key_covers_a_list(client, admin):
    headers = admin | {"Idempotency-Key": "k" * 256}

    first, again = [(await client.post(BULK, json=jobs(2), headers=headers)).json()["ids"] for _ in range(2)]

    assert first == again
    assert len(set(first)) == 2


@pytest.mark.parametrize("order", [("list", "single"), ("single", "list")])
async def test_the_key_of_a_list_does_not_collide_with_that_of_a_single_job(client, admin, redis_client, order):
    async def send(kind):
        if kind == "list":
            return (await client.post(BULK, json=jobs(1), headers=admin | {"Idempotency-Key": "order"})).json()["ids"][
                0
            ]
        headers = admin | {"Idempotency-Key": "order#0"}
        return (await client.post("/api/jobs", json=jobs(1)["jobs"][0], headers=headers)).json()["id"]

    first, second = [await send(kind) for kind in order]

    assert first != second
    assert [await send(kind) for kind in order] == [first, second]
    assert redis_client.delete(queue_key("default", f"idem:{key_digest('admin', 'order#0')}"))  # the first expires
    assert await send(order[1]) == second


async def test_the_key_of_a_list_is_shared_with_earlier_releases(client, admin, redis_client):
    headers = admin | {"Idempotency-Key": "order"}
    [job_id] = (await client.post(BULK, json=jobs(1), headers=headers)).json()["ids"]
    key = queue_key("default", f"idem:{key_digest('admin', 'order#0')}")
    assert redis_client.getrange(key, 65, -1) in (job_id, job_id.encode())  # where they read the id

    redis_client.setrange(key, 64, " ")  # as they write it

    assert (await client.post(BULK, json=jobs(1), headers=headers)).json()["ids"] == [job_id]
