"""`?wait=` answers when the job has ended. Whatever else ends the wait, a stored job is no error."""

import asyncio
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from types import SimpleNamespace

import pytest

from leaseforge import Client
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import StoreUnavailable
from leaseforge.observability.metrics import Histogram
from leaseforge_api.events import stream
from leaseforge_api.jobs import waiting
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import serving
from tests.api.support import claim_next, settle
from tests.control.actions.limited import create_token
from tests.support import eventually, eventually_sync
from tests.support.leaseforge_processes import start_api_server
from tests.support.raw_client import raw_client

JOB = {"type": "echo", "payload": {"a": 1}}
METHODS = pytest.mark.parametrize("method", ["POST", "GET"])


def list_awaited_jobs(raw):
    """Returns the ids of the jobs for whose end a server has subscribed."""
    return [key.decode().rpartition(":")[2] for key in raw.keys("lf:{default}:job:*") if raw.hexists(key, "waiters")]


async def send(client, headers, method, wait):
    if method == "POST":
        return await client.post(f"/api/jobs?wait={wait}", json=JOB, headers=headers)
    created = await client.post("/api/jobs", json=JOB, headers=headers)
    return await client.get(f"{created.headers['location']}?wait={wait}", headers=headers)


async def start_waiting(client, headers, raw, method="POST"):
    request = asyncio.create_task(send(client, headers, method, 50))
    [job_id] = await eventually(lambda: list_awaited_jobs(raw))
    return request, job_id


async def complete(store):
    await settle(store, await claim_next(store, "default"), Outcome.COMPLETE, result=b'{"total": 7}')


@METHODS
async def test_producer_gets_the_result(client, bearer, store, redis_client, method):
    request, _ = await start_waiting(client, bearer(Role.PRODUCER), redis_client, method)

    await complete(store)

    answer = await request
    assert answer.status_code == (201 if method == "POST" else 200)
    assert (answer.json()["status"], answer.json()["result"]) == ("completed", {"total": 7})


async def test_repeat_waits_for_the_first_job(client, admin, store, redis_client):
    headers = admin | {"Idempotency-Key": "k"}
    await client.post("/api/jobs", json=JOB, headers=headers)
    request, _ = await start_waiting(client, headers, redis_client)

    await complete(store)

    assert ((await request).status_code, (await request).json()["result"]) == (200, {"total": 7})


@METHODS
async def test_job_has_its_current_state_when_the_time_is_over(client, admin, store, monkeypatch, method):
    wait = waiting.JobWaiters.wait

    async def claim_and_wait(*arguments):
        await claim_next(store, "default")
        return await wait(*arguments)

    monkeypatch.setattr(waiting.JobWaiters, "wait", claim_and_wait)

    job = (await send(client, admin, method, 0.05)).json()

    assert (job["status"], job["payload"]) == ("running", {"a": 1})


async def test_metric_leaves_out_the_wait(client, admin, monkeypatch):
    durations = []
    monkeypatch.setattr(Histogram, "add", lambda _self, seconds: durations.append(seconds))
    monkeypatch.setattr(waiting, "time", SimpleNamespace(perf_counter=count(0, 1000).__next__))

    await send(client, admin, "POST", 0.01)

    assert min(durations) < 0  # it lacks the 1,000 s on the clock of the wait


@pytest.mark.parametrize(("method", "status"), [("POST", 201), ("GET", 404)])
async def test_job_is_deleted_meanwhile(client, admin, store, redis_client, method, status):
    request, job_id = await start_waiting(client, admin, redis_client, method)

    await store.run(delete_job(job_id))

    answer = await request
    assert (answer.status_code, answer.json()["status"]) == (status, "gone" if method == "POST" else 404)


@METHODS
async def test_error_of_redis_does_not_hide_a_stored_job(client, admin, monkeypatch, method):
    def fail(*_):
        raise StoreUnavailable("away")
        yield

    monkeypatch.setattr(waiting, "wait_for_end", fail)
    monkeypatch.setattr(waiting, "follow_job", fail)

    answer = await send(client, admin, method, 50)

    assert (answer.is_success, answer.json()["status"]) == (True, "ready")


@METHODS
@pytest.mark.parametrize("change", [{"disabled": True}, {"roles": ["viewer"]}, {"queues": ["mail"]}])
async def test_no_result_reaches_a_caller_whose_access_has_ended(
    client, admin, store, redis_client, monkeypatch, method, change
):
    monkeypatch.setattr(stream, "CHECK_S", 0)
    account = {"username": "ada", "password": "violet ladder tractor"}
    await client.post("/api/users", json=account | {"roles": ["operator"]}, headers=admin)
    login = {"Authorization": f"Bearer {(await client.post('/api/auth/login', json=account)).json()['access_token']}"}
    token = (await client.post("/api/tokens", json={"name": "x", "role": "operator"}, headers=login)).json()["token"]
    request, _ = await start_waiting(client, {"Authorization": f"Bearer {token}"}, redis_client, method)

    await client.patch("/api/users/ada", json=change, headers=admin)
    await complete(store)

    job = (await request).json()
    assert (job["status"], job.get("result")) == ("ready", None)


async def test_caller_who_may_not_read_the_job_does_not_wait(client, admin):
    token = await client.post("/api/tokens", json={"name": "x", "permissions": ["jobs:enqueue"]}, headers=admin)

    answer = await send(client, {"Authorization": f"Bearer {token.json()['token']}"}, "POST", 50)

    assert (answer.status_code, answer.json()["status"]) == (201, "ready")


@pytest.mark.slow
async def test_further_requests_are_answered_at_once(admin, store, redis_client, monkeypatch):
    monkeypatch.setattr(waiting, "MAX_WAITERS", 1)
    async with serving(store) as client:
        first, _ = await start_waiting(client, admin, redis_client)

        second = await send(client, admin, "POST", 50)

        assert (second.json()["status"], first.done()) == ("ready", False)
        await complete(store)
        assert (await first).json()["status"] == "completed"


@pytest.mark.parametrize("wait", ["51", "-1", "nan", "soon", "1&wait=2"])
async def test_invalid_time_stores_no_job(client, admin, wait):
    answer = await send(client, admin, "POST", wait)

    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, "wait")
    assert (await client.get("/api/jobs", headers=admin)).json()["items"] == []


@pytest.mark.slow
def test_wait_ends_with_its_connection_and_with_the_server(processes, redis_url):
    server = start_api_server(processes, redis_url)
    admin = server.login()
    with server.client(admin) as http, Client(redis_url) as client, raw_client(redis_url) as raw:
        job = client.enqueue("echo")
        with socket.create_connection(("127.0.0.1", server.port)) as connection:
            head = f"GET /api/jobs/{job.id}?wait=50 HTTP/1.1\r\nHost: x\r\nAuthorization: {admin['Authorization']}"
            connection.sendall(f"{head}\r\n\r\n".encode())
            eventually_sync(lambda: list_awaited_jobs(raw))
        eventually_sync(lambda: "leaseforge_http_requests_in_flight 1.0" in http.get("/metrics").text, within_s=30)

        with ThreadPoolExecutor() as pool:
            request = pool.submit(http.post, "/api/jobs?wait=50", json=JOB)
            eventually_sync(lambda: len(list_awaited_jobs(raw)) == 2)
            server.process.signal(signal.SIGTERM)

            assert (request.result().status_code, request.result().json()["status"]) == (201, "ready")


async def test_a_limited_caller_does_not_follow_a_job_to_another_queue(client, admin, store, redis_client):
    await client.patch("/api/queues/billing", json={"max_running": 1}, headers=admin)
    request, _ = await start_waiting(client, await create_token(store, ["default"]), redis_client, "GET")
    move = {"action": "move", "q": "queue:default", "to_queue": "billing"}
    path = (await client.post("/api/bulk", json=move, headers=admin)).headers["location"]

    async def has_started():
        return (await client.post(f"{path}/run", headers=admin)).is_success

    await eventually(has_started)
    await eventually(lambda: redis_client.zcard("lf:{billing}:ready"))
    await settle(store, await claim_next(store, "billing"), Outcome.COMPLETE)

    assert (await request).status_code == 404
