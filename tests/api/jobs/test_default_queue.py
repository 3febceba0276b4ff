"""A job without a queue goes to `default`. The response warns if only workers of other queues have its task."""

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from leaseforge import Worker, task
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.errors import StoreUnavailable
from leaseforge_control.jobs import default_queue
from tests.api.support import worker_report
from tests.support import eventually
from tests.support.secure_redis import secure_url

pytestmark = pytest.mark.slow

welcome = task(name="welcome", queue="mail")(lambda: None)
WELCOME = {"type": "welcome"}


@pytest.fixture(autouse=True)
def _forget_workers(app, store):
    app.state.default_queue_check = default_queue.DefaultQueueCheck(store)
    app.state.live.refresh()


@pytest.fixture
def start_worker(client, admin, redis_url, request):
    async def start(queues, tasks=(welcome,)):
        worker = Worker(tasks, queues=queues, redis_url=secure_url(redis_url, "worker")).__enter__()
        request.addfinalizer(lambda: worker.__exit__(None, None, None))

        async def is_listed():
            assert worker.run_id in (await client.get("/api/workers", headers=admin)).text
            return True

        await eventually(is_listed)

    return start


async def test_each_route_warns_and_the_server_logs_once(client, admin, start_worker):
    await start_worker("mail")
    await start_worker("default", [task(name="other")(lambda: None)])
    requests = [
        ("/api/jobs", WELCOME | {"delay_seconds": 3600}),
        ("/api/jobs/bulk", {"jobs": [{"type": "other"}, WELCOME]}),
        ("/api/batches", {"jobs": [], "then": WELCOME}),
    ]

    with capture_logs() as logs:
        replies = [(await client.post(path, json=body, headers=admin)).json() for path, body in requests]
        schedule = {"job": WELCOME, "cron": "0 8 * * *"}
        replies.append((await client.put("/api/schedules/daily", json=schedule, headers=admin)).json())

    assert [reply["warning"].endswith("Its workers serve: mail") for reply in replies] == [True] * 4
    assert (replies[0]["queue"], replies[0]["status"]) == ("default", "scheduled")
    assert [(line["type"], line["queues"]) for line in logs if line["event"] == "queue_omitted"] == [
        ("welcome", ["mail"])
    ]


@pytest.mark.parametrize(
    ("queues", "body"),
    [
        ("mail", WELCOME | {"queue": "default"}),
        ("mail", {"type": "unknown"}),
        ("mail,default", WELCOME),
        ("*", WELCOME),
    ],
)
async def test_other_requests_get_no_warning(client, admin, start_worker, queues, body):
    await start_worker(queues)

    reply = await client.post("/api/jobs", json=body, headers=admin)

    assert (reply.status_code, "warning" in reply.json()) == (201, False)


@pytest.mark.parametrize(("allowed", "end"), [(["default"], "task's queue"), (["default", "m*"], "serve: mail")])
async def test_warning_names_only_queues_of_the_token(client, admin, start_worker, allowed, end):
    await start_worker("mail,payroll")
    token = {"name": "shop", "kind": "service", "permissions": ["jobs:enqueue"], "queues": allowed}
    text = (await client.post("/api/tokens", json=token, headers=admin)).json()["token"]

    reply = await client.post("/api/jobs", json=WELCOME, headers={"Authorization": f"Bearer {text}"})

    assert reply.json()["warning"].endswith(end)


async def test_warning_ends_when_default_gets_a_worker(client, admin, start_worker, monkeypatch):
    monkeypatch.setattr(default_queue, "SHORT_CACHE_S", 0)
    await start_worker("mail")
    assert "warning" in (await client.post("/api/jobs", json=WELCOME, headers=admin)).json()

    await start_worker("default")

    assert "warning" not in (await client.post("/api/jobs", json=WELCOME, headers=admin)).json()


@pytest.mark.parametrize(("lost", "warns"), [("default", True), ("mail", False)])
async def test_lost_worker_does_not_count(client, admin, store, lost, warns):
    await store.run(register_worker(replace(worker_report("lost"), queues=(lost,))))
    await store.run(record_crash("here", 1, 137, ""))
    if warns:
        await store.run(register_worker(replace(worker_report("alive"), pid=2, queues=("mail",))))

    reply = await client.post("/api/jobs", json={"type": "echo"}, headers=admin)

    assert ("warning" in reply.json()) == warns


async def test_requests_share_one_read_of_the_workers_and_ignore_its_failure(client, admin, monkeypatch):
    reads = []

    def fail():
        reads.append(1)
        raise StoreUnavailable("connection refused")

    monkeypatch.setattr(default_queue, "list_all_workers", fail)
    monkeypatch.setattr(default_queue, "SHORT_CACHE_S", 3600)

    replies = [await client.post("/api/jobs", json=WELCOME, headers=admin) for _ in range(3)]

    assert ([reply.status_code for reply in replies], reads) == ([201] * 3, [1])


async def test_document_keeps_the_default(client, admin):
    schemas = (await client.get("/api/openapi.json", headers=admin)).json()["components"]["schemas"]

    queue = schemas["JobRequest"]["properties"]["queue"]
    assert (queue["type"], queue["default"]) == ("string", "default")
