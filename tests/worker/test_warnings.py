"""Mistakes that raise no error get a warning in the job's log, and once in the worker's. Correct code gets none."""

import asyncio
import contextlib
import inspect
from contextvars import ContextVar
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypedDict

import pytest
from structlog.testing import capture_logs

import leaseforge
from leaseforge import (
    BadInput,
    Client,
    Continue,
    PermanentFailure,
    Retry,
    TaskError,
    Worker,
    carry,
    current_context,
    task,
)
from leaseforge.client.default import redirect_to
from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.model import carried, limits
from leaseforge.tasks.registry import Registry
from leaseforge.testing import EagerClient, run_task
from leaseforge_worker.jobs.job import Stop
from tests.support import eventually, eventually_sync
from tests.worker.workers import a_worker


@pytest.fixture(autouse=True)
def _forget_warnings(monkeypatch):
    monkeypatch.setattr("leaseforge.common.warn._logged", set())


@pytest.fixture
def client(redis_url):
    with redirect_to(redis_url), Client() as client:
        yield client


def advice_in(logs):
    return [line["advice"] for line in logs if "advice" in line]


def log_of(client, job):
    return [line.text for line in client.job_log(job)]


def fail(error):
    raise error


# The logs of a warning


def waits_for_milliseconds():
    with contextlib.suppress(Retry):
        raise Retry(after=3_600_000)


@task
def thread():
    waits_for_milliseconds()


@task
async def coroutine():
    await asyncio.to_thread(waits_for_milliseconds)


@task(isolate=True)
def child():
    waits_for_milliseconds()


@pytest.mark.slow
def test_each_job_has_the_warning_and_the_worker_logs_it_once_for_each_task(client):
    tasks = [thread, coroutine, child]
    jobs = [each.enqueue() for each in tasks * 3]

    with capture_logs() as logs:
        Worker(tasks, concurrency=2).run_until_idle(timeout=60)

    assert [["at most 30 days" in line for line in log_of(client, job)] for job in jobs] == [[True]] * 9
    assert sorted(line["type"] for line in logs if line["event"] == "task_warning") == ["child", "coroutine", "thread"]


def test_eager_mode_logs_the_warning_once(caplog):
    waits = task(waits_for_milliseconds)

    with capture_logs() as logs:
        EagerClient().enqueue_many([waits.job(), waits.job()])

    assert [(line["event"], line["type"]) for line in logs] == [("task_warning", "waits_for_milliseconds")]
    assert caplog.messages == []


@pytest.mark.parametrize("run", [run_task, lambda job: EagerClient().enqueue(job)], ids=["run_task", "eager"])
def test_script_without_a_structlog_setup_gets_the_warning_from_pythons_logger(monkeypatch, caplog, capsys, run):
    monkeypatch.setattr("structlog.is_configured", lambda: False)

    run(task(waits_for_milliseconds).job())

    assert [(line.name, "'waits_for_milliseconds'" in line.message) for line in caplog.records] == [
        ("leaseforge", True)
    ]
    assert capsys.readouterr().out == ""


def test_subclass_of_permanent_failure_may_call_the_constructor_of_each_base():
    class ApiError(Exception):
        def __init__(self, status, body):
            self.status, self.body = status, body

    class Gone(PermanentFailure, ApiError):
        def __init__(self):
            PermanentFailure.__init__(self, "no such order")
            ApiError.__init__(self, 410, "")

    assert run_task(task(name="fetch")(lambda: fail(Gone())).job()).reason == "permanent"


@pytest.mark.parametrize("returned", [Retry(after=5), Retry])
def test_returned_exception_names_raise(returned):
    result = run_task(task(name="returns")(lambda: returned).job())

    assert (result.reason, "write `raise " in result.error.message) == ("bad_result", True)


def test_lazy_result_that_raises_is_a_bad_result():
    class Lazy:
        """Like Django's SimpleLazyObject, it loads its value when asked for its class."""

        __class__ = property(lambda self: fail(LookupError()))

    result = run_task(task(name="returns", timeout=30)(lambda: Lazy()).job())

    assert (result.reason, "LookupError" in result.error.message) == ("bad_result", True)


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda: Continue(page=2), r"write Continue\(payload={'page': ...}\)"),
        (lambda: Retry(countdown=2), r"write Retry\(after=...\)"),
        (lambda: Continue(after="30"), "^Continue: after"),
        (lambda: Continue(expires=True), "^Continue: expires"),
    ],
)
def test_wrong_argument_of_an_exception_names_the_fix(mistake, advice):
    with pytest.raises(TypeError, match=advice):
        mistake()


@pytest.mark.parametrize("cls", [Retry, Continue])
def test_signature_of_an_exception_has_only_its_keywords(cls):
    """With `**keywords: Never`, Pyright refuses `Retry(**options)` for a TypedDict."""
    assert all(each.kind is not each.VAR_KEYWORD for each in inspect.signature(cls).parameters.values())


# A call that stores no job


def test_call_of_a_task_with_options_raises_and_does_not_run():
    sent = []
    send = task(name="send")(lambda text: sent.append(text))

    send("now")
    with pytest.raises(TaskError, match=r"call its \.enqueue\("):
        send.using(delay=60)("later")

    assert sent == ["now"]


# A wait that holds a slot


@task
def waits_in_thread(job_id: str, timeout: float, url: str | None = None):
    with Client(url) if url else contextlib.nullcontext(leaseforge.default_client()) as client:
        try:
            return client.wait(job_id, timeout=timeout).state
        except TimeoutError as error:
            return str(error)


@task(isolate=True)
def waits_in_child(job_id: str, timeout: float):
    return waits_in_thread(job_id, timeout)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("waits", "queues", "timeout", "warns"),
    [
        (waits_in_thread, "default,mail", 0.1, True),
        (waits_in_thread, "*", 0.1, True),
        (waits_in_child, "default,mail", 0.1, True),
        (waits_in_thread, "default", 0.1, False),
        (waits_in_thread, "default,mail", 0, False),
    ],
)
def test_wait_for_a_job_of_the_same_worker_warns(client, caplog, waits, queues, timeout, warns):
    job = waits.enqueue(client.enqueue("send", queue="mail", delay=3600).id, timeout)

    Worker([waits], queues=queues).run_until_idle(timeout=60)

    assert ("Steps().call" in job.result()) == warns
    assert caplog.text.count("holds its slot") == (warns and waits is waits_in_thread)  # a child has its own log


@pytest.mark.one_server
def test_wait_for_an_ended_job_or_one_in_another_redis_gets_no_warning(client, caplog, databases):
    ended = client.enqueue("send", delay=3600)
    client.cancel(ended)
    with Client(other_url := databases.clean_database()) as other:
        jobs = waits_in_thread.enqueue(ended.id, 30), waits_in_thread.enqueue(other.enqueue("send").id, 0.1, other_url)

    Worker([waits_in_thread]).run_until_idle(timeout=60)

    assert (jobs[0].result(), "is still ready" in jobs[1].result(), caplog.messages) == ("cancelled", True, [])


# A return after a stop request


def hand_over(how):
    if how == "directly":
        leaseforge.default_client().enqueue("rest")
    elif how == "follow-up":
        current_context().enqueue("rest")


@task
def sends_in_thread(how: str, started: str):
    leaseforge.default_client().enqueue("letter")
    Path(started).touch()
    eventually_sync(lambda: current_context().cancelled)
    hand_over(how)


@task
async def sends_in_coroutine(how: str, started: str):
    leaseforge.default_client().enqueue("letter")
    Path(started).touch()
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    hand_over(how)


@task(isolate=True)
def sends_in_child(how: str, started: str):
    sends_in_thread(how, started)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sends", "how", "stop", "outcome", "advice"),
    [
        (sends_in_coroutine, "directly", Stop.RELEASED, "release", "use ctx.enqueue"),
        (sends_in_child, "directly", Stop.RELEASED, "release", "use ctx.enqueue"),
        (sends_in_thread, "directly", Stop.RELEASED, "release", "after a shutdown"),
        (sends_in_thread, "directly", Stop.TIMEOUT, "fail", "after its timeout"),
        (sends_in_thread, "directly", Stop.CANCELLED, "complete", None),
        (sends_in_coroutine, "follow-up", Stop.RELEASED, "complete", None),
        (sends_in_coroutine, "not at all", Stop.RELEASED, "release", None),
        (sends_in_child, "not at all", Stop.RELEASED, "release", None),
    ],
)
async def test_task_that_hands_over_its_work_and_runs_again_warns(
    running, redis_url, tmp_path, sends, how, stop, outcome, advice
):
    registry = Registry([sends])
    registry.redis_url = redis_url
    runner = running(sends, registry=registry)
    job = runner.start(sends.name, sends.job(how, str(tmp_path / "started")).payload)
    await eventually((tmp_path / "started").exists, within_s=60)

    with capture_logs() as logs:
        runner.attempts.stopper.stop(job, stop)
        settlement = await runner.end(job)

    lines = job.progress.next_update().lines if job.progress else ()
    assert settlement.outcome == outcome
    assert [advice in each for each in (*lines, *advice_in(logs))] == [True] * (2 if advice else 0)


# Keys that look as if they named an argument


@dataclass
class Order:
    shop: str


class Row(TypedDict):
    shop: str


def export(shop: str, day: int = 1): ...
def export_order(ctx, order: Order): ...
def export_row(ctx, row: Row): ...


@pytest.mark.parametrize(
    ("function", "argument", "options", "advice"),
    [
        (export, "acme", {"key": "%(shop)s"}, "write key=lambda shop: shop"),
        (export_row, {"shop": "acme"}, {"key": "{shop}"}, "write key=lambda row: row['shop']"),
        (export, "acme", {"unique": "all shops", "key": "{billing}"}, None),
        (export, "shop", {"unique": lambda shop: shop, "key": lambda shop: shop}, None),
    ],
)
def test_producer_warns_once_of_a_constant_key_that_names_an_argument(caplog, function, argument, options, advice):
    exports = task(**options)(function)

    keys = {(job.unique_key, job.key) for job in (exports.using(priority=1).job(argument), exports.job(argument))}

    assert len(keys) == 1
    assert [advice in message for message in caplog.messages] == [True] * bool(advice)


@pytest.mark.parametrize(
    ("function", "argument", "unique", "advice"),
    [
        (export, "acme", "shop", "write unique=lambda shop: shop"),
        (export, "acme", "export:{shop}", "write unique=lambda shop: shop"),
        (export, "acme", "shop, day", "write unique=lambda shop: shop"),
        (export_order, Order("acme"), "shop", "write unique=lambda order: order.shop"),
    ],
)
def test_each_job_with_a_unique_key_that_names_an_argument_is_refused(function, argument, unique, advice):
    exports = task(unique=unique)(function)

    for each in (exports.using(priority=1), exports, exports):
        with pytest.raises(BadInput, match=advice):
            each.job(argument)


def notify(address, **extra): ...
def launch(countdown, **extra): ...


@pytest.mark.parametrize(("function", "arguments", "warnings"), [(notify, ["ada"], 1), (launch, [], 0)])
def test_countdown_that_lands_in_kwargs_warns_once(caplog, function, arguments, warnings):
    jobs = [task(function).job(*arguments, countdown=60) for _ in range(2)]

    assert all(b'"countdown":60' in job.payload for job in jobs)
    assert ["using(delay=...)" in message for message in caplog.messages] == [True] * warnings


def test_worker_warns_of_a_constant_key_at_its_start(client, caplog):
    Worker([task(key="shop")(export)]).run_until_idle()

    assert ["one key for all jobs" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize(("key", "warnings"), [("export:{shop}", 1), ("shop", 0), ('{"shop": 1}', 0)])
def test_key_of_one_job_warns_only_of_a_placeholder(caplog, key, warnings):
    task(export).using(key=key).job("acme")

    assert ["f-string" in message for message in caplog.messages] == [True] * warnings


def test_unique_key_of_one_job_is_refused_only_with_a_placeholder():
    for key in ("shop", '{"shop": 1}'):
        assert task(export).using(unique=key).job("acme").unique_key == key
    with pytest.raises(BadInput, match="f-string"):
        task(export).using(unique="export:{shop}").job("acme")


# Carried values


def test_worker_logs_each_name_that_it_does_not_carry_once(client, monkeypatch):
    monkeypatch.setattr(carried, "_getters", {})
    monkeypatch.setattr(carried, "_setters", {})
    language = ContextVar("language")
    carry("language", get=language.get, set=language.set)
    tasks = [task(name=name)(lambda: language.get()) for name in ("first", "second")]
    context = '{"request_id": 1, "tenant": 2, "language": "de", ".sentry": {}}'
    jobs = client.enqueue_many([replace(each.job(), context=context) for each in tasks * 2])

    with capture_logs() as logs:
        Worker(tasks).run_until_idle()

    assert sorted(advice.split("'")[1] for advice in advice_in(logs)) == ["request_id", "tenant"]
    assert [(client.result(job), log_of(client, job)) for job in jobs] == [("de", [])] * 4


# Values that are cut or ignored


@pytest.mark.parametrize(
    ("value", "advice"),
    [
        (list(range(9)), "keeps 8 values"),
        ("x" * 60, "must fit 64 bytes"),
        ({"id": 1}, "must be a string, a number"),
        ([None, "", *range(6)], None),
    ],
)
def test_search_value_that_is_left_out_warns_once(caplog, value, advice):
    find = task(name="find", search=["order"])(lambda order: None)

    find.job(value), find.job(value)

    assert [advice in message for message in caplog.messages] == [True] * bool(advice)


@pytest.mark.parametrize(("fields", "warnings"), [(["a", "b", "c"], 1), (["a"], 0)])
def test_too_many_search_fields_warn(client, caplog, monkeypatch, fields, warnings):
    monkeypatch.setattr(limits, "MAX_PUBLISHED_SEARCH_FIELDS", 2)

    client.run(publish_search_fields({"find": fields}))

    assert caplog.text.count("limit of 2 search fields") == warnings


@pytest.mark.parametrize(("longest", "warnings"), [(60, 1), (3600, 0), (None, 0)])
def test_retry_delay_above_its_own_maximum_warns(caplog, longest, warnings):
    task(retry_delay=3600, max_retry_delay=longest)(export)

    assert ["is cut to the 60 s" in message for message in caplog.messages] == [True] * warnings


@pytest.mark.parametrize(("delay_s", "longest_s", "warnings"), [(3600, 600, 1), (5, 1, 0)])
async def test_worker_warns_if_its_retry_delay_is_cut(redis_url, caplog, delay_s, longest_s, warnings):
    async with a_worker(redis_url, thread, retry_delay_s=delay_s, max_retry_delay_s=longest_s) as worker:
        await eventually(lambda: worker.is_claiming)

    assert caplog.text.count("Raise LEASEFORGE_MAX_RETRY_DELAY") == warnings
