"""What a reader assembles is what the job returns: with a worker, in eager mode and with `run_task`."""

import asyncio
import math
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from datetime import date

import pytest

from leaseforge import AsyncSteps, BadInput, Client, Continue, Retry, StepFailed, Steps, Worker, current_context, task
from leaseforge.celery import Celery
from leaseforge.client.default import redirect_to
from leaseforge.features.streams.buffer import StreamBuffer
from leaseforge.features.streams.calls import Batch, write_stream_call
from leaseforge.features.streams.cursor import read_events
from leaseforge.testing import EagerClient, run_task
from tests.engine.celery.support import isolated_adapter
from tests.support.streams import assemble, outline

pytestmark = pytest.mark.slow


def say(text):
    for letter in text:
        current_context().emit(letter)
    return text


def say_or_fail(text, *, in_attempt):
    if current_context().attempt == in_attempt:
        say("wrong")
        raise ConnectionError
    return say(text)


@task(retry_delay=0)
def retried():
    return say_or_fail("right", in_attempt=1)


@task(retry_delay=0)
def silent_retry():
    return say_or_fail("", in_attempt=1)


@task(retry_delay=0)
def workflow():
    steps = Steps()
    text = say("<") + steps.run("one", say, "first ")
    steps.sleep("rest", 0.001)
    text += steps.run("two", say_or_fail, "second", in_attempt=2)
    return text + steps.run("silent", say_or_fail, "", in_attempt=3)


@task(retry_delay=0, isolate=True)
def isolated():
    return Steps().run("one", say, "first ") + Steps().run("two", say_or_fail, "second", in_attempt=1)


@task(retry_delay=0)
async def parallel():
    async def write(text):
        for letter in text:
            current_context().emit(letter)
            await asyncio.sleep(0)
        return text

    steps = AsyncSteps()
    return "".join(await asyncio.gather(steps.run("a", write, "aaa"), steps.run("b", write, "bbb")))


@task
def pooled():
    ctx = current_context()

    def write():
        with ThreadPoolExecutor(1) as pool:
            pool.submit(ctx.emit, "from a pool").result()
        return "from a pool"

    text = Steps().run("write", write)
    Steps().sleep("rest", 0.001)
    return text


@task
def signed():
    steps = Steps()
    text = steps.run("one", say, "first ")
    steps.sleep("rest", 0.001)
    return text + steps.run("two", say, "second ") + say("regards")


@task(max_attempts=1, isolate=True)
def fallback():
    try:
        return Steps().run("large", say_or_fail, "large", in_attempt=1)
    except StepFailed:
        return Steps().run("small", say, "small")


@task
async def impatient():
    def slow():
        say("wrong")
        loop.call_soon_threadsafe(limit.reschedule, 0)
        replaced.wait(10)
        say("late")
        finished.set()

    def fast():
        replaced.set()
        finished.wait(10)
        return say("fast")

    steps, loop, replaced, finished = AsyncSteps(), asyncio.get_running_loop(), threading.Event(), threading.Event()
    try:
        async with asyncio.timeout(None) as limit:
            return await steps.run("slow", slow)
    except TimeoutError:
        return await steps.run("fast", fast)


@task
def paged(page: int = 1):
    say(str(page))
    return Continue(payload={"page": page + 1}) if page < 3 else "123"


@task
def rephrased(prompt: str = "old"):
    text = Steps().run(prompt, say, prompt)
    if prompt == "old":
        raise Retry(payload={"prompt": "new"}, after=0)
    return text


@pytest.fixture(params=["worker", "eager"])
def run(request, redis_url):
    """Runs a job to its end. Returns its events and its result."""

    def run(job):
        with Client(redis_url) as real:
            client = EagerClient() if request.param == "eager" else real
            ref = client.enqueue(job)
            if client is real:
                Worker([job.task], redis_url=redis_url).run_until_idle(skip_delays=True)
            return list(client.stream(ref, timeout=10)), client.result(ref)

    return run


@pytest.mark.parametrize(
    "writer",
    [retried, silent_retry, workflow, isolated, parallel, pooled, signed, fallback, impatient, paged, rephrased],
)
def test_the_assembled_stream_is_the_result(run, writer):
    events, result = run(writer.job())

    assert assemble(events) == result
    assert (events[0].kind, events[-1].kind, events[-1].value) == ("start", "end", "completed")
    assert "gap" not in outline(events)


def test_parts_are_named_after_steps_and_continuations(run):
    @task
    def both(is_last: bool = False):
        Steps().run("write", say, "x")
        return None if is_last else Continue(payload={"is_last": True})

    events, _ = run(both.job())

    assert [event.part for event in events if event.kind == "value"] == ["write", "1/write"]


def test_a_failed_step_starts_no_stream(run):
    @task(max_attempts=1)
    def divides():
        with pytest.raises(StepFailed):
            Steps().run("divide", lambda: 1 / 0)

    assert outline(run(divides.job())[0]) == ["end"]


def test_among_steps_a_thread_needs_the_context_variables_to_emit(run):
    @task
    def threaded():
        ctx, errors = current_context(), []

        def emit(value):
            try:
                ctx.emit(value)
            except RuntimeError as error:
                errors.append(str(error))

        def emit_in_thread(value, *, has_variables=False):
            thread = threading.Thread(target=emit, args=[value], context=copy_context() if has_variables else None)
            thread.start()
            thread.join()

        steps = Steps()  # as for each `async def` task of Django
        emit_in_thread("no steps")
        steps.run("unknown", emit_in_thread, "refused")
        steps.run("known", emit_in_thread, "in a step", has_variables=True)
        return errors

    events, [error] = run(threaded.job())

    assert "context=contextvars.copy_context()" in error
    values = [(event.part, event.value) for event in events if event.kind == "value"]
    assert values == [("", "no steps"), ("known", "in a step")]


def test_a_burst_arrives_whole_and_in_order_and_needs_one_round_trip(run, monkeypatch):
    calls = []

    def count_call(queue, batches):
        calls.append(tuple(batch.last for _, _, batch in batches))
        return write_stream_call(queue, batches)

    monkeypatch.setattr("leaseforge_worker.streams.writer.write_stream_call", count_call)

    @task
    async def burst():
        for number in range(20_000):
            current_context().emit(number)

    events, _ = run(burst.job())

    assert outline(events) == ["start", *range(20_000), "end"]
    assert len(set(calls)) <= 1


def test_values_are_stored_before_their_step_and_the_outcome(redis_url, monkeypatch):
    monkeypatch.setattr("leaseforge_worker.streams.writer.EVERY_S", 600)

    @task
    def checks():
        stored = []
        for text in ("a", "b"):
            Steps().run(text, say, text)
            stored.append(assemble(client.run(read_events("default", current_context().job_id))))
        return [*stored, say("c")]

    with Client(redis_url) as client:
        job = client.enqueue(checks.job())
        Worker([checks], redis_url=redis_url).run_until_idle()

        assert client.result(job) == ["a", "ab", "c"]
        assert assemble(client.stream(job)) == "abc"


def test_a_celery_task_emits(redis_url):
    with isolated_adapter(), redirect_to(redis_url), Client(redis_url) as client:
        app = Celery("streams")

        @app.task(name="answer")
        def answer():
            return say("celery")

        job_id = answer.delay().id
        Worker([app], redis_url=redis_url).run_until_idle()

        assert assemble(client.stream(job_id, timeout=10)) == "celery"


def test_run_task_lists_the_values_as_a_reader_assembles_them():
    @task
    def waits():
        say("a")
        Steps().run("write", say, "bc")
        Steps().sleep("rest", 1)
        Steps().run("sign", say, "d")

    assert run_task(waits.job()).emitted == ("a", "b", "c", "d")


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        (b"bytes", "must be plain JSON"),
        ({"on": date(2027, 1, 1)}, "must be plain JSON"),
        ([math.nan], "must be plain JSON"),
        ("\ud83d", "half of a character"),
        ("é" * 32_768, "has 65,538 bytes"),
    ],
    ids=["bytes", "date", "nan", "surrogate", "large"],
)
def test_a_bad_value_raises_in_the_task(value, problem):
    @task
    def careful():
        with pytest.raises(BadInput, match=problem):
            current_context().emit(value)
        say("k")

    assert run_task(careful.job()).raise_if_failed().emitted == ("k",)


def test_a_full_buffer_drops_its_oldest_events_but_not_their_numbers():
    buffer = StreamBuffer(max_bytes=12)
    buffer.add("", b"1")
    [under_way] = buffer.next_batches()

    for value in b"2345":
        buffer.add("", bytes([value]))

    assert buffer.next_batches() == [under_way]
    buffer.confirm(under_way)
    assert buffer.next_batches() == [Batch(6, b'[["",4],["",5]]')]
