"""Schedules over HTTP."""

from typing import Any

import pytest

from leaseforge import Schedule
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import declare_schedule
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import Bearer, Client
from tests.api.support import claim_next, settle

PATH = "/api/schedules/digest%2Facme"
JOB = {"type": "send_digest", "queue": "mail", "payload": {"to": "ada", "password": "hunter2"}}
YEARLY = {"cron": "0 8 1 1 *", "timezone": "Europe/Berlin", "job": JOB}
Headers = dict[str, str]


@pytest.fixture
async def saved(client: Client, admin: Headers) -> Any:
    return (await client.put(PATH, json=YEARLY, headers=admin)).raise_for_status().json()


async def test_saved_schedule_has_the_times_of_its_preview(client: Client, admin: Headers, saved: Any) -> None:
    preview = await client.get("/api/schedule-preview?cron=0 8 1 1 *&timezone=Europe/Berlin", headers=admin)

    assert preview.json() == {"description": saved["description"], "next_runs": saved["next_runs"]}
    assert [due[4:] for due in saved["next_runs"]] == ["-01-01T07:00:00.000Z"] * 5
    assert (saved["name"], saved["queue"], saved["job"]["created_by"]) == ("digest/acme", "mail", "admin")


async def test_payload_is_masked_and_hidden_from_viewers(client: Client, bearer: Bearer, saved: Any) -> None:
    shown = (await client.get(PATH, headers=bearer(Role.VIEWER))).json()
    listed = (await client.get("/api/schedules", headers=bearer(Role.VIEWER))).json()

    assert saved["job"]["payload"]["to"] == "ada"
    assert "hunter2" not in str(saved)
    assert "payload" not in shown["job"]
    assert listed["items"] == [shown]


@pytest.mark.usefixtures("saved")
async def test_new_times_keep_the_job_and_runs_show_its_result(client: Client, admin: Headers, store: Store) -> None:
    await client.put(PATH, json={"every_seconds": 3600}, headers=admin)
    await client.post(f"{PATH}/run", headers=admin)
    claim = await claim_next(store, "mail")
    await settle(store, claim, Outcome.COMPLETE)

    shown = (await client.get(PATH, headers=admin)).json()

    assert b"hunter2" in claim.payload
    assert (shown["cron"], shown["description"]) == (None, "Every hour")
    assert [(run["job_id"], run["status"], run["manual"]) for run in shown["runs"]] == [(claim.id, "completed", True)]


@pytest.mark.usefixtures("saved")
@pytest.mark.parametrize(("verb", "outcomes"), [("run", ["overlap", "enqueued"]), ("skip", ["skipped", "skipped"])])
async def test_each_idempotency_key_acts_once(client: Client, admin: Headers, verb: str, outcomes: list[str]) -> None:
    for key in "aab":
        await client.post(f"{PATH}/{verb}", headers=admin | {"Idempotency-Key": key})

    assert [run["outcome"] for run in (await client.get(PATH, headers=admin)).json()["runs"]] == outcomes


@pytest.mark.usefixtures("saved")
async def test_pause_moves_the_next_runs_and_is_audited(client: Client, admin: Headers) -> None:
    request = {"until": "2200-06-01T00:00:00.000Z", "reason": "holiday"}

    paused = (await client.post(f"{PATH}/pause", json=request, headers=admin)).json()

    assert (paused["paused_until"], paused["next_runs"][0]) == (request["until"], "2201-01-01T07:00:00.000Z")
    entry = (await client.get("/api/audit", headers=admin)).json()["items"][0]
    assert (entry["action"], entry["target"], entry["reason"]) == ("schedule.pause", "digest/acme", "holiday")


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (YEARLY | {"cron": "0 25 * * *"}, "cron"),
        (YEARLY | {"timezone": "../etc"}, "timezone"),
        (YEARLY | {"jitter_seconds": 1e308}, "jitter_seconds"),
        (YEARLY | {"job": JOB | {"delay_seconds": 5}}, "job.delay_seconds"),
        (YEARLY | {"job": JOB | {"queue": "a b"}}, "job.queue"),
        ({"every_seconds": 0.5, "job": JOB}, "every_seconds"),
        ({"every_seconds": 60}, "job"),
    ],
)
async def test_invalid_schedule_names_the_field(client: Client, admin: Headers, body: Any, field: str) -> None:
    response = await client.put(PATH, json=body, headers=admin)

    assert (response.status_code, [error["field"] for error in response.json()["errors"]]) == (400, [field])
    assert (await client.get(PATH, headers=admin)).status_code == 404


async def test_schedule_from_code_cannot_be_replaced_or_deleted(client: Client, admin: Headers, store: Store) -> None:
    await store.run(declare_schedule("digest/acme", new_job("echo", queue="mail"), Schedule(every=9), is_starting=True))

    assert (await client.put(PATH, json=YEARLY, headers=admin)).status_code == 409
    assert (await client.delete(PATH, headers=admin)).status_code == 409


async def test_saving_needs_the_permission_to_enqueue(client: Client, admin: Headers) -> None:
    created = await client.post("/api/tokens", json={"name": "ci", "permissions": ["schedules:write"]}, headers=admin)

    response = await client.put(PATH, json=YEARLY, headers={"Authorization": f"Bearer {created.json()['token']}"})

    assert response.status_code == 403
    assert "jobs:enqueue" in response.json()["detail"]


@pytest.mark.usefixtures("saved")
async def test_list_names_a_schedule_that_it_cannot_read(client: Client, admin: Headers, redis_client: Any) -> None:
    key = "lf:{mail}:schedule:digest/acme"
    redis_client.hset(key, "definition", redis_client.hget(key, "definition").replace(b"Berlin", b"Avalon"))

    listed = (await client.get("/api/schedules", headers=admin)).json()

    [unreadable] = listed["unreadable"]
    assert (listed["items"], listed["total"], unreadable["name"], unreadable["queue"]) == ([], 1, "digest/acme", "mail")
    assert "must be a time zone that this system knows" in unreadable["error"]
