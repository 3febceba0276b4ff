"""The rules of `carry`. tests/engine/observability/tracing/test_django_request.py runs every kind of task."""

import asyncio
import logging
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from dataclasses import replace

import pytest

from leaseforge import AsyncSteps, BadInput, Client, Context, Middleware, Schedule, Worker, carry, task
from leaseforge.features.schedules.calls import pack_definition
from leaseforge.model import carried
from leaseforge.testing import EagerClient, run_task
from tests.support.live_queue import LiveQueue

request_id = ContextVar("request_id")


@pytest.fixture(autouse=True)
def _carry_request_id(monkeypatch):
    for name in ("_getters", "_setters"):
        monkeypatch.setattr(carried, name, {})
    monkeypatch.setattr("leaseforge.common.warn._logged", set())
    carry("request_id", get=request_id.get, set=request_id.set)


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def finish(client, redis_url):
    def run_worker(job, *tasks):
        Worker([read, *tasks], redis_url=redis_url, concurrency=1).run_until_idle(skip_delays=True)
        return client.result(job, timeout=5)

    return run_worker


@task
def read() -> object:
    return request_id.get(None)


def in_request(value, function, *args, **kwargs):
    variables = copy_context()
    variables.run(request_id.set, value)
    return variables.run(function, *args, **kwargs)


def test_values_arrive_whole_and_do_not_reach_the_next_job(client, finish):
    values = ["r-1", None, 0, False, "", {"a": [1.5, None]}, 'ü"\n😀' * 40, "x" * 1022]

    jobs = client.enqueue_many(in_request(value, read.job) for value in values)
    finish(jobs[0])

    assert [client.result(job) for job in jobs] == values


def test_other_objects_arrive_as_strings():
    assert in_request(value := uuid.uuid4(), run_task, read).result == str(value)


def test_record_stays_compact_and_readers_see_no_value(client, redis_url):
    plain, job = client.enqueue(read), in_request("canary" * 100, client.enqueue, read)

    with LiveQueue(redis_url, "default") as queue:
        assert queue.raw.object("encoding", queue.record_key(job.id)) in ("listpack", b"listpack")
        assert queue.field(plain.id, "context1") is None
    assert "canary" not in repr((client.job(job), in_request("canary", read.job)))


@pytest.mark.parametrize(
    ("options", "last", "expected"),
    [
        ({"unique": "u"}, "last", "first" * 40),
        ({"idempotency_key": "i"}, "last", "first" * 40),
        ({"unique": "u", "debounce": 60}, "last", "last"),
        ({"unique": "u", "debounce": 60}, None, None),
    ],
    ids=["unique", "idempotent", "debounced", "debounced without a value"],
)
def test_which_of_two_requests_wins(client, finish, options, last, expected):
    job = in_request("first" * 40, client.enqueue, read, **options)

    assert in_request(last, client.enqueue, read, **options).id == job.id
    assert finish(job) == expected


def test_moved_job_keeps_its_values(api_server):
    with Client(api_server.redis_url) as client:
        client.enqueue(read)
        job = in_request("r" * 200, client.enqueue, read, queue="other")

        client.wait_bulk(client.run_bulk(client.prepare_bulk("move", "queue:other state:ready", to_queue="default")))
        Worker([read], redis_url=api_server.redis_url).run_until_idle()

        assert client.result(job.id, timeout=5) == "r" * 200


def test_schedule_stores_no_values():
    assert b"context" not in pack_definition(in_request("r-1", read.job), Schedule(every=60))


@pytest.mark.parametrize("field", [("context1", b"\xff{"), ("context1", "[1]"), ("context" + "9" * 5000, "{}")])
def test_job_with_a_damaged_context_runs_without_values(client, finish, redis_url, field):
    job = client.enqueue(read)
    with LiveQueue(redis_url, "default") as queue:
        queue.raw.hset(queue.record_key(job.id), *field)

    assert finish(job) is None


def test_follow_up_has_the_values_of_its_parent_unless_it_has_its_own():
    constant = read.job()

    @task
    def parent(ctx: Context) -> None:
        ctx.enqueue(constant)
        with ThreadPoolExecutor() as pool:
            pool.submit(ctx.enqueue, read).result()
        request_id.set("own")
        ctx.enqueue(read)

    follow_ups = in_request("r-1", run_task, parent).follow_ups

    assert [run_task(replace(job, task=read)).result for job in follow_ups] == ["r-1", "r-1", "own"]
    assert run_task(constant).result is None


def test_step_in_a_thread_keeps_the_object_that_its_task_has_set():
    @task
    async def workflow() -> str:
        request_id.set(uuid.uuid4())
        return await AsyncSteps().run("read", lambda: type(request_id.get()).__name__)

    assert in_request("r-1", run_task, workflow).result == "UUID"


def test_middleware_and_the_report_of_a_dead_job_have_the_values(client, redis_url, monkeypatch):
    seen = []

    class Hooks(Middleware):
        def before(self, *_):
            seen.append(request_id.get())

        error = before

    @task(max_attempts=1, middleware=[Hooks()])
    def fail() -> None:
        raise ValueError

    monkeypatch.setattr(logging.getLogger("leaseforge.dead_jobs"), "filters", [Hooks().before])
    in_request("r-1", client.enqueue, fail)
    Worker([fail], redis_url=redis_url).run_until_idle()

    assert seen == ["r-1"] * 3


@task(isolate=True, max_attempts=1)
def fail_in_child() -> None:
    raise ValueError


@pytest.mark.slow
def test_report_of_a_dead_isolated_job_has_the_values(client, redis_url, monkeypatch):
    seen = []
    logger = logging.getLogger("leaseforge.dead_jobs")
    monkeypatch.setattr(logger, "filters", [lambda _record: seen.append(request_id.get(None))])

    in_request("r-1", client.enqueue, fail_in_child)
    Worker([fail_in_child], redis_url=redis_url).run_until_idle()

    assert seen == ["r-1"]


def test_eager_job_has_the_values_and_leaves_those_of_its_caller():
    eager = EagerClient()

    assert eager.result(eager.enqueue(in_request("r-1", read.job))) == "r-1"
    assert request_id.get(None) is None


@pytest.mark.parametrize(
    ("get", "reason"),
    [
        (lambda: "x" * 1023, "it has more than 1,024 bytes"),
        (lambda: {}["secret"], "reading it raised KeyError"),
        (lambda: {(1, 2): 3}, "reading it raised TypeError"),
        (lambda: "secret", "`set` raised ValueError"),
    ],
)
def test_bad_value_is_dropped_with_one_warning(caplog, get, reason):
    carry("bad", get=get, set=int)

    assert [in_request("r-1", run_task, read).result, run_task(read).result] == ["r-1", None]
    assert caplog.messages == [f"The value 'bad' is not carried: {reason}"]


def test_defining_a_task_reads_no_value():
    carry("early", get=lambda: pytest.fail("Django's settings may not be ready"), set=print)

    assert task(name="defined")(lambda: None).name == "defined"


@pytest.mark.parametrize(
    ("argument", "value"),
    [*(("name", name) for name in ("", ".sentry", 'a"b', "n" * 65, None)), ("get", "r-1"), ("set", asyncio.sleep)],
)
def test_wrong_argument_is_refused(argument, value):
    with pytest.raises(BadInput, match=f"{argument}.* must be"):
        carry(**{"name": "n", "get": dict, "set": print, argument: value})


def test_number_of_names_is_limited():
    for number in [*range(15), 0]:
        carry(f"n{number}", get=dict, set=print)

    with pytest.raises(BadInput, match="16 names"):
        carry("more", get=dict, set=print)
