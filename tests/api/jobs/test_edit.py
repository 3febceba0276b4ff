"""Editing a job that waits for a retry over HTTP."""

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import get_schedule, save_schedule
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job
from tests.api.bulk.test_operations import limited
from tests.api.support import claim_next, settle

PAYLOAD = b'{"amount": 12.50, "password": "hunter2"}'
MENDED = {"amount": 13, "password": "hunter2"}


@pytest.fixture
async def job_id(store):
    job = await store.run(enqueue_job(new_job("echo", PAYLOAD, content_type="application/json")))
    await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="KeyError", delay_ms=60_000)
    return job.id


@pytest.mark.slow
async def test_edit_is_done_once_and_audited_without_the_payload(client, admin, store, job_id):
    path = f"/api/jobs/{job_id}"
    body = {"payload": MENDED, "old_payload": (await client.get(path, headers=admin)).json()["payload"]}

    answers = [await client.post(f"{path}/edit", json=body, headers=admin | {"Idempotency-Key": "k"}) for _ in range(2)]

    assert [(each.status_code, each.json()["status"], each.json()["failures"]) for each in answers] == [
        (200, "ready", 1)
    ] * 2
    assert (await store.run(get_job(job_id))).payload == b'{"amount":13,"password":"hunter2"}'
    audit = await client.get("/api/audit?action=job.edit", headers=admin)
    assert audit.json()["items"][-1]["detail"]["payload_changed"]
    assert "hunter2" not in audit.text + answers[0].text


@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        ({"payload": MENDED, "old_payload": {"amount": 1, "password": "[masked]"}}, 409, "newer payload"),
        ({"payload": MENDED | {"password": "[masked]"}}, 400, "send the real value"),
        ({}, 400, "payload"),
    ],
)
async def test_edit_that_would_lose_data_is_refused(client, admin, store, job_id, body, status, message):
    answer = await client.post(f"/api/jobs/{job_id}/edit", json=body, headers=admin)

    assert (answer.status_code, message in answer.text) == (status, True)
    assert (await store.run(get_job(job_id))).payload == PAYLOAD


@pytest.mark.parametrize(
    ("permissions", "body", "status"),
    [
        ("jobs:write", {}, 403),
        ("delayed:write dlq:write", {}, 403),
        ("jobs:write delayed:write", {"old_payload": {}}, 403),
        ("jobs:write delayed:write", {}, 200),
    ],
)
async def test_edit_needs_both_permissions(client, admin, store, job_id, permissions, body, status):
    headers = await limited(client, admin, *permissions.split())

    answer = await client.post(f"/api/jobs/{job_id}/edit", json={"payload": 1} | body, headers=headers)

    assert (answer.status_code, "payload" in answer.json()) == (status, False)
    assert (await store.run(get_job(job_id))).payload == (b"1" if status == 200 else PAYLOAD)


async def test_retry_still_refuses_a_retrying_job(client, admin, job_id):
    assert (await client.post(f"/api/jobs/{job_id}/retry", json={"payload": 1}, headers=admin)).status_code == 409


@pytest.mark.parametrize(
    ("stored", "sent", "is_refused"),
    [
        ('{"n":1,"api_key":"k"}', '{"n":2,"api_key":"[masked]"}', True),
        ('{"n":1,"api_key":"k"}', '{"n":2,"api_key":"\\u005bmasked]"}', True),
        ('{"note":"[masked]","api_key":"k"}', '{"note":"[masked]","api_key":"[masked]"}', True),
        ('[1,{"token":"[masked]"},{"token":"k"}]', '[{"token":"[masked]"},{"token":"[masked]"}]', True),
        ('{"db":"postgres://ada:pw@db"}', '{"db":"postgres://[masked]@db"}', True),
        ('{"api_key":"k"}', '{"key":"[masked]"}', True),
        ('{"api_key":"k"}', '{"api_key":"k","note":"[masked]"}', False),
        ("password=hunter2", '"password=[masked]"', True),
        ('{"note":"[masked]","api_key":"k"}', '{"note":"is [masked]","api_key":"new"}', False),
        ('{"n":1,"api_key":"[masked]"}', '{"n":2,"api_key":"[masked]"}', False),
    ],
)
@pytest.mark.parametrize("path", ["jobs/{}/retry", "jobs/{}/edit", "schedules/sync"])
async def test_mask_does_not_replace_a_secret(client, admin, store, path, stored, sent, is_refused):
    job, body = new_job("echo", stored.encode()), f'{{"payload":{sent}}}'
    if "schedules" in path:
        await store.run(save_schedule("sync", job, Schedule(every=60)))
        send, body = client.put, f'{{"every_seconds":60,"job":{{"type":"echo","payload":{sent}}}}}'
    else:
        await store.run(enqueue_job(job))
        details = {"delay_ms": 60_000} if "edit" in path else {"max_attempts": 1}
        await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="KeyError", **details)
        send = client.post

    answer = await send(
        f"/api/{path.format(job.id)}", content=body, headers=admin | {"Content-Type": "application/json"}
    )

    kept = (await store.run(get_schedule("sync"))).job if "schedules" in path else await store.run(get_job(job.id))
    assert (answer.status_code, kept.payload.decode()) == ((400, stored) if is_refused else (200, sent))


async def test_retry_replaces_a_payload_that_is_not_json(client, admin, store):
    await store.run(enqueue_job(job := new_job("echo", b"{broken")))
    await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="KeyError", max_attempts=1)

    answer = await client.post(f"/api/jobs/{job.id}/retry", json={"payload": 1}, headers=admin)

    assert (answer.status_code, (await store.run(get_job(job.id))).payload) == (200, b"1")
