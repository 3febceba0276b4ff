"""Through every door, a job gets the options that `task.enqueue` gives it, or the refusal names the field to send."""

import json
from datetime import datetime

import grpc
import pytest

from leaseforge import AsyncClient, BadInput, Worker, named_job, task
from leaseforge.core.catalog.task_catalog import read_recent_catalog
from leaseforge_api.grpc import queue_pb2 as messages
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.api.grpc.conftest import as_metadata, gateway
from tests.support import eventually
from tests.support.every_option import JOURNAL_REFUSAL, JOURNAL_REQUEST, REQUESTS, for_api, read_back
from tests.support.published_tasks import disable_catalog_caches, publish
from tests.support.secure_redis import secure_url


def define(name, **options):
    def run(account: str, units: int = 9) -> None: ...

    return task(name=name, queue="events", **options)(run)


TASKS = [
    define("plain", priority=5, expires=300),
    define("ordered", key=lambda account: account, ordered=True, cost=lambda units: units),
    define("limited", key="all", key_limit=2, cost=2.5),
    define("debounced", unique=lambda account: account, debounce=30, debounce_for=90),
    define("payout", max_attempts=1),
]
COMPUTED = define("computed", unique=lambda account: account.lower())
PAYLOAD = {"account": "Ada"}


class RefusedError(Exception):
    pass


class Doors:
    """Each public method enqueues one job by name."""

    def __init__(self, client, headers, stub, python):
        self._client, self._headers, self._stub, self._python = client, headers, stub, python

    async def _post(self, path, body):
        response = await self._client.post(path, json=body, headers=self._headers)
        if response.status_code >= 400:
            raise RefusedError(response.text)
        return response

    async def _call(self, method, request):
        try:
            return await getattr(self._stub, method)(request, metadata=as_metadata(self._headers))
        except grpc.aio.AioRpcError as error:
            raise RefusedError(error.details()) from None

    def _message(self, name, kind=messages.NewTask, **fields):
        return kind(task_type=name, payload=json.dumps(PAYLOAD).encode(), **fields)

    async def rest(self, name, **fields):
        await self._post("/api/jobs", {"type": name, "payload": PAYLOAD, **fields})

    async def bulk(self, name):
        await self._post("/api/jobs/bulk", {"jobs": [{"type": name, "payload": PAYLOAD}]})

    async def batch(self, name):
        await self._post("/api/batches", {"jobs": [{"type": name, "payload": PAYLOAD}], "then": {"type": "end"}})

    async def added(self, name):
        batch = await self._post("/api/batches", {"jobs": [{"type": "end"}], "then": {"type": "end"}})
        await self._post(f"/api/batches/{batch.json()['id']}/jobs", {"jobs": [{"type": name, "payload": PAYLOAD}]})

    async def taskforge(self, name, **fields):
        await self._post("/enqueue", {"type": name, "payload": PAYLOAD, **fields})

    async def forgequeue(self, name, **fields):
        await self._call("EnqueueTask", self._message(name, messages.EnqueueTaskRequest, **fields))

    async def grpc_list(self, name, **fields):
        await self._call("EnqueueTasks", messages.EnqueueTasksRequest(tasks=[self._message(name, **fields)]))

    async def grpc_stream(self, name):
        async for result in self._stub.EnqueueStream([self._message(name)], metadata=as_metadata(self._headers)):
            if result.message:
                raise RefusedError(result.message)

    async def python(self, name, **options):
        await self._python.enqueue(name, PAYLOAD, **options)

    async def python_many(self, name):
        await self._python.enqueue_many([named_job(name, PAYLOAD)])


@pytest.fixture
async def python(redis_url):
    async with AsyncClient(redis_url) as connected:
        yield connected


@pytest.fixture
async def doors(client, admin, store, python, monkeypatch):
    disable_catalog_caches(monkeypatch)
    async with gateway(store) as address, grpc.aio.insecure_channel(address) as channel:
        yield Doors(client, admin, QueueServiceStub(channel), python)


async def take(python, name):
    """Deletes the only job of a type, and returns its options."""
    [job] = [job async for job in python.jobs(f"type:{name}")]
    await python.delete(job.id)
    times = (job.due_at, job.expires_at, job.debounce_until)
    seconds = [time and round((time - job.created_at).total_seconds()) for time in times]
    return job.queue, job.priority, job.key, job.key_limit, job.ordered, job.cost, job.unique_key, seconds


@pytest.mark.parametrize(
    ("door", "field"),
    [
        ("rest", '"unique_key"'),
        ("bulk", "jobs[0].unique_key"),
        ("batch", "jobs[0].unique_key"),
        ("added", "jobs[0].unique_key"),
        ("taskforge", "use POST /api/jobs"),
        ("forgequeue", "unique_key"),
        ("grpc_list", "tasks[0].unique_key"),
        ("grpc_stream", "unique_key"),
        ("python", "unique"),
        ("python_many", "unique"),
    ],
)
async def test_door_stores_what_the_task_would(doors, python, redis_url, door, field):
    await python.set_limits("events", keep=100)
    await python.pause("events")
    with Worker([*TASKS, COMPUTED], redis_url=secure_url(redis_url, "worker")):

        async def is_published():
            return (await python.run(read_recent_catalog(0))).versions

        await eventually(is_published)
        for each in TASKS:
            await python.enqueue(each.job(**PAYLOAD))
            expected = await take(python, each.name)

            await getattr(doors, door)(each.name)

            assert await take(python, each.name) == expected
        with pytest.raises((RefusedError, BadInput)) as refused:
            await getattr(doors, door)("computed")

    assert field in str(refused.value)


@pytest.mark.parametrize(
    ("door", "name", "fields", "limit"),
    [
        ("taskforge", "payout", {}, None),
        ("taskforge", "payout", {"max_retries": 2}, 2),
        ("taskforge", "plain", {}, 3),
        ("forgequeue", "payout", {}, None),
        ("forgequeue", "plain", {}, 0),
        ("grpc_list", "payout", {"max_attempts": 0}, 0),
    ],
)
async def test_limit_of_the_task_wins_over_the_default_of_a_route(doors, python, door, name, fields, limit):
    await python.run(publish(*TASKS))

    await getattr(doors, door)(name, **fields)

    assert [job.options.max_attempts async for job in python.jobs("")] == [limit]


@pytest.mark.parametrize("door", ["rest", "forgequeue", "grpc_list"])
async def test_zero_false_and_empty_text_are_values(doors, python, door):
    await python.run(publish(*TASKS))
    send = getattr(doors, door)

    await send("plain", priority=0)
    await send("ordered", ordered=False)
    await send("limited", key="")
    await send("debounced", unique_key="")

    assert (await take(python, "plain"))[1] == 0
    assert (await take(python, "ordered"))[2:5] == ("Ada", None, False)
    assert (await take(python, "limited"))[2:5] == (None, None, False)
    assert (await take(python, "debounced"))[6:] == (None, [None, None, None])


async def test_null_leaves_an_option_to_the_task(doors, python):
    await python.run(publish(*TASKS))

    await doors.rest("ordered", **dict.fromkeys(["queue", "priority", "key", "ordered", "cost", "unique_key"]))

    assert (await take(python, "ordered"))[:6] == ("events", 0, "Ada", 1, True, 9)


def for_grpc(options):
    return for_api(options, datetime.timestamp)


def for_forgequeue(options):
    """Its `max_retries` cannot say "no limit", but that is its default."""
    return {name: value for name, value in for_grpc(options).items() if name != "max_attempts"}


def for_python(options):
    return {name.removesuffix("_at"): value for name, value in options.items()}


@pytest.mark.parametrize(
    ("door", "convert"),
    [("rest", for_api), ("grpc_list", for_grpc), ("forgequeue", for_forgequeue), ("python", for_python)],
)
async def test_door_passes_every_option(doors, python, door, convert):
    for number, options in enumerate(REQUESTS):
        await getattr(doors, door)(f"job{number}", **convert(options))

        [found] = [job async for job in python.jobs(f"type:job{number}")]
        assert read_back(await python.job(found.id), options) == options
    with pytest.raises((RefusedError, BadInput), match=JOURNAL_REFUSAL):
        await getattr(doors, door)("journaled", **convert(JOURNAL_REQUEST))


@pytest.mark.parametrize("seconds", [float("nan"), float("inf"), -1e18, 1e18])
async def test_grpc_refuses_a_number_that_is_no_time(doors, seconds):
    with pytest.raises(RefusedError, match=r"tasks\[0\].scheduled_at: must be a time"):
        await doors.grpc_list("late", scheduled_at=seconds)
