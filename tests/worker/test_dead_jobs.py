"""The exception of a dead job reaches Python's logging and Sentry."""

import itertools
import json
import logging
import threading
import traceback
import weakref
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import structlog
from structlog.testing import capture_logs

from leaseforge import Context, task
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.model.limits import MAX_RECOVERIES
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.observability.logging import DEAD_JOBS_LOGGER
from leaseforge_worker.claiming import dead_jobs
from leaseforge_worker.claiming.recorder import JobRecorder
from leaseforge_worker.jobs.error_copies import copy_error, rebuild_error
from leaseforge_worker.monitoring.monitor import Monitor
from tests.support import eventually
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.proxy import calls_of, never, proxied
from tests.support.sentry import SENTRY_SETUP, sentry_events, use_sdk
from tests.worker.builders import Clock, claimed, claimed_job, exchanged
from tests.worker.workers import a_worker, all_ended, ended, enqueue

SHOP = """
import asyncio
from leaseforge import task

def charge():
    try:
        {}["card"]
    except KeyError as error:
        raise LookupError("no card") from error

@task
def thread(ctx): charge()
@task
async def coroutine(ctx): charge()
@task(isolate=True)
def isolated(ctx): charge()
@task
def no_exception(ctx): return object()
@task(timeout=0.05)
async def slow(ctx): await asyncio.sleep(60)
@task
def recovers(ctx):
    if ctx.attempt == 1: charge()
"""


@task(max_attempts=2, retry_delay=0.001)
def log_in(ctx: Context, password: str) -> None:
    raise PermissionError(f"refused password={password}")


async def test_logging_gets_the_exception_once_and_prints_it_masked(store, redis_url, caplog):
    [job_id] = await enqueue(store, new_job("log_in", "canary"))

    async with a_worker(redis_url, log_in):
        await eventually(lambda: " is dead" in caplog.text)

    [record] = [record for record in caplog.records if record.name == DEAD_JOBS_LOGGER]
    assert (record.levelname, record.job_id, record.type, record.queue) == ("ERROR", job_id, "log_in", "default")
    assert isinstance(record.exc_info[1], PermissionError)
    assert traceback.extract_tb(record.exc_info[2])[-1].name == "log_in"
    assert "canary" not in "".join(traceback.TracebackException(*record.exc_info, capture_locals=True).format())
    text = logging.Formatter().format(record)
    assert "in log_in" in text
    assert text.endswith("PermissionError: refused password=[masked]")


async def test_a_broken_log_handler_does_not_end_the_reports(store, redis_url, monkeypatch):
    seen = []

    def broken(record):
        seen.append(record.job_id)
        raise RuntimeError("broken")

    monkeypatch.setattr(logging.getLogger(DEAD_JOBS_LOGGER), "filters", [broken])
    ids = await enqueue(store, new_job("log_in", "a"), new_job("log_in", "b"))

    async with a_worker(redis_url, log_in):
        await eventually(lambda: len(seen) >= 2)

    assert sorted(seen) == sorted(ids)


async def test_variables_of_a_dead_job_are_freed_when_nobody_listens(store, redis_url, monkeypatch):
    monkeypatch.setattr(logging.getLogger(DEAD_JOBS_LOGGER), "propagate", False)
    variables = weakref.WeakSet()

    @task(max_attempts=1)
    async def fail(ctx: Context) -> None:
        variables.add(holder := type("Holder", (), {})())
        raise ValueError(id(holder))

    [job_id] = await enqueue(store, new_job("fail"))
    async with a_worker(redis_url, fail):
        await ended(store, job_id)

    assert not variables


def test_copy_of_an_error_has_its_frames_and_causes_but_no_secrets():
    try:
        try:
            json.loads("{")
        except ValueError as cause:
            raise OSError("password=" + "canary"[::-1]) from cause
    except OSError as error:
        original, copy = error, rebuild_error(copy_error(error))

    for one, other in ((original, copy), (original.__cause__, copy.__cause__)):
        assert (type(one).__module__, type(one).__name__) == (type(other).__module__, type(other).__name__)
        assert traceback.extract_tb(one.__traceback__) == traceback.extract_tb(other.__traceback__)
    assert "".join(traceback.format_exception(copy)).endswith("OSError: password=[masked]\n")


@pytest.mark.parametrize(
    "error",
    [KeyError("token=canary"), UnicodeDecodeError("utf-8", b"canary", 0, 1, "bad"), ExceptionGroup("two", [OSError()])],
)
def test_copy_of_an_error_that_prints_its_attributes_keeps_the_name_of_its_class(error):
    copy = rebuild_error(copy_error(error), error)

    assert type(copy).__name__ == type(error).__name__
    assert "canary" not in "".join(traceback.format_exception(copy)) + repr(copy)


SECRETS = """
import functools, logging
from leaseforge import task

def timed(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs): return function(*args, **kwargs)
    return wrapper

def connect(login, settings):
    sentry_sdk.add_breadcrumb(message=f"GET /orders?api_key={settings['api_key']}")
    sentry_sdk.set_extra("settings", settings)
    sentry_sdk.set_context("connection", settings)
    short, other = ["mysql", "--password", "pw" + "!3"], settings["command"][-1]
    sentry_sdk.capture_message("connecting")
    try:
        raise OSError(f"refused api_key={settings['api_key']}")
    except OSError as error:
        logging.getLogger("shop").exception("no connection")
        raise LookupError("no orders") from error

@task(max_attempts=1)
@timed
def thread(user: str, password: str, settings: dict): connect((user, password), settings)
@task(max_attempts=1)
async def coroutine(user: str, password: str, settings: dict): connect(user, settings)
@task(max_attempts=1, isolate=True)
def isolated(user: str, password: str, settings: dict): connect(user, settings)
"""


@pytest.mark.parametrize("version", [3, pytest.param(2, marks=pytest.mark.system)])
@pytest.mark.slow
async def test_no_secret_reaches_sentry(store, redis_url, processes, tmp_path: Path, version):
    use_sdk(version, tmp_path)
    (tmp_path / "shop.py").write_text(SENTRY_SETUP + SECRETS)
    arguments = {"user": "ada", "password": "canary-1", "settings": {"api_key": "canary-2", "region": "eu"}}
    arguments["settings"]["command"] = ["mysql", "--password", "canary-3"]
    await enqueue(store, *(new_job(name, arguments) for name in ("thread", "coroutine", "isolated")))
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LOG_EVENTS": "1"}

    worker = processes([*LEASEFORGE, "worker", "shop"], cwd=tmp_path, env=env)
    await eventually(lambda: len(sentry_events(tmp_path)) == 9, within_s=60)
    worker.end()

    events = sentry_events(tmp_path)
    message, _, dead = (event for event in events if event["tags"]["job_type"] == "thread")
    assert version == 2 or message["threads"]["values"][0]["stacktrace"]["frames"][-1]["function"] == "connect"
    variables = dead["exception"]["values"][-1]["stacktrace"]["frames"][-1]["vars"]
    assert (variables["login"], variables["settings"]["region"]) == (["'ada'", "'[masked]'"], "'eu'")
    assert dead["contexts"]["connection"]["region"] == "eu"
    assert "canary" not in json.dumps(events)
    assert "pw!3" not in json.dumps(events)


@pytest.mark.parametrize("log_events", [False, True], ids=["default", "with events from logging"])
@pytest.mark.slow
async def test_sentry_gets_one_event_for_each_dead_job(store, redis_url, processes, tmp_path: Path, log_events):
    (tmp_path / "shop.py").write_text(SHOP)
    # Child processes do not import this module.
    setup = SENTRY_SETUP + "import logging, leaseforge\napp = leaseforge.App()\n"
    (tmp_path / "setup.py").write_text(setup + ("logging.basicConfig()" if log_events else ""))
    types = ["thread", "coroutine", "isolated", "slow", "no_exception", "recovers"]
    jobs = [new_job(name, max_attempts=2, backoff_base_ms=1) for name in types]
    await enqueue(store, *jobs)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LOG_EVENTS": "1" * log_events}

    worker = processes([*LEASEFORGE, "worker", "setup", "shop", "--concurrency", "1"], cwd=tmp_path, env=env)
    await all_ended(store, len(jobs))
    await eventually(lambda: len(sentry_events(tmp_path)) >= len(jobs) - 1)
    worker.end()

    events = sentry_events(tmp_path)
    assert sorted(event["tags"]["job_id"] for event in events) == sorted(j.id for j in jobs if j.type != "recovers")
    assert {event["tags"]["queue"] for event in events} == {"default"}
    errors = {event["tags"]["job_type"]: event["exception"]["values"] for event in events}
    for name in ("thread", "coroutine", "isolated"):
        assert [error["type"] for error in errors[name]] == ["KeyError", "LookupError"]
        frame = errors[name][-1]["stacktrace"]["frames"][-1]
        assert (frame["module"], frame["function"]) == ("shop", "charge")
        assert "raise LookupError" in frame["context_line"]
    [timeout] = errors["slow"]
    assert timeout["type"] == "TimeoutError"
    assert "slow" in [frame["function"] for frame in timeout["stacktrace"]["frames"]]
    assert errors["no_exception"][0]["type"] == "bad_result"
    assert worker.output().count(" is dead") == (len(events) if log_events else 0)


CUSTOMERS = """
import asyncio
from leaseforge import task

sentry_sdk.set_tag("region", "eu")

def serve(name, fails):
    if name:
        sentry_sdk.set_user({"id": name})
        sentry_sdk.get_current_scope().set_extra(name, 1)
        sentry_sdk.add_breadcrumb(category="shop", message=name)
    if fails:
        raise LookupError(name)

@task
def thread(name: str, fails: bool): serve(name, fails)
@task
async def coroutine(name: str, fails: bool): serve(name, fails)
@task(isolate=True)
def isolated(name: str, fails: bool): serve(name, fails)
@task(isolate=True)
async def isolated_coroutine(name: str, fails: bool): serve(name, fails)
"""


@pytest.mark.slow
async def test_the_event_of_a_dead_job_has_its_own_sentry_scope(store, redis_url, processes, tmp_path):
    (tmp_path / "shop.py").write_text(SENTRY_SETUP + CUSTOMERS)
    types = ["thread", "coroutine", "isolated", "isolated_coroutine"]
    visits = [{"name": "ada", "fails": False}, {"name": "bob", "fails": True}, {"name": "", "fails": True}]
    jobs = [new_job(name, visit, max_attempts=1) for name in types for visit in visits]
    await enqueue(store, *jobs)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LOG_EVENTS": "1"}

    processes([*LEASEFORGE, "worker", "shop", "--concurrency", "1"], cwd=tmp_path, env=env)
    await eventually(lambda: len(sentry_events(tmp_path)) == 2 * len(types), within_s=90)

    events = {event["tags"]["job_id"]: event for event in sentry_events(tmp_path)}
    for job, visit in zip(jobs, visits * len(types), strict=True):
        if visit["fails"]:
            event, names = events[job.id], [visit["name"]] if visit["name"] else []
            assert (event["tags"]["region"], event["tags"]["job_type"]) == ("eu", job.type)
            assert list(event.get("user", {}).values()) == names
            assert [crumb["message"] for crumb in event["breadcrumbs"]["values"]] == names
            assert [name for name in ("ada", "bob") if name in event["extra"]] == names


async def test_the_log_record_of_a_dead_job_has_its_own_logging_context(store, redis_url, monkeypatch):
    seen = {}

    def read_context(record):
        seen[record.job_id] = structlog.contextvars.get_contextvars()

    @task(max_attempts=1)
    def fail(ctx: Context) -> None:
        structlog.contextvars.bind_contextvars(**{ctx.job_id: 1})
        raise LookupError

    monkeypatch.setattr(logging.getLogger(DEAD_JOBS_LOGGER), "filters", [read_context])
    ids = await enqueue(store, new_job("fail"), new_job("fail"))

    async with a_worker(redis_url, fail):
        await eventually(lambda: len(seen) == 2)

    assert seen == {job_id: {job_id: 1} for job_id in ids}


def test_a_dead_job_is_reported_although_the_first_reply_was_lost():
    job = claimed_job(Clock(), claimed("log_in"))
    job.settlement = Settlement(job.claim.id, job.claim.token, Outcome.FAIL, error_kind="KeyError", max_attempts=1)

    recorder = JobRecorder(Monitor())

    with capture_logs() as logs, closing(recorder.dead_jobs):
        answer = exchanged(states=[None], settled=[ResultCode.ALREADY_DONE])
        recorder.settled([job], [job.settlement], answer)

    assert [(line["event"], line["job_id"]) for line in logs] == [("job_dead", job.claim.id)]
    assert recorder.metrics.attempts.of(job.claim.queue, job.claim.type).error == 1


@pytest.mark.parametrize(("recoveries", "events"), [(MAX_RECOVERIES - 1, []), (MAX_RECOVERIES, ["job_dead"])])
def test_the_last_crash_is_reported_although_the_first_reply_was_lost(recoveries, events):
    job = claimed_job(Clock(), claimed("log_in", recoveries=recoveries))
    job.settlement = Settlement(job.claim.id, job.claim.token, Outcome.CRASH, error_kind="SIGKILL")
    recorder = JobRecorder(Monitor())

    with capture_logs() as logs, closing(recorder.dead_jobs):
        recorder.settled([job], [job.settlement], exchanged(states=[None], settled=[ResultCode.ALREADY_DONE]))

    assert [line["event"] for line in logs] == events


async def claim_for_the_last_time(store, *, lease_ms):
    """Returns the id of a running job that becomes poison when its lease ends."""
    [job_id] = await enqueue(store, new_job("kills"))
    numbers = itertools.count(1)

    async def is_claimed(lease_ms):
        call = exchange_call("default", run_id="killed", number=next(numbers), lease_ms=lease_ms, want=1)
        return (await store.run(call)).claimed

    async def is_recovered():
        return (await store.run(sweep_call("default", backoff_base_ms=1, backoff_cap_ms=1))).recovered

    for _ in range(MAX_RECOVERIES):
        await eventually(partial(is_claimed, 1))
        await eventually(is_recovered)
    await eventually(partial(is_claimed, lease_ms))
    return job_id


@pytest.mark.parametrize("lease_ms", [1, 500], ids=["found at the start", "found later"])
async def test_a_job_that_killed_its_workers_is_reported_once(store, redis_url, caplog, lease_ms):
    job_id = await claim_for_the_last_time(store, lease_ms=lease_ms)

    async with a_worker(redis_url, log_in), a_worker(redis_url, log_in):
        await eventually(lambda: " is dead" in caplog.text)

    [record] = [record for record in caplog.records if record.name == DEAD_JOBS_LOGGER]
    assert (record.job_id, record.type, record.queue) == (job_id, "kills", "default")
    assert record.exc_text.startswith("poison: a job of type kills lost its lease too often")


@pytest.mark.slow
@pytest.mark.parametrize("lease_ms", [1, 500], ids=["found at the start", "found later"])
@pytest.mark.one_server
async def test_a_poison_job_is_reported_although_the_reply_of_its_sweep_was_lost(store, redis_url, caplog, lease_ms):
    job_id = await claim_for_the_last_time(store, lease_ms=lease_ms)

    with proxied(redis_url) as (proxy, url):
        proxy.loses = calls_of("sweep")
        async with a_worker(url, log_in) as worker:
            await ended(store, job_id)
            proxy.loses = never
            await eventually(lambda: " is dead" in caplog.text and "sweep" in worker.meters.calls)

    assert [record.job_id for record in caplog.records if record.name == DEAD_JOBS_LOGGER] == [job_id]


SLOW_TRACKER = """
import time
from leaseforge import task
from leaseforge_worker.claiming import dead_jobs

dead_jobs.CLOSE_S = 1  # less than a send, but enough for an empty flush on a busy machine
sentry_sdk.get_client().options["before_send"] = lambda event, _: time.sleep(float(os.environ["SEND_S"])) or event

@task(max_attempts=1)
def fail(): raise LookupError
"""


@pytest.mark.parametrize(("send_s", "drain_s", "is_sent"), [(3, 60, True), (600, 0.5, False)])
@pytest.mark.slow
async def test_replaced_process_reports_within_its_drain_time_or_logs_the_loss(
    store, redis_url, processes, tmp_path, send_s, drain_s, is_sent
):
    (tmp_path / "shop.py").write_text(SENTRY_SETUP + SLOW_TRACKER)
    await enqueue(store, new_job("fail"))
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LOG_EVENTS": "1"}
    env["SEND_S"] = str(send_s)

    worker = processes([*LEASEFORGE, "worker", "shop", "--max-jobs", "1", "--drain", drain_s], cwd=tmp_path, env=env)
    await eventually(lambda: "worker_stopped" in worker.output(), within_s=60)

    assert (len(sentry_events(tmp_path)), worker.output().count("reports_dropped")) == (is_sent, not is_sent)


async def test_reports_beyond_the_limit_are_counted_in_the_log(monkeypatch):
    monkeypatch.setattr(dead_jobs, "MAX_WAITING", 3)
    reporter, has_started, may_finish = dead_jobs.DeadJobReporter(), threading.Event(), threading.Event()
    reporter.submit(lambda: has_started.set() or may_finish.wait())
    await eventually(has_started.is_set)

    with capture_logs() as logs, closing(reporter):
        for _ in range(3 + 5):
            reporter.submit(list)
        may_finish.set()

    assert [(line["event"], line["reports"]) for line in logs] == [("reports_dropped", count) for count in (1, 4, 5)]
