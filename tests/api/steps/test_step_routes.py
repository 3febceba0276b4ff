"""Reading steps and answering waits over HTTP."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.steps import StepError, StepKind
from leaseforge_auth.access.permissions import Role
from tests.support.live_queue import LiveQueue
from tests.support.steps import pass_deadline, save, start, start_children, steps_of, suspend

SECRET = b'{"id": 7, "api_key": "hunter2"}'


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def waiting(queue, kind, created_by="producer", **wait):
    """The path of a job that has finished step 1 and waits at step 2."""
    job = start(queue, created_by=created_by)
    save(queue, job, "charge", SECRET)
    suspend(queue, job, kind, **wait)
    return f"/api/jobs/{job.id}"


def outcome(response):
    return response.json()["type"].rpartition(":")[2] if response.is_error else response.status_code


async def test_steps_are_listed_in_pages_without_values(client, admin, queue):
    path = waiting(queue, StepKind.APPROVAL, question="Ship it?")

    first = (await client.get(f"{path}/steps?limit=1", headers=admin)).json()
    second = (await client.get(f"{path}/steps", params={"cursor": first["next"]}, headers=admin)).json()

    [charge], [wait] = first["items"], second["items"]
    assert (first["total"], charge["number"], charge["status"], "value" in charge) == (2, 1, "done", False)
    assert (wait["kind"], wait["status"], wait["question"]) == ("approval", "waiting", "Ship it?")
    job = (await client.get(path, headers=admin)).json()
    assert (job["waits_for"], job["step"], job["due_at"]) == ("approval", "wait", wait["deadline"])


@pytest.mark.parametrize(
    ("role", "created_by", "status", "has_value"),
    [
        (Role.OPERATOR, "other", 200, True),
        (Role.VIEWER, "viewer", 200, False),
        (Role.PRODUCER, "producer", 200, True),
        (Role.PRODUCER, "other", 404, False),
    ],
)
async def test_a_value_is_masked_and_read_like_a_result(client, bearer, queue, role, created_by, status, has_value):
    path = waiting(queue, StepKind.SLEEP, created_by)

    step, listed = [await client.get(f"{path}/steps{end}", headers=bearer(role)) for end in ("/1", "")]

    assert step.status_code == listed.status_code == status
    assert step.json().get("value") == ({"id": 7, "api_key": "[masked]"} if has_value else None)


async def test_a_value_is_revealed_by_its_number(client, admin, queue):
    path = waiting(queue, StepKind.SLEEP)

    revealed, missing = [
        await client.post(f"{path}/reveal", json={"reason": "ticket", "step": step}, headers=admin) for step in (1, 9)
    ]

    assert revealed.json() == {"value": {"id": 7, "api_key": "hunter2"}}
    assert outcome(missing) == "step-not-found"
    assert '"step":"charge"' in (await client.get("/api/audit?action=job.reveal", headers=admin)).text


async def test_children_show_their_states_and_masked_results(client, admin, queue):
    parent = start(queue)
    ids = start_children(queue, parent, [queue.name] * 2)
    queue.settle(queue.claim_one(), Outcome.COMPLETE, result=SECRET)

    step = (await client.get(f"/api/jobs/{parent.id}/steps/1", headers=admin)).json()

    assert [(child["id"], child["status"]) for child in step["children"]] == [(ids[0], "completed"), (ids[1], "open")]
    assert step["value"] == [{"id": 7, "api_key": "[masked]"}, None]


async def test_the_first_signal_stands_and_stays_out_of_the_audit_trail(client, admin, queue):
    path = waiting(queue, StepKind.SIGNAL)
    values = [{"to": "lisbon", "n": 1}, {"n": 1, "to": "lisbon"}, {"to": "porto"}]

    sent = [await client.post(f"{path}/signals", json={"name": " wait ", "value": v}, headers=admin) for v in values]

    assert [outcome(each) for each in sent] == [204, 204, "signal-conflict"]
    assert (await client.get(f"{path}/steps/2", headers=admin)).json()["value"] == values[0]
    trail = (await client.get("/api/audit?action=job.signal", headers=admin)).text
    assert ('"step":"wait"' in trail, "lisbon" in trail) == (True, False)


@pytest.mark.parametrize(
    ("body", "field"),
    [({"name": " "}, "name"), ({"value": 1}, "name"), ({"name": "wait", "value": "x" * 2**23}, "value")],
    ids=["blank", "no name", "large"],
)
async def test_a_bad_signal_names_its_field_and_changes_nothing(client, admin, queue, body, field):
    path = waiting(queue, StepKind.SIGNAL)

    response = await client.post(f"{path}/signals", json=body, headers=admin)

    assert (response.status_code, response.json()["errors"][0]["field"]) == (400, field)
    assert (await client.get(path, headers=admin)).json()["waits_for"] == "signal"


async def test_a_producer_signals_only_its_own_jobs_and_within_the_audit_quota(
    client, bearer, admin, queue, monkeypatch
):
    own, other = (waiting(queue, StepKind.SIGNAL, name) for name in ("producer", "other"))

    async def signal(path):
        return outcome(await client.post(f"{path}/signals", json={"name": "wait"}, headers=bearer(Role.PRODUCER)))

    assert await signal(other) == "job-not-found"
    assert (await client.get(other, headers=admin)).json()["waits_for"] == "signal"
    assert await signal(own) == 204
    monkeypatch.setattr("leaseforge_auth.audit.quota.BURST", 0)
    assert await signal(own) == 204
    assert len((await client.get("/api/audit?action=job.signal", headers=admin)).json()["items"]) == 2


async def test_an_approval_is_listed_until_its_first_decision(client, bearer, admin, queue):
    later, sooner = (waiting(queue, StepKind.APPROVAL, duration_ms=ms) for ms in (9_000_000, 900_000))
    listed = (await client.get("/api/approvals", headers=admin)).json()
    assert [f"/api/jobs/{each['job_id']}" for each in listed["items"]] == [sooner, later]

    async def decide(number, **body):
        return outcome(await client.post(f"{sooner}/steps/{number}/decision", json=body, headers=bearer(Role.OPERATOR)))

    assert await decide(1, approved=True) == "step-not-found"
    assert await decide(2, approved=True, by="somebody else") == "invalid-request"
    assert [await decide(2, approved=False, reason="too much") for _ in range(2)] == [204, 204]
    assert await decide(2, approved=True) == "signal-conflict"
    decision = (await client.get(f"{sooner}/steps", headers=admin)).json()["items"][1]["decision"]
    assert decision == {"approved": False, "by": "operator", "reason": "too much"}
    for name, total in ((queue.name, 1), ("other", 0)):
        assert (await client.get(f"/api/approvals?queue={name}", headers=admin)).json()["total"] == total
    trail = await client.get(f"/api/audit?target={sooner.rpartition('/')[2]}", headers=admin)
    assert '"approved":false' in trail.text


@pytest.mark.parametrize(("kind", "status"), [(StepKind.SLEEP, "done"), (StepKind.SIGNAL, "timed_out")])
async def test_a_skip_ends_the_wait(client, admin, queue, kind, status):
    path = waiting(queue, kind)

    assert outcome(await client.post(f"{path}/steps/2/skip", headers=admin)) == 204

    step = (await client.get(f"{path}/steps/2", headers=admin)).json()
    assert (step["status"], step["skipped"]) == (status, True)


@pytest.mark.parametrize(
    ("kind", "end", "body"),
    [
        (StepKind.SIGNAL, "signals", {"name": "wait"}),
        (StepKind.APPROVAL, "steps/2/decision", {"approved": True}),
        (StepKind.SLEEP, "steps/2/skip", {}),
    ],
)
async def test_an_answer_after_the_deadline_is_too_late(client, admin, queue, kind, end, body):
    path = waiting(queue, kind)
    pass_deadline(queue, path.rpartition("/")[2])

    assert outcome(await client.post(f"{path}/{end}", json=body, headers=admin)) == "too-late"


async def test_a_number_that_no_step_can_have_is_not_found(client, admin, queue):
    path = waiting(queue, StepKind.SLEEP)

    for number in ("0", "-2", "9" * 30, "2.0", "two"):
        responses = [
            await client.get(f"{path}/steps/{number}", headers=admin),
            await client.post(f"{path}/steps/{number}/skip", headers=admin),
        ]
        assert [response.status_code for response in responses] == [404, 404], number


@pytest.mark.parametrize("route", ["/api/jobs/{}/retry", "/api/jobs/{}/requeue", "/api/dlq/{}/retry"])
@pytest.mark.parametrize(
    ("from_step", "expected", "left"),
    [(2, 200, "a"), ("b", 200, "a"), (None, 200, "ab"), (9, "step-not-found", "abc"), ("", "invalid-request", "abc")],
)
async def test_a_job_is_retried_from_a_step(client, admin, queue, route, from_step, expected, left):
    job = start(queue)
    for name, result in (("a", b"1"), ("b", b"2"), ("c", StepError("KeyError", "order"))):
        save(queue, job, name, result)
    queue.settle(job, Outcome.FAIL, permanent="step_failed")

    response = await client.post(route.format(job.id), json={"from_step": from_step}, headers=admin)

    assert (outcome(response), "".join(steps_of(queue, job.id))) == (expected, left)
