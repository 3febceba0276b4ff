"""The reason and the details that an audit entry keeps."""

import codecs
import json

import pytest

from tests.api.support import kill_job

JSON = {"Content-Type": "application/json"}


async def last_entry(client, admin, action):
    return (await client.get("/api/audit", params={"action": action}, headers=admin)).json()["items"][0]


@pytest.mark.parametrize(
    ("start", "reason"),
    [(codecs.BOM_UTF8, "ticket 7"), (b"", "я" * 399), (b"", "🙂" * 500)],
    ids=["byte order mark", "Cyrillic", "longest"],
)
async def test_a_reveal_keeps_its_whole_reason_and_its_queue(client, admin, store, start, reason):
    job_id = await kill_job(store, "mail")
    body = start + json.dumps({"reason": reason}, ensure_ascii=False).encode()

    response = await client.post(f"/api/jobs/{job_id}/reveal", content=body, headers=admin | JSON)

    entry = await last_entry(client, admin, "job.reveal")
    assert (response.status_code, entry["reason"], entry["detail"]["queue"]) == (200, reason, "mail")


@pytest.mark.parametrize("path", ["/api/jobs", "/api/dlq"])
@pytest.mark.parametrize(("body", "is_changed"), [({}, None), ({"payload": {"to": "bob"}}, True)])
async def test_a_retry_records_a_new_payload(client, admin, store, path, body, is_changed):
    await client.post(f"{path}/{await kill_job(store, 'mail')}/retry", json=body, headers=admin)

    entry = await last_entry(client, admin, "job.retry" if path == "/api/jobs" else "dlq.retry")
    assert (entry["result"], entry["detail"].get("payload_changed")) == ("ok", is_changed)


async def test_a_schedule_records_a_new_payload_and_its_queue(client, admin):
    changes = []
    for payload in (1, 1, 2):
        schedule = {"job": {"type": "echo", "queue": "mail", "payload": payload}, "cron": "0 5 29 2 *"}
        await client.put("/api/schedules/leap", json=schedule, headers=admin)
        changes.append((await last_entry(client, admin, "schedule.save"))["detail"].get("payload_changed"))
    await client.delete("/api/schedules/leap", headers=admin)

    assert changes == [None, False, True]
    assert (await last_entry(client, admin, "schedule.delete"))["detail"] == {"queue": "mail"}


async def test_a_refused_change_of_a_user_says_what_was_tried(client, admin):
    await client.patch("/api/users/admin", json={"roles": ["viewer"]}, headers=admin)

    entry = await last_entry(client, admin, "user.change")
    assert entry["result"] == "refused"
    assert entry["detail"] == {"before": {"roles": ["admin"]}, "after": {"roles": ["viewer"]}}
