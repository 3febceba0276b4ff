"""Bulk operations over HTTP: asked for, looked at, run, paused, aborted, and refused."""

from typing import Any

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.bulk.actions import create_operation, get_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_control.background.bulk_runner import BulkRunner
from tests.api.bulk.support import ask, kill_many, replays, shown, step
from tests.api.conftest import Bearer, Client
from tests.api.support import claim_job, kill_job
from tests.support import eventually

NOWHERE = "0" * 32


async def test_from_asking_to_done(client: Client, store: Store, operator: dict[str, str], runner: BulkRunner) -> None:
    ids = await kill_many(store, 3)

    made = await ask(client, operator, "retry", reason="the mail server is back")
    assert made["state"] == "collecting"
    assert (made["created_by"], made["reason"]) == ("operator", "the mail server is back")
    await runner.turn()
    ready = await shown(client, operator, made)
    assert ready["state"] == "ready"
    assert ready["counts"] == {
        "total": 3,
        "done": 0,
        "skipped": {"changed": 0, "gone": 0},
        "failed": {},
        "left": 3,
    }
    assert sorted(job["id"] for job in ready["sample"]) == sorted(ids)
    assert ready["sample"][0] | {"id": ""} == {"id": "", "queue": "default", "type": "echo"}
    assert await replays(store, ids) == [0, 0, 0]

    started = await step(client, operator, made, "run")
    assert (started["state"], started["run_by"], started["run_reason"]) == ("running", "operator", "told so")
    await runner.turn()
    await runner.turn()
    done = await shown(client, operator, made)

    assert (done["state"], done["counts"]["done"], done["counts"]["left"]) == ("done", 3, 0)
    assert done["created_at"] <= done["ready_at"] <= done["started_at"] <= done["ended_at"]
    assert await replays(store, ids) == [1, 1, 1]
    listed = (await client.get("/api/bulk", headers=operator)).json()
    assert (listed["total"], listed["items"], listed["next"]) == (1, [done], None)


async def test_a_job_that_died_later_is_left_alone(
    client: Client, store: Store, operator: dict[str, str], runner: BulkRunner, redis_client: Any
) -> None:
    ids = await kill_many(store, 2)
    made = await ask(client, operator, "retry")
    frozen_ms = int(redis_client.hget(f"lf:{{sys}}:bulk:{made['id']}", "created_at"))

    def later() -> bool:
        seconds, micros = redis_client.time()
        return bool(seconds * 1000 + micros // 1000 > frozen_ms)

    await eventually(later)
    late = await kill_many(store, 2)
    await runner.turn()
    await step(client, operator, made, "run")
    await runner.turn()

    assert await replays(store, [*ids, *late]) == [1, 1, 0, 0]


async def test_a_job_that_was_changed_meanwhile_is_skipped(
    client: Client, store: Store, operator: dict[str, str], runner: BulkRunner
) -> None:
    kept, changed, gone = await kill_many(store, 3)
    made = await ask(client, operator, "retry")
    await runner.turn()
    await store.run(retry_job(changed, action_id="by hand"))
    await store.run(delete_job(gone))

    await step(client, operator, made, "run")
    await runner.turn()
    await runner.turn()

    counts = (await shown(client, operator, made))["counts"]
    assert counts == {"total": 3, "done": 1, "skipped": {"changed": 1, "gone": 1}, "failed": {}, "left": 0}
    assert await replays(store, [kept, changed]) == [1, 1]


async def test_the_same_idempotency_key_makes_one_operation(
    client: Client, store: Store, operator: dict[str, str], admin: dict[str, str]
) -> None:
    await kill_job(store)
    key = {"Idempotency-Key": "once"}

    first = await ask(client, operator | key, "retry")
    again = await ask(client, operator | key, "retry")
    another = await ask(client, admin | key, "retry")

    assert first == again
    assert another["id"] != first["id"]


@pytest.mark.parametrize("verb", ["run", "pause", "abort"])
async def test_steps_that_are_not_possible_are_typed(
    client: Client, store: Store, operator: dict[str, str], runner: BulkRunner, verb: str
) -> None:
    await kill_job(store)
    made = await ask(client, operator, "retry")
    await runner.turn()
    await step(client, operator, made, "abort")

    if verb == "abort":
        await step(client, operator, made, verb)  # it is what it is
        return
    problem = await step(client, operator, made, verb, status=409)
    assert problem["type"] == "urn:leaseforge:problem:bulk-not-possible"
    assert problem["detail"] == f"cannot {verb} bulk operation {made['id']}: it is aborted"


async def test_a_missing_resource_is_a_typed_404(client: Client, operator: dict[str, str]) -> None:
    for method, path in (("GET", ""), ("POST", "/run"), ("POST", "/pause"), ("POST", "/abort")):
        answer = await client.request(method, f"/api/bulk/{NOWHERE}{path}", headers=operator)
        assert answer.status_code == 404
        assert answer.json()["type"] == "urn:leaseforge:problem:bulk-not-found"


async def test_an_accounts_sixth_is_refused_and_everybodys_twenty_first(
    client: Client, store: Store, operator: dict[str, str], admin: dict[str, str]
) -> None:
    await kill_job(store)
    own = [(await ask(client, operator, "retry"))["id"] for _ in range(5)]

    problem = await ask(client, operator, "retry", status=409)

    assert problem["type"] == "urn:leaseforge:problem:too-many-own-operations"
    assert all(one in problem["detail"] for one in own)
    for number in range(15):
        filled = BulkRequest(BulkAction.RETRY, parse_query("queue:default"), created_by=f"operator-{number}")
        await store.run(create_operation(f"{number:032x}", filled))
    problem = await ask(client, admin, "retry", status=409)
    assert problem["type"] == "urn:leaseforge:problem:too-many-operations"
    assert own[0] not in problem["detail"]


@pytest.mark.parametrize(
    ("body", "fields"),
    [
        ({}, ["action", "q"]),
        ({"action": "delete"}, ["q"]),
        ({"action": "explode", "q": "queue:default"}, ["action"]),
        ({"action": "retry", "q": ""}, ["q"]),
        ({"action": "retry", "q": " "}, ["q"]),
        ({"action": "retry", "q": "state:asleep"}, ["q"]),
        ({"action": "retry", "q": "state:ready"}, ["q"]),
        ({"action": "retry", "q": "id:x"}, ["q"]),
        ({"action": "retry", "q": 'queue:"a b"'}, ["q"]),
        ({"action": "retry", "q": "created:yesterday"}, ["q"]),
        ({"action": "retry", "q": "queue:default", "rate_per_second": 0}, ["rate_per_second"]),
        ({"action": "retry", "q": "queue:default", "rate_per_second": 10_001}, ["rate_per_second"]),
        ({"action": "cancel", "q": "queue:default", "stop_at_failure_rate": 0.1}, ["stop_at_failure_rate"]),
        ({"action": "retry", "q": "queue:default", "stop_at_failure_rate": 2}, ["stop_at_failure_rate"]),
    ],
)
async def test_bad_requests_are_refused_by_field(
    client: Client, operator: dict[str, str], redis_client: Any, body: dict[str, Any], fields: list[str]
) -> None:
    answer = await client.post("/api/bulk", json=body, headers=operator)

    assert answer.status_code == 400
    assert [error["field"] for error in answer.json()["errors"]] == fields
    assert redis_client.keys("lf:{sys}:bulk*") == []


async def test_an_unknown_queue_is_not_found(client: Client, operator: dict[str, str]) -> None:
    problem = await ask(client, operator, "retry", q="queue:nowhere", status=404)

    assert problem["type"] == "urn:leaseforge:problem:queue-not-found"


async def limited(client: Client, admin: dict[str, str], *permissions: str) -> dict[str, str]:
    """Headers of a service token that has these permissions and no other."""
    body = {"name": "-".join(permissions).replace(":", "-"), "kind": "service", "permissions": list(permissions)}
    answer = await client.post("/api/tokens", json=body, headers=admin)
    assert answer.status_code == 201, answer.text
    return {"Authorization": f"Bearer {answer.json()['token']}"}


@pytest.mark.parametrize("role", [Role.VIEWER, Role.PRODUCER])
async def test_a_caller_without_write_permission_is_refused(
    client: Client, store: Store, bearer: Bearer, operator: dict[str, str], runner: BulkRunner, role: Role
) -> None:
    await kill_job(store)
    made = await ask(client, operator, "retry")
    await runner.turn()

    await ask(client, bearer(role), "retry", status=403)
    for verb in ("run", "pause", "abort"):
        await step(client, bearer(role), made, verb, status=403)

    answer = await client.get(f"/api/bulk/{made['id']}", headers=bearer(role))
    assert answer.status_code == (200 if role is Role.VIEWER else 403)
    assert (await shown(client, operator, made))["state"] == "ready"


ASKED = [
    ("retry", "queue:default", {"dlq:write", "jobs:write"}),
    ("delete", "state:dead", {"dlq:write", "jobs:write"}),
    ("requeue", "state:dead", {"dlq:write", "jobs:write"}),
    ("restore", "was:dead", {"dlq:write", "jobs:write"}),
    ("requeue", "state:completed", {"jobs:write"}),
    ("requeue", "queue:default", {"jobs:write"}),
    ("cancel", "queue:default", {"jobs:write"}),
    ("cancel", "state:scheduled state:retrying", {"delayed:write", "jobs:write"}),
    ("delete", "state:scheduled", {"jobs:write"}),
    ("delete", "queue:default", {"jobs:write"}),
    ("erase", "was:dead", {"jobs:write"}),
    ("promote", "queue:default", {"delayed:write"}),
]


@pytest.mark.slow
@pytest.mark.parametrize(("action", "wanted", "accepted"), ASKED)
async def test_an_action_accepts_what_its_single_form_accepts(client, store, operator, admin, action, wanted, accepted):
    await kill_job(store)
    made = await ask(client, operator, action, q=wanted)
    others = await limited(client, admin, *sorted({"jobs:write", "dlq:write", "delayed:write"} - accepted))

    problem = await ask(client, others, action, q=wanted, status=403)
    await step(client, others, made, "run", status=403)

    for permission in accepted:
        assert permission in problem["detail"]
        with_it = await limited(client, admin, permission)
        await ask(client, with_it, action, q=wanted)
        await step(client, with_it, made, "abort")


async def test_an_action_shows_no_jobs_to_a_caller_who_may_not_read_them(client, store, operator, admin, runner):
    await kill_job(store)
    made = await ask(client, operator, "retry", reason="private")
    await runner.turn()

    answer = await step(client, await limited(client, admin, "jobs:write"), made, "run")

    assert (answer["state"], answer["counts"]["total"]) == ("running", 1)
    assert not any(answer[field] for field in ("sample", "queues", "q", "reason", "created_by"))


@pytest.mark.parametrize(
    ("path", "permissions", "shows_type", "shows_history"),
    [
        ("/api/jobs/{}/retry", ["jobs:write"], False, False),
        ("/api/jobs/{}/requeue", ["jobs:write", "payloads:read", "delayed:read"], False, False),
        ("/api/dlq/{}/retry", ["dlq:write"], False, False),
        ("/dlq/{}/retry", ["dlq:write"], False, False),
        ("/dlq/{}/retry", ["dlq:write", "dlq:read"], True, False),
        ("/api/dlq/{}/retry", ["dlq:write", "dlq:read"], True, False),
        ("/api/jobs/{}/retry", ["jobs:write", "jobs:read"], True, True),
    ],
)
async def test_a_single_action_shows_only_what_its_caller_may_read(
    client, store, admin, path, permissions, shows_type, shows_history
):
    job_id = await kill_job(store)

    answer = await client.post(path.format(job_id), headers=await limited(client, admin, *permissions))

    job = answer.json()
    assert (job["id"], job["status"]) in {(job_id, "ready"), (job_id, "pending")}
    assert (job["type"] == "echo", "history" in job, "payload" in job) == (shows_type, shows_history, False)
    assert ("no such address" in answer.text) is shows_history


async def test_the_response_has_the_query(client: Client, store: Store, operator: dict[str, str]) -> None:
    await kill_job(store)
    wanted = 'queue:default state:dead -type:echo order:7 error:"no answer" created:>=2026-01-01'

    assert (await ask(client, operator, "retry", q=wanted))["q"] == wanted


async def test_a_selection_by_id_is_frozen_and_acted_on_once(
    client: Client, store: Store, operator: dict[str, str], runner: BulkRunner
) -> None:
    ids = await kill_many(store, 4)
    made = await ask(client, operator, "delete", q=" ".join(f"id:{job_id}" for job_id in ids[:3]))
    await runner.turn()
    await store.run(retry_job(ids[0], action_id="by hand"))

    await step(client, operator, made, "run")
    await runner.turn()

    done = await shown(client, operator, made)
    assert (done["counts"]["total"], done["counts"]["done"], done["counts"]["skipped"]["changed"]) == (3, 2, 1)
    left = [(await store.run(get_job(job_id))).state for job_id in (ids[0], ids[3])]
    assert left == [JobState.READY, JobState.DEAD]


@pytest.mark.parametrize(
    ("body", "rate", "limit"),
    [
        ({}, 50, 0.2),
        ({"rate_per_second": 7}, 7, 0.2),
        ({"stop_at_failure_rate": 0.1}, 50, 0.1),
        ({"stop_at_failure_rate": None}, 50, None),
        ({"rate_per_second": 7, "stop_at_failure_rate": None}, 7, None),
        ({"reason": None, "rate_per_second": None, "stop_at_failure_rate": None}, 50, 0.2),
    ],
)
async def test_a_run_changes_only_the_pace_that_it_names(client, store, operator, runner, body, rate, limit):
    await kill_many(store, 1)
    made = await ask(client, operator, "retry", rate_per_second=50, stop_at_failure_rate=0.2)
    await runner.turn()
    url = f"/api/bulk/{made['id']}/run"

    wrong = await client.post(url, json={"rate_per_second": 0}, headers=operator)
    running = (await client.post(url, json=body, headers=operator)).json()

    assert wrong.status_code == 400
    assert (running["rate_per_second"], running["stop_at_failure_rate"]) == (rate, limit)


async def test_live_jobs_are_cancelled_and_waiting_ones_promoted(
    client: Client, store: Store, operator: dict[str, str], runner: BulkRunner
) -> None:
    running = (await claim_job(store)).id
    ready, later = new_job("echo", {}), new_job("echo", {}, delay_ms=600_000)
    await store.run(enqueue_jobs([ready, later]))
    promoting = await ask(client, operator, "promote")
    await runner.turn()
    await step(client, operator, promoting, "run")
    await runner.turn()
    assert (await store.run(get_job(later.id))).state is JobState.READY

    cancelling = await ask(client, operator, "cancel")
    await runner.turn()
    await step(client, operator, cancelling, "run")
    await runner.turn()

    states = [(await store.run(get_job(one))).state for one in (ready.id, later.id, running)]
    assert states == [JobState.CANCELLED, JobState.CANCELLED, JobState.RUNNING]
    assert (await store.run(get_job(running))).cancel_requested
    assert (await store.run(get_operation(cancelling["id"]))).counts.done == 3


async def test_permission_for_dead_jobs_restores_only_jobs_that_were_dead(
    client: Client, store: Store, admin: dict[str, str], runner: BulkRunner
) -> None:
    single, purged = await kill_many(store, 2)
    waiting = new_job("echo")
    await store.run(enqueue_jobs([waiting]))
    for job_id in (single, purged, waiting.id):
        await store.run(delete_job(job_id))
    headers = await limited(client, admin, "dlq:write")

    assert (await client.post(f"/api/jobs/{single}/restore", headers=headers)).status_code == 200
    assert (await client.post(f"/api/jobs/{waiting.id}/restore", headers=headers)).status_code == 403
    made = await ask(client, headers, "restore", q="queue:default")
    await runner.turn()
    await step(client, headers, made, "run")
    await runner.turn()

    jobs = [await store.run(get_job(job_id, with_deleted=True)) for job_id in (single, purged, waiting.id)]
    assert [job.state for job in jobs] == ["dead", "dead", "deleted"]
