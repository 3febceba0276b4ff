import pytest
from msgspec.structs import replace

from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.claim.leases import progress_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.features.leases.running import list_running
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from tests.api.support import RUN_ID, claim_job, claim_next, worker_report


async def listed(client, admin, **query):
    return (await client.get("/api/leases", params=query, headers=admin)).json()


async def test_longest_running_job_is_first_with_its_usual_time_and_progress(client, admin, store, redis_client):
    recent, old = await claim_job(store, "mail"), await claim_job(store)
    redis_client.hincrby(queue_key("default", f"job:{old.id}"), "started_at", -700_000)
    redis_client.hset(queue_key("default", f"stats:86400:{redis_client.time()[0] // 86_400}"), "run:40:echo", 9)
    await store.run(progress_call("default", old.id, old.token, percent=30, note="page 3"))
    await store.run(cancel_job(recent.id, action_id="one"))

    first, second = (await listed(client, admin))["items"]

    assert (first["job_id"], first["worker"], first["attempt"], first["stuck"]) == (old.id, RUN_ID, 1, True)
    assert 0.8 < first["usual_seconds"] < first["p95_seconds"] < 1.1
    assert first["started_at"] < first["progress"]["at"] < first["expires_at"]
    assert (second["stuck"], second["usual_seconds"], second["stop_state"]) == (False, None, "stopping")


@pytest.mark.parametrize(
    ("query", "total"),
    [
        ({"queue": "mail"}, 1),
        ({"type": "echo"}, 2),
        ({"type": "other"}, 0),
        *(({"worker": name}, 2) for name in (RUN_ID, "here", "here:1")),
        ({"worker": "here:2"}, 0),
    ],
)
async def test_leases_are_filtered(client, admin, store, query, total):
    await store.run(register_worker(replace(worker_report(RUN_ID), queues=("mail",))))
    for queue in ("mail", "default"):
        await claim_job(store, queue)

    assert (await listed(client, admin, **query))["total"] == total


async def test_scan_finds_each_of_many_jobs_once_despite_damaged_records(store, redis_client):
    await store.run(enqueue_jobs([new_job("echo") for _ in range(1200)]))
    for number in range(1, 7):
        claims = await store.run(exchange_call("default", run_id="w", number=number, lease_ms=60_000, want=200))
    missing, damaged = (queue_key("default", f"job:{claim.id}") for claim in claims.claimed[:2])
    redis_client.delete(missing)
    redis_client.hset(damaged, mapping={"type": b"\xff", "started_at": "soon"})

    running = await store.run(list_running(await store.run(list_queues())))

    assert len({job.id for job in running}) == len(running) == 1199


async def test_restart_ends_only_the_named_attempt_and_hides_its_progress(client, admin, bearer, store, redis_client):
    job = await claim_job(store)
    await store.run(progress_call("default", job.id, job.token, percent=30))
    redis_client.hincrby(queue_key("default", f"job:{job.id}"), "progress_at", -1)
    path = f"/api/leases/{job.id}/restart"
    assert (await client.post(path, headers=bearer(Role.VIEWER))).status_code == 403

    answer = await client.post(path, json={"attempt": 1, "reason": "hangs"}, headers=admin)
    await claim_next(store, "default")

    assert (answer.json()["status"], answer.json()["failures"]) == ("ready", 0)
    assert (await client.post(path, json={"attempt": 1}, headers=admin)).status_code == 409
    [lease] = (await listed(client, admin))["items"]
    assert (lease["attempt"], lease["progress"]) == (2, None)
    assert "hangs" in (await client.get("/api/audit?action=job.restart", headers=admin)).text


async def test_missing_stack_is_explained(client, admin, store):
    running = await claim_job(store)
    waiting = await store.run(enqueue_job(new_job("echo")))

    answer = (await client.post(f"/api/leases/{running.id}/stack", headers=admin)).json()

    assert (answer["status"], answer["stack"], bool(answer["message"])) == ("no_worker", None, True)
    assert (await client.post(f"/api/leases/{waiting.id}/stack", headers=admin)).status_code == 409
