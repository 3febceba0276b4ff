"""`LeaseforgeIntegration` with the real SDK. Each setup runs one program, which several tests examine."""

import json
import sys
from functools import cache
from types import SimpleNamespace

import pytest

from leaseforge import Client
from tests.support.docs import sources
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.processes import ProcessGroup
from tests.support.sentry import FILE_TRANSPORT, sentry_events, sentry_spans, use_sdk

pytestmark = pytest.mark.slow

DEFAULTS = """
from functools import partial
from leaseforge.sentry import LeaseforgeIntegration

sentry_sdk.init = partial(
    sentry_sdk.init, "http://key@127.0.0.1/1", transport=FileTransport, auto_enabling_integrations=False
)
init = partial(sentry_sdk.init, integrations=[LeaseforgeIntegration()])
"""
TRACING = "init(traces_sample_rate=1.0)"
TASKS = """
import asyncio
from leaseforge import AsyncSteps, Client, Continue, Retry, Steps, task

@task(max_attempts=2)
def thread(): raise ValueError from KeyError()
@task(max_attempts=1)
async def coroutine(): raise ExceptionGroup("two", [ValueError(), Retry()])
@task(max_attempts=1, isolate=True)
def isolated(): raise ValueError
@task(max_attempts=1, timeout=0.05)
async def slow(): await asyncio.sleep(60)
@task
def bad_payload(number: int): pass
@task
def bad_step():
    Steps().run("twice", int)
    Steps().run("twice", int)

@task
def trace_id(): return sentry_sdk.get_traceparent()[:32]
CONSTANT = trace_id.job()

@task
async def waits(ctx):
    await AsyncSteps().sleep("nap", 60)
    ctx.enqueue(CONSTANT)
@task
def polls(ctx):
    if ctx.attempt == 1: raise Retry()
    if ctx.attempt == 2: return Continue()
@task
async def cancelled(ctx):
    Client().cancel(ctx.job_id)
    await asyncio.sleep(60)

TASKS = [thread, coroutine, isolated, slow, bad_payload, bad_step, waits, polls, cancelled]
"""
PROGRAM = """
import time
from pathlib import Path
from shop import *
from leaseforge import AsyncClient, Worker, named_job
from leaseforge.model.validation import new_job
from leaseforge.observability.sentry import streaming_module
from leaseforge.testing import EagerClient, run_task

async def enqueue():
    async with AsyncClient() as client:
        await asyncio.gather(*(client.enqueue(each.name) for each in TASKS))

headers = {"sentry-trace": f"{sys.argv[1]}-{'b' * 16}-1"}
if streaming := streaming_module():
    streaming.continue_trace(headers)
    request = streaming.start_span(name="request")
else:
    request = sentry_sdk.start_transaction(sentry_sdk.continue_trace(headers, name="request"))
with request, Client() as client:
    asyncio.run(enqueue())
    untraced = client.enqueue_many([new_job("trace_id"), new_job("trace_id")])
    run_task(polls)
    eager = EagerClient().result(EagerClient().enqueue(trace_id))
    Worker([*TASKS, trace_id], lease=3).run_until_idle(skip_delays=True, timeout=90)
    results = {"eager": eager, "untraced": list(map(client.result, untraced)), "context": named_job("any").context}
# The end of a request starts a flush in a thread of the SDK, and the program's exit does not wait for that one.
spans = Path("sentry-span.jsonl")
while streaming and request.sampled and not (spans.exists() and '"name":"request"' in spans.read_text()):
    time.sleep(0.01)
print("results:", json.dumps(results))
"""
SHUTDOWN = """
import time
from leaseforge import task

@task(isolate=True)
def unaware(ctx):
    print("begun")
    while ctx._run._stop_reason is None:  # the public property would count as having seen the shutdown
        time.sleep(0.01)
"""
TRACE = "a" * 32
DEAD = ["bad_payload", "bad_step", "coroutine", "isolated", "slow", "thread"]
WITH_SPANS = [
    pytest.param(3, TRACING, id="3"),
    pytest.param(2, TRACING, id="2", marks=pytest.mark.system),
    pytest.param(2, "init(traces_sample_rate=1.0, trace_lifecycle='stream')", id="2-stream", marks=pytest.mark.system),
]
WITHOUT_SPANS = [
    pytest.param(3, "init()", id="3-errors"),
    pytest.param(3, "".join(sources("operations/tracing.md", "python")[1:]), id="3-guide"),
    pytest.param(2, "init()", id="2-errors", marks=pytest.mark.system),
]


@pytest.fixture(scope="module")
def run(databases, fork_server, tmp_path_factory):
    @cache
    def run_program(sdk, setup):
        folder = tmp_path_factory.mktemp("sentry")
        check = f"assert sentry_sdk.VERSION.startswith('{sdk}.')"
        (folder / "shop.py").write_text(FILE_TRANSPORT + DEFAULTS + setup + TASKS + check)
        (folder / "program.py").write_text(PROGRAM)
        use_sdk(sdk, folder)
        env = {"LEASEFORGE_REDIS_URL": databases.clean_database()}
        with ProcessGroup(folder, fork_server) as start:
            program = start([sys.executable, "-m", "program", TRACE], cwd=folder, env=env)
            assert program.wait(within_s=100) == 0, program.output()
        results = json.loads(program.output().partition("results:")[2].splitlines()[0])
        return SimpleNamespace(events=sentry_events(folder), spans=sentry_spans(folder), **results)

    return run_program


def spans_of(result, op):
    return [span for span in result.spans if span["op"] == op and span["trace_id"] == TRACE]


@pytest.mark.parametrize(("sdk", "setup"), WITH_SPANS + WITHOUT_SPANS)
def test_dead_job_is_an_unhandled_error_in_the_trace_of_its_creator(run, sdk, setup):
    events = run(sdk, setup).events

    assert sorted(event["transaction"] for event in events) == DEAD
    for event in events:
        assert event["contexts"]["trace"]["trace_id"] == TRACE
        assert {value["mechanism"]["handled"] for value in event["exception"]["values"]} == {False}


@pytest.mark.parametrize(("sdk", "setup"), WITH_SPANS + WITHOUT_SPANS)
def test_eager_job_continues_the_trace_and_each_job_without_one_starts_its_own(run, sdk, setup):
    result = run(sdk, setup)

    assert result.eager == TRACE
    assert len({TRACE, *result.untraced}) == 3


@pytest.mark.parametrize(("sdk", "setup"), WITH_SPANS)
def test_each_attempt_in_a_worker_has_a_span_and_only_errors_fail_it(run, sdk, setup):
    spans = spans_of(run(sdk, setup), "queue.process")

    failed = sorted(span["name"] for span in spans if span["status"] != "ok")
    others = sorted(span["name"] for span in spans if span["status"] == "ok")
    assert failed == ["bad_step", "coroutine", "isolated", "slow", "thread", "thread"]
    assert others == ["cancelled", "polls", "polls", "polls", "trace_id", "waits", "waits"]


@pytest.mark.parametrize(("sdk", "setup"), WITH_SPANS)
def test_error_leads_to_its_attempt_its_enqueue_call_and_the_request(run, sdk, setup):
    result = run(sdk, setup)
    spans = {span["span_id"]: span for span in result.spans}

    assert sorted(event["transaction"] for event in result.events) == DEAD
    for event in result.events:
        if event["transaction"] != "bad_payload":
            attempt = spans[event["contexts"]["trace"]["span_id"]]
            call = spans[attempt["parent_span_id"]]
            assert (call["op"], call["data"]["messaging.message.id"]) == ("queue.publish", event["tags"]["job_id"])
            assert spans[call["parent_span_id"]]["name"] == "request"


@pytest.mark.parametrize(("sdk", "setup"), WITH_SPANS)
def test_spans_have_the_attributes_of_the_page_for_queues(run, sdk, setup):
    result = run(sdk, setup)

    calls = {span["name"]: span["data"] for span in spans_of(result, "queue.publish")}
    attempts = [span["data"] for span in spans_of(result, "queue.process") if span["name"] == "thread"]
    assert calls["trace_id"]["messaging.batch.message_count"] == 2
    assert sorted(data["messaging.message.retry.count"] for data in attempts) == [0, 1]
    for data in attempts:
        assert isinstance(data["messaging.message.receive.latency"], int)
        for name in ("message.id", "message.body.size", "destination.name"):
            assert data[f"messaging.{name}"] == calls["thread"][f"messaging.{name}"]


@pytest.mark.parametrize(("sdk", "setup"), WITHOUT_SPANS)
def test_attempts_have_no_spans_if_tracing_is_off_or_the_sampler_refuses_them(run, sdk, setup):
    assert "queue.process" not in {span["op"] for span in run(sdk, setup).spans}


def test_without_the_integration_sentry_gets_only_dead_jobs_and_jobs_store_nothing(run):
    result = run(3, "sentry_sdk.init(traces_sample_rate=1.0)")

    assert result.context is None
    assert not [span for span in result.spans if (span["op"] or "").startswith("queue.")]
    assert sorted(event["tags"]["job_type"] for event in result.events) == DEAD
    assert {event["exception"]["values"][-1]["mechanism"]["handled"] for event in result.events} == {True}


def test_frames_of_an_error_do_not_show_the_claim_with_its_raw_payload(run):
    events = json.dumps(run(3, TRACING).events)

    assert '"vars"' in events
    assert "Claim(" not in events


def test_span_does_not_repeat_an_isolated_job_that_finishes_during_a_shutdown(processes, tmp_path, redis_url):
    (tmp_path / "shop.py").write_text(FILE_TRANSPORT + DEFAULTS + TRACING + SHUTDOWN)
    command = [*LEASEFORGE, "worker", "shop", "--drain=0", "--metrics-addr=off"]

    with Client(redis_url) as client:
        job = client.enqueue("unaware")
        with processes(command, cwd=tmp_path, env={"LEASEFORGE_REDIS_URL": redis_url}) as worker:
            worker.wait_for_output("begun")

        assert client.job(job).state == "completed"
