"""The permission to change a resource does not include reading it."""

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from tests.api.bulk.test_operations import limited
from tests.api.support import evaluate_incidents, report_worker

LATER = "2031-01-01T00:00:00.000Z"
SCHEDULE = {"cron": "0 8 * * *", "job": {"type": "digest", "payload": {"to": "ada"}}}


@pytest.fixture
async def incident_id(client, store, admin):
    """Creates one resource of each kind."""
    await store.run(enqueue_job(new_job("echo", {}, queue="mail")))
    await evaluate_incidents(store)
    await evaluate_incidents(store, after_s=600)
    await report_worker(store, "w1")
    await client.put("/api/schedules/daily", json=SCHEDULE, headers=admin)
    return (await client.get("/api/incidents", headers=admin)).json()["items"][0]["id"]


@pytest.mark.parametrize(
    ("request_line", "body", "write", "read", "kept", "hidden"),
    [
        ("POST /api/queues/mail/pause", {}, "queues:write", "queues:read", "paused", ["counts", "diagnosis"]),
        ("PATCH /api/queues/mail", {"keep": 5}, "queues:write", "queues:read", "name", ["counts", "totals"]),
        ("POST /api/workers/w1/quiet", {}, "workers:write", "workers:read", "state", ["host", "pid", "queues"]),
        (
            "POST /api/schedules/daily/pause",
            {},
            "schedules:write",
            "schedules:read",
            "paused",
            ["cron", "job.type", "job.payload"],
        ),
        ("POST /api/incidents/{}/acknowledge", {}, "incidents:write", "system:read", "id", ["title", "key"]),
        ("PATCH /api/users/producer", {"disabled": True}, "users:write", "users:read", "disabled", ["roles"]),
    ],
)
async def test_a_change_answers_with_details_only_to_readers(
    client, admin, incident_id, request_line, body, write, read, kept, hidden
):
    method, path = request_line.format(incident_id).split()
    # To change a producer, a token needs the producer's permissions.
    granted = [write, "jobs:enqueue", "jobs:read_own"] if write == "users:write" else [write, "payloads:read"]
    for permissions in (granted, [read, *granted]):
        headers = await limited(client, admin, *permissions)

        response = await client.request(method, path, json=body, headers=headers)

        assert response.is_success, response.text
        fields = response.json() | {f"job.{name}": value for name, value in response.json().get("job", {}).items()}
        assert fields[kept]
        assert [name for name in hidden if fields.get(name)] == (hidden if read in permissions else [])
        assert (hidden[0] in fields.get("hidden_fields", ())) is (read not in permissions)


@pytest.mark.parametrize(
    ("request_line", "body", "permissions", "field", "value"),
    [
        ("PUT /api/schedules/daily", {"cron": "0 9 * * *"}, "schedules:write jobs:enqueue", "cron", "0 9 * * *"),
        ("POST /api/incidents/{}/assign", {"assignee": "operator"}, "incidents:write", "assignee", "operator"),
        ("POST /api/jobs/{job}/reprioritise", {"priority": 7}, "jobs:write", "priority", 7),
        ("POST /api/jobs/{job}/reschedule", {"at": LATER}, "jobs:write", "due_at", LATER),
        ("PATCH /api/users/producer", {"ends_at": LATER}, "users:write jobs:enqueue jobs:read_own", "ends_at", LATER),
    ],
)
async def test_a_change_answers_with_the_fields_that_were_sent(
    client, store, admin, incident_id, request_line, body, permissions, field, value
):
    job = await store.run(enqueue_job(new_job("echo", {}, queue="mail")))
    method, path = request_line.format(incident_id, job=job.id).split()

    response = await client.request(method, path, json=body, headers=await limited(client, admin, *permissions.split()))

    assert response.json().get(field) == value, response.text
    assert field not in response.json()["hidden_fields"]
