"""A caller who is limited to some queues cannot run the task of another queue by naming an own one."""

import uuid

import grpc
import pytest

from leaseforge import task
from leaseforge.core.catalog.task_catalog import read_catalog
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.task_options import TaskCatalog, TaskOptions, TaskVersion, VersionState
from leaseforge.model.validation import new_job
from leaseforge_api.grpc import queue_pb2 as messages
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_auth.access.permissions import Role
from tests.api.grpc.conftest import as_metadata, gateway, refusal
from tests.api.support import claim_next, settle
from tests.console.conftest import _clean, operator, stranger, visit  # noqa: F401 - fixtures
from tests.control.actions.limited import check_refusal, create_token, limit_root
from tests.support.published_tasks import disable_catalog_caches, publish

pytestmark = pytest.mark.slow


def define(name, queue, app="shop"):
    def run() -> None: ...

    run.__module__ = app
    return task(name=name, queue=queue)(run)


REFUND = {"type": "refund", "queue": "mail"}
SEND = {"type": "send"}


@pytest.fixture
async def token(operator, store, monkeypatch):  # noqa: F811
    disable_catalog_caches(monkeypatch)
    await store.run(publish(define("refund", "payments"), define("send", "mail"), define("render", "default")))
    return await create_token(store, ["mail", "mail.*"])


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/api/jobs", REFUND),
        ("POST", "/api/jobs", REFUND | {"queue": "mail.new"}),
        ("POST", "/api/jobs/bulk", {"jobs": [SEND, REFUND]}),
        ("POST", "/api/batches", {"jobs": [REFUND], "then": SEND}),
        ("POST", "/api/batches", {"jobs": [SEND], "then": REFUND}),
        ("POST", "/api/jobs/import", {"jobs": [REFUND | {"id": str(uuid.uuid4()), "payload": {}}]}),
        ("PUT", "/api/schedules/nightly", {"job": REFUND, "every_seconds": 60}),
    ],
)
async def test_request_is_refused(operator, store, token, method, path, body):  # noqa: F811
    answer = await operator.client.request(method, path, json=body, headers=token)

    await check_refusal(store, answer, "payments")
    assert "the task refund" in answer.text
    assert (await operator.client.get("/api/jobs", headers=token)).json()["items"] == []


async def test_own_tasks_and_those_without_a_queue_pass(operator, token):  # noqa: F811
    jobs = [SEND, {"type": "render", "queue": "mail"}, {"type": "unpublished", "queue": "mail"}]

    answers = [await operator.client.post("/api/jobs", json=job, headers=token) for job in jobs]

    assert [(answer.status_code, answer.json()["queue"]) for answer in answers] == [(201, "mail")] * 3


async def test_members_and_grpc_are_refused(operator, store, token):  # noqa: F811
    batch = (await operator.client.post("/api/batches", json={"jobs": [SEND], "then": SEND}, headers=token)).json()
    added = await operator.client.post(f"/api/batches/{batch['id']}/jobs", json={"jobs": [REFUND]}, headers=token)
    await check_refusal(store, added, "payments")

    async with gateway(store) as address, grpc.aio.insecure_channel(address) as channel:
        stub, metadata = QueueServiceStub(channel), as_metadata(token)
        refund = messages.NewTask(task_type="refund", queue="mail")
        one = stub.EnqueueTask(messages.EnqueueTaskRequest(task_type="refund", queue="mail"), metadata=metadata)
        many = stub.EnqueueTasks(messages.EnqueueTasksRequest(tasks=[refund]), metadata=metadata)
        stream = stub.EnqueueStream([refund, messages.NewTask(task_type="send")], metadata=metadata)

        assert {await refusal(one), await refusal(many)} == {grpc.StatusCode.PERMISSION_DENIED}
        outcomes = [messages.EnqueueResult.REFUSED, messages.EnqueueResult.CREATED]
        assert [result.outcome async for result in stream] == outcomes


async def test_stored_job_can_neither_move_nor_get_another_payload(operator, store, token):  # noqa: F811
    refund, _, _ = await store.run(
        enqueue_jobs([new_job("refund", queue="mail"), new_job("send", queue="mail"), new_job("send", queue="mail.b")])
    )
    await settle(store, await claim_next(store, "mail"), Outcome.FAIL, permanent="permanent")

    async def move(query):
        body = {"action": "move", "q": query, "to_queue": "mail.b"}
        return await operator.client.post("/api/bulk", json=body, headers=token)

    retried = await operator.client.post(f"/api/jobs/{refund.id}/retry", json={"payload": 1}, headers=token)

    await check_refusal(store, retried, "payments")
    await check_refusal(store, await move("queue:mail state:dead"), "payments")
    assert (await move("queue:mail state:ready")).status_code < 300


async def test_console_refuses_a_job_and_another_type_for_a_schedule(operator, redis_url, token):  # noqa: F811
    limit_root(redis_url, ["mail"], Role.OPERATOR, "operator")
    times = {"cron": "0 3 * * *", "timezone": "UTC", "overlap": "skip", "missed": "skip"}
    await operator.submit("/console/new-schedule", name="nightly", type="send", **times)

    job = await operator.submit("/console/jobs/new", payload="{}", **REFUND)
    schedule = await operator.confirm("/console/schedules/nightly/edit", type="refund", **times)

    for answer in (job, schedule):
        assert answer.status_code == 403
        assert "no access to payments, the queue of the task refund" in answer.text


@pytest.mark.parametrize(
    ("workers", "required"),
    [
        ([{"allowed": ["mail*"]}], None),
        ([{"allowed": ["shop.*"]}], "payments"),
        ([{}, {"queue": "mail"}], None),  # a deploy is moving the task
        ([{}, {"queue": "mail", "ttl_ms": 0}], "payments"),
        ([{"queues": ["mail"]}, {"queue": "default", "app": "crm"}], "payments"),
        ([{}, {"queue": "mail", "app": "crm", "ttl_ms": 0}], None),
    ],
)
async def test_tasks_that_could_run_in_the_queue_decide(store, monkeypatch, workers, required):
    disable_catalog_caches(monkeypatch)
    for options in map(dict, workers):
        refund = define("refund", options.pop("queue", "payments"), options.pop("app", "shop"))
        await store.run(publish(refund, **options))

    catalog = await store.run(read_catalog())

    assert catalog.find_required_queue("refund", "mail", lambda queue: queue == "mail") == required


@pytest.mark.parametrize("declared", ["mail", "default"])
async def test_stopped_service_keeps_its_task_beside_one_with_the_same_package(store, monkeypatch, declared):
    disable_catalog_caches(monkeypatch)
    await store.run(publish(define("cleanup", declared), define("send", "mail"), queues=["mail"], ttl_ms=0))
    await store.run(publish(define("cleanup", "payments"), worker="w2"))

    catalog = await store.run(read_catalog())

    assert catalog.find_required_queue("cleanup", "mail", lambda queue: queue == "mail") is None


@pytest.mark.parametrize(("served", "required"), [({"payments"}, None), ({"payments", "mail"}, "payments")])
def test_service_that_has_scaled_to_zero_keeps_its_task_unless_another_would_run_it(served, required):
    running = TaskVersion(TaskOptions(app="shop", queue="payments"), frozenset(served))
    gone = TaskVersion(TaskOptions(app="crm", queue="mail"), frozenset({"mail"}), VersionState.GONE)
    catalog = TaskCatalog(versions={"cleanup": (running, gone)})

    assert catalog.find_required_queue("cleanup", "mail", lambda queue: queue == "mail") == required
