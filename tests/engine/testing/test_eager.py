"""Eager mode: `enqueue` runs the job in the caller, without Redis."""

import asyncio
import gc
import logging
import sys
import threading
import weakref
from contextvars import ContextVar
from datetime import date

import pytest
from structlog.testing import capture_logs

import leaseforge
from leaseforge import (
    AsyncSteps,
    BadInput,
    EagerError,
    JobFailed,
    JobNotFound,
    Retry,
    StepFailed,
    Steps,
    Worker,
    current_context,
    default_client,
    task,
)
from leaseforge.client import eager_mode
from leaseforge.client.default import redirect_to
from leaseforge.model.errors import SettingsError
from leaseforge.testing import eager
from tests.support.sentry import SENTRY_SETUP, sentry_events

language = ContextVar("language", default="en")


@pytest.fixture(autouse=True)
def eager_without_redis(monkeypatch):
    monkeypatch.setattr(eager_mode, "mode", True)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "not a URL")


@task
def eager_double(number: int) -> int:
    return 2 * number


@task
async def double_async(number: int) -> int:
    await asyncio.sleep(0)
    return 2 * number


@task(max_attempts=3)
def broken() -> None:
    raise ValueError(f"attempt {current_context().attempt}")


def test_arguments_and_results_go_through_json():
    @task
    def echo(day: date, plain) -> tuple[date, list]:
        return day, plain

    job = echo.using(delay=3600).enqueue(date(2030, 1, 2), ("2030-01-03",))

    assert job.result() == (date(2030, 1, 2), ["2030-01-03"])


def test_task_runs_in_the_callers_thread_with_its_own_variables():
    @task
    def where():
        before = language.get()
        language.set("fr")
        return threading.get_ident(), before, current_context().is_eager

    token = language.set("de")
    assert where.enqueue().result() == [threading.get_ident(), "en", True]
    assert (language.get(), current_context(required=False)) == ("de", None)
    language.reset(token)


@pytest.mark.parametrize("is_async", [False, True])
async def test_task_does_not_see_the_variables_of_an_async_caller(is_async):
    async def read():
        return language.get()

    reads = task(name="reads")(read if is_async else lambda: language.get())
    language.set("de")

    assert [reads.enqueue().result(), (await reads.aenqueue()).result()] == ["en", "en"]
    client = eager.EagerClient(copies_variables=True)
    assert client.result(client.enqueue(reads.job())) == "de"


@pytest.mark.parametrize("is_async", [False, True])
def test_system_exit_fails_the_job(is_async):
    async def leave():
        sys.exit(3)

    job = task(name="leaves", max_attempts=2)(leave if is_async else lambda: sys.exit(3)).enqueue()

    with pytest.raises(JobFailed, match="SystemExit"):
        job.result()


def test_results_of_children_count_towards_the_limit_of_the_parent():
    @task
    def large() -> str:
        return "x" * 8_000_000

    @task
    def parent():
        Steps().map("all", [large.job()] * 5, return_exceptions=True)

    with pytest.raises(JobFailed, match="more than 32 MiB"):
        parent.enqueue().result()


def test_old_failures_keep_their_exception_but_not_its_variables(monkeypatch):
    monkeypatch.setattr(logging.getLogger("leaseforge"), "disabled", True)  # pytest keeps the records
    documents = weakref.WeakSet()

    @task(max_attempts=1)
    def fails():
        documents.add(document := threading.Event())
        try:
            raise KeyError(id(document))
        except KeyError as error:
            raise ValueError from error

    oldest, *_ = [fails.enqueue() for _ in range(30)]
    gc.collect()

    assert len(documents) == eager.MAX_KEPT_TRACEBACKS
    with pytest.raises(JobFailed) as failed:
        oldest.result()
    assert isinstance(failed.value.__cause__, ValueError)


def test_raised_exception_has_its_traceback_however_many_jobs_died():
    @task
    def start():
        for _ in range(eager.MAX_KEPT_TRACEBACKS + 1):
            broken.enqueue()

    with pytest.raises(ValueError, match="attempt 3") as raised:
        eager.EagerClient(raises=True).enqueue(start.job())

    assert raised.traceback[-1].name == "broken"


def test_async_task_runs_without_an_event_loop():
    assert double_async.enqueue(2).result() == 4


@pytest.mark.parametrize("double", [eager_double, double_async])
async def test_tasks_run_inside_an_event_loop(double):
    assert double.enqueue(2).result() == 4
    assert await (await double.aenqueue(3)).aresult() == 6
    assert current_context(required=False) is None


def test_failure_is_logged_and_comes_from_result_after_the_retries(caplog):
    job = broken.enqueue()

    with pytest.raises(JobFailed, match="ValueError: attempt 3") as failed:
        job.result()
    assert isinstance(failed.value.__cause__, ValueError)
    assert (failed.value.job.reason, len(failed.value.job.history)) == ("attempts_exhausted", 3)
    assert "ValueError: attempt 3" in caplog.text


def test_raise_mode_raises_from_the_outermost_enqueue_and_does_not_retry_the_parent():
    runs = []

    @task
    def parent():
        broken.enqueue()
        runs.append("went on")

    leaseforge.configure(eager="raise")

    with pytest.raises(ValueError, match="attempt 3"):
        parent.enqueue()
    assert runs == ["went on"]


def test_follow_ups_run_only_after_a_completed_attempt():
    events = []

    @task
    def follow(attempt: int):
        events.append(f"follow {attempt}")

    @task
    def first():
        ctx = current_context()
        ctx.enqueue(follow.job(ctx.attempt))
        if ctx.attempt == 1:
            raise Retry(after=3600)
        events.append("first")

    first.enqueue()

    assert events == ["first", "follow 2"]


def test_steps_are_not_replayed_between_each_other_and_keep_their_results_in_a_retry():
    events = []

    @task
    def flow():
        events.append("start")
        steps = Steps()
        steps.run("a", events.append, "a")
        steps.run("b", events.append, "b")
        if current_context().attempt == 1:
            raise ValueError

    flow.enqueue().result()

    assert events == ["start", "a", "b", "start"]


@pytest.mark.slow
def test_children_run_and_sleeps_do_not_wait():
    @task
    async def flow():
        steps = AsyncSteps()
        for day in range(110):
            await steps.sleep(f"day {day}", 86_400)
        doubled = await steps.map("all", [eager_double.job(1), double_async.job(2)])
        try:
            await steps.call("broken", broken.job())
        except StepFailed as failure:
            return doubled, failure.kind

    leaseforge.configure(eager="raise")

    assert flow.enqueue().result() == [[2, 4], "ValueError"]


@task
def snoozes():
    raise Retry(counts=False)


@task
def enqueues_itself():
    try:
        enqueues_itself.enqueue()
    except Exception as error:
        raise RuntimeError from error


@task
def follows_itself():
    current_context().enqueue(follows_itself.job())


@task
def waits():
    Steps().wait_for("paid")


@pytest.mark.parametrize(
    ("endless", "problem"),
    [
        (snoozes, "has not ended after 100 attempts"),
        (enqueues_itself, "is nested in 20 other jobs"),
        (follows_itself, "is nested in 20 other jobs"),
        (waits, "waits at step 'paid'"),
    ],
)
def test_job_that_cannot_end_raises_an_error_with_its_name(endless, problem):
    with pytest.raises(EagerError, match=f"task '{endless.name}' {problem}"):
        endless.enqueue()


def test_default_client_runs_many_jobs_and_jobs_by_name():
    client = default_client()

    jobs = [*client.enqueue_many([eager_double.job(1)]), client.enqueue("eager_double", {"number": 2})]

    assert [client.result(job.id) for job in jobs] == [2, 4]
    assert client.job(client.enqueue("eager_double", {"number": "x"})).reason == "bad_payload"
    with pytest.raises(EagerError, match="'unheard_of' is in no imported module"):
        client.enqueue("unheard_of")


def test_only_the_newest_jobs_are_kept(monkeypatch):
    monkeypatch.setattr(eager, "_ended", {})
    monkeypatch.setattr(eager, "MAX_KEPT_JOBS", 1)

    old, new = eager_double.enqueue(1), eager_double.enqueue(2)

    assert new.result() == 4
    with pytest.raises(JobNotFound):
        old.result()


def test_keyboard_interrupt_reaches_the_caller():
    @task
    def interrupted():
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupted.enqueue()


def test_variable_turns_it_on_and_wrong_values_are_refused(monkeypatch):
    eager_mode.set_mode(None)
    monkeypatch.setenv("LEASEFORGE_EAGER", "sometimes")
    with pytest.raises(SettingsError, match="true, false or raise"):
        broken.enqueue()
    with pytest.raises(BadInput, match="eager"):
        leaseforge.configure(eager="yes")

    monkeypatch.setenv("LEASEFORGE_EAGER", " Raise")
    with pytest.raises(ValueError, match="attempt 3"):
        broken.enqueue()


def test_worker_warns_once_and_its_jobs_enqueue_to_redis(redis_url):
    @task
    def parent() -> str:
        return eager_double.enqueue(4).id

    with redirect_to(redis_url):
        job = parent.enqueue()
    with capture_logs() as logs:
        Worker([parent, eager_double], redis_url=redis_url).run_until_idle()

    with leaseforge.Client(redis_url) as client:
        assert client.result(client.result(job)) == 8
    assert [line["event"] for line in logs].count("eager_ignored") == 1


APPLICATION = """
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from leaseforge import App, configure, task

@asynccontextmanager
async def load_settings():
    configure(eager=True)
    yield

app = App(lifespan=load_settings)

@task
def double(number: int) -> int:
    return 2 * number

def enqueue_in_thread() -> str:
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(double.enqueue, 4).result().id

@task(name="plain")
def plain() -> str:
    return enqueue_in_thread()

@task(name="isolated", isolate=True)
def isolated() -> str:
    return enqueue_in_thread()
"""


@pytest.mark.slow
def test_code_outside_jobs_enqueues_to_redis_in_a_worker_and_its_child_processes(redis_url, tmp_path, processes):
    (tmp_path / "application.py").write_text(APPLICATION)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    processes([sys.executable, "-m", "leaseforge_cli", "worker", "application"], cwd=tmp_path, env=env)

    with leaseforge.Client(redis_url) as client:
        for name in ("isolated", "plain"):
            job_id = client.result(client.enqueue(name), timeout=30)
            assert client.result(job_id, timeout=30) == 8


@pytest.mark.parametrize(
    ("variable", "option", "seen"), [(" True ", None, "de"), ("false", True, "de"), ("true", False, "en")]
)
async def test_option_or_environment_gives_tasks_the_callers_variables(monkeypatch, variable, option, seen):
    monkeypatch.setattr(eager_mode, "copies_variables", None)
    monkeypatch.setenv("LEASEFORGE_EAGER_COPIES_VARIABLES", variable)
    leaseforge.configure(eager_copies_variables=option)
    reads = task(name="reads")(lambda: language.get())
    language.set("de")

    assert [reads.enqueue().result(), (await reads.aenqueue()).result()] == [seen, seen]


SENTRY_CALLER = """
import decimal
from leaseforge import task
from leaseforge.testing import EagerClient

@task
def bill():
    sentry_sdk.set_user({"id": "job"})
    sentry_sdk.get_current_scope().set_tag("from", "job")
    sentry_sdk.capture_message("in the job")
    decimal.getcontext().prec = 2

sentry_sdk.set_tag("from_caller", "yes")
decimal.getcontext().prec = 9
EagerClient(raises=True, copies_variables=True).enqueue(bill.job())
sentry_sdk.capture_message(f"precision {decimal.getcontext().prec}")
"""


@pytest.mark.slow
def test_changes_to_the_copied_variables_do_not_reach_the_caller(processes, tmp_path):
    process = processes([sys.executable, "-c", SENTRY_SETUP + SENTRY_CALLER], cwd=tmp_path, env={"LOG_EVENTS": "1"})

    assert process.wait() == 0, process.output()
    in_job, in_caller = sentry_events(tmp_path)
    assert (in_job["user"], in_job["tags"]) == ({"id": "job"}, {"from_caller": "yes", "from": "job"})
    assert (in_caller.get("user"), in_caller["tags"]) == (None, {"from_caller": "yes"})
    assert in_caller["message"] == "precision 9"
