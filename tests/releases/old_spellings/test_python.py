import inspect
import json
import sys

import pytest
import structlog.testing

import leaseforge
from leaseforge import (
    AsyncClient,
    BadInput,
    Client,
    IdempotencyConflict,
    JobState,
    Middleware,
    TaskError,
    task,
    testing,
)
from leaseforge.features.bulk.model import BulkCounts
from leaseforge.model.config import read_settings
from leaseforge_worker import worker
from leaseforge_worker.loader import load_tasks
from leaseforge_worker.monitoring import compat
from leaseforge_worker.settings import WorkerSettings
from tests.support.leaseforge_processes import LEASEFORGE

OPTIONS = [
    ({"delay_ms": 500}, {"delay": 0.5}),
    ({"timeout_ms": 1, "backoff_base_ms": None}, {"timeout": 0.001}),
    ({"backoff_base_ms": 50, "backoff_cap_ms": 900}, {"retry_delay": 0.05, "max_retry_delay": 0.9}),
    ({"backoff": "exponential", "backoff_base_ms": 50}, {"retry_delay": 0.05}),
    ({"backoff": "fixed", "backoff_base_ms": 40_000}, {"retry_delay": 40, "max_retry_delay": 40}),
    ({"backoff": "fixed", "backoff_base_ms": 9000, "backoff_cap_ms": 2000}, {"retry_delay": 2, "max_retry_delay": 2}),
    ({"unique_key": "a", "unique_ttl_ms": 5000}, {"unique": "a", "unique_for": 5}),
    ({"unique_key": None, "unique_ttl_ms": 5000}, {}),
]
ID = "0b0e1f0c-7f0b-4c59-9d55-0d9a3f6f3a11"


@pytest.fixture(params=[Client, AsyncClient])
async def call(request, redis_url):
    """Calls a method of either client."""
    client = request.param(redis_url, retry_s=3)

    async def call(method, /, *args, **arguments):
        result = getattr(client, method)(*args, **arguments)
        return await result if inspect.isawaitable(result) else result

    yield call
    await call("close" if request.param is Client else "aclose")


@pytest.mark.parametrize(("old", "new"), OPTIONS)
def test_old_job_options_give_the_same_job(old, new):
    assert leaseforge.named_job("work", 1, id=ID, **old) == leaseforge.named_job("work", 1, id=ID, **new)


@pytest.mark.parametrize(
    "options", [{"delay_ms": 5, "delay": 5}, {"delay_ms": 0.5}, {"delay_ms": -1}, {"backoff": "linear"}, {"payload": 2}]
)
def test_wrong_old_options_are_refused(options):
    with pytest.raises(BadInput):
        leaseforge.named_job("work", 1, **options)


def test_old_spelling_warns_once_at_the_callers_line_and_names_the_unit(warned):
    for _ in range(2):
        leaseforge.named_job("work", delay_ms=500)

    assert [(str(warning.message), warning.filename) for warning in warned] == [
        ("delay_ms= is an old spelling: use delay=, in seconds", __file__)
    ]


def test_task_takes_its_old_options():
    @task(timeout_s=1.5, backoff=leaseforge.Backoff.FIXED, backoff_base_s=2, backoff_cap_s=9, isolate=True, cpu_s=7)
    def work(ctx): ...

    assert work.options == leaseforge.Options(None, 1500, leaseforge.Backoff.FIXED, 2000)
    assert isinstance(work.options, leaseforge.Options)
    assert work.options.backoff is leaseforge.Backoff.FIXED
    assert work.isolation.cpu_s == 7
    with pytest.raises(TaskError, match="only one"):
        task(timeout_s=1, timeout=2)


def test_run_task_and_follow_ups_take_old_options():
    @task
    def work(ctx, payload):
        ctx.enqueue(type="next", payload={"a": 1}, delay_ms=250, unique_key="u")
        assert payload

    completed = testing.run_task(work, True)
    failed = testing.run_task(work, False, backoff="fixed", backoff_base_ms=1234)

    assert [(job.type, job.payload, job.delay_ms, job.unique_key) for job in completed.follow_ups] == [
        ("next", b'{"a":1}', 250, "u")
    ]
    assert isinstance(failed, testing.Trial)
    assert failed.retry_in_ms == 1234
    assert testing.TrialFailed is testing.TaskNotCompleted


async def test_enqueue_takes_keywords_and_has_an_answer(call):
    first, second = [await call("enqueue", type="work", payload=[1], idempotency_key="k") for _ in range(2)]

    assert isinstance(first, leaseforge.Enqueued)
    assert first == leaseforge.Enqueued(first.id, "default", leaseforge.Answer.CREATED)
    assert (first.answer, second.answer) == (leaseforge.Answer.CREATED, leaseforge.Answer.DUPLICATE)
    assert (await call("job", job_id=first.id)).payload == b"[1]"
    assert (await call("queue", name="default")).foreign_keys == ()


async def test_enqueue_many_answers_refused_only_for_old_jobs(call):
    old = [leaseforge.new_job(type="work", payload=number, idempotency_key="k") for number in (1, 2)]

    stored = await call("enqueue_many", jobs=old, durability="local")

    assert [(job.id, job.answer) for job in stored] == [(old[0].id, "created"), (old[0].id, "refused")]
    assert [job.answer for job in await call("enqueue_many", old)] == ["duplicate", "refused"]
    with pytest.raises(IdempotencyConflict):
        await call("enqueue_many", [leaseforge.named_job("work", 2, idempotency_key="k")])


async def test_actions_with_an_operation_answer_and_raise_as_they_did(call):
    job = (await call("enqueue", "work", 1)).id

    with pytest.raises(leaseforge.InvalidTransition):
        await call("cancel", job, operation="a", only=[JobState.SCHEDULED])
    assert [await call("cancel", job_id=job, operation="a") for _ in range(2)] == ["ok", "already_done"]
    with pytest.raises(leaseforge.InvalidTransition):
        await call("retry", job, operation="b")
    assert await call("requeue", job, operation="c") is leaseforge.Answer.OK
    with pytest.raises(leaseforge.InvalidTransition):
        await call("delete", job, only=[JobState.DEAD])
    assert await call("delete", job, only=[JobState.READY]) is leaseforge.Answer.OK
    assert [await call("pause", "default"), await call("pause", queue="default")] == ["ok", "already_done"]
    assert [await call("resume", "default"), await call("resume", queue="default")] == ["ok", "already_done"]


def test_worker_of_runs_a_registry_and_retry_keeps_the_payload(redis_url):
    seen = []

    class Note(Middleware):
        def __init__(self, name):
            self.name = name

        def before(self, ctx):
            seen.append(self.name)

    @task(max_attempts=1, middleware=[Note("own")])
    def work(ctx, payload):
        assert ctx.attempt > 1
        return payload

    registry = leaseforge.Registry(middleware=[Note("all")])
    registry.add(work, middleware=[Note("added")])
    with Client(redis_url) as client, worker.Worker.of(registry, redis_url=redis_url, lease_s=5, drain_s=1):
        job = client.enqueue("work", 7)
        client.wait(job, timeout=30)
        client.retry(job.id, operation="a", payload=None)

        assert client.result(job, timeout=30) == 7
    assert seen == ["all", "added", "own"] * 2


TASKS = """
from leaseforge import Middleware, task

class Mark(Middleware):
    def before(self, ctx):
        ctx.log("named")

named = Mark()

@task(middleware=[named])
def plain(ctx): ...

@task(isolate=True)
def isolated(ctx): ...
"""
HOOKS = """
from leaseforge import Middleware

class Mark(Middleware):
    def before(self, ctx):
        ctx.log("shared")

shared = Mark()
"""


def test_middleware_at_the_top_of_a_module_surrounds_all_tasks(tmp_path, redis_url, processes):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/jobs.py").write_text(TASKS)
    (tmp_path / "shop/hooks.py").write_text(HOOKS)
    command = [*LEASEFORGE, "worker", "shop.jobs", "shop.hooks", "--metrics-addr", "off"]
    process = processes(command, cwd=tmp_path, env={"LEASEFORGE_REDIS_URL": redis_url})

    with Client(redis_url) as client:
        jobs = [client.wait(client.enqueue(name), timeout=60) for name in ("plain", "isolated")]

        assert [[line.text for line in client.job_log(job.id)] for job in jobs] == [["shared", "named"], ["shared"]]
    assert process.output().count("use App(middleware=[...])") == 1


def test_an_app_turns_off_middleware_at_the_top_of_a_module(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    source = "from leaseforge import App, task\napp = App()\n@task\ndef work(ctx): ...\n"
    (tmp_path / "hooks_beside_an_app.py").write_text(HOOKS + source)

    assert [found.middleware for found in load_tasks(["hooks_beside_an_app"], folder=tmp_path)] == [()]


def test_old_settings_apply_unless_the_new_one_is_set(warned):
    environ = {"LEASEFORGE_BACKOFF_BASE": "0.05", "LEASEFORGE_BACKOFF_CAP": "9", "LEASEFORGE_MAX_RETRY_DELAY": "20"}

    settings = read_settings(WorkerSettings, environ)

    assert (settings.retry_delay_s, settings.max_retry_delay_s) == (0.05, 20)
    assert [warning.category for warning in warned] == [FutureWarning] * 2


def test_worker_publishes_renamed_metrics_under_both_names(redis_url):
    running = leaseforge.Worker([], redis_url=redis_url)
    running.meters.called("progress", 0.01)
    for loop in ("sweep", "progress"):
        running.heartbeats.beat(loop)

    text = running.metrics().decode()

    assert "leaseforge_redis_words_seconds_count 1.0" in text
    assert all(f'leaseforge_loop_age_seconds{{loop="{loop}"}}' in text for loop in ("tick", "words", "sweep"))


@pytest.mark.parametrize(("new", "old"), [("progress_refused", "words_refused"), ("worker_stuck", "worker_worn_out")])
def test_renamed_log_events_are_logged_under_both_names(new, old):
    log = structlog.testing.CapturingLogger()

    compat.log_error_with_old_name(log, new, worker="w")

    assert [(call.args, call.kwargs) for call in log.calls] == [((name,), {"worker": "w"}) for name in (new, old)]


def test_loadgen_prints_renamed_fields_under_both_names(api_server, processes):
    token = api_server.admin["Authorization"].removeprefix("Bearer ")
    env = {"LEASEFORGE_API_URL": api_server.process.url, "LEASEFORGE_TOKEN": token}

    process = processes([*LEASEFORGE, "loadgen", "--rate", "20", "--duration", "0.1", "--json"], env=env)
    process.wait()

    summary = json.JSONDecoder().raw_decode(process.output()[process.output().index("{") :])[0]
    assert (summary["asked_rate"], summary["held"], summary["repeated"]) == (20, summary["rate_reached"], 0)
    assert summary["stored"] == sum(summary["stored_by_kind"].values()) > 0


def test_counts_of_a_bulk_operation_keep_their_old_names():
    counts = BulkCounts(completed=3, failed_again=2)

    assert (counts.well, counts.again) == (3, 2)
