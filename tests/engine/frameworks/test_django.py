"""The backend for Django's tasks framework, with a real worker."""

import importlib
import sys
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, PermissionDenied
from django.tasks import signals, task_backends
from django.tasks.exceptions import TaskResultDoesNotExist
from django.test import override_settings
from django.utils.functional import lazy
from django.utils.safestring import mark_safe

from leaseforge import BadInput, Client, JobFailed, JobState, Schedule, Task, TaskError, Worker, task
from leaseforge.client.default import redirect_to
from leaseforge.django import Backend, task_job, task_options
from leaseforge.django.adapter import AdaptedTask
from leaseforge.django.results import Payload
from leaseforge.model.payload_shape import find_new_names, read_shape
from leaseforge.testing import run_task
from tests.support import eventually_sync
from tests.support.published_tasks import publish

LAST_PAGE = {"page": 2, "then": None, "continues": False}


@pytest.fixture(scope="session")
def tasks() -> Any:
    settings.configure(
        INSTALLED_APPS=["tests.engine.frameworks.django_app"],
        LOGGING_CONFIG=None,
        TIME_ZONE="Europe/Berlin",
        TASKS={"default": {"BACKEND": "leaseforge.django.Backend", "QUEUES": [], "OPTIONS": {"max_attempts": 2}}},
    )
    importlib.import_module("leaseforge.django.tasks")
    return sys.modules["tests.engine.frameworks.django_app.tasks"]


@pytest.fixture(autouse=True)
def backend(tasks: Any, redis_url: str) -> Iterator[Backend]:
    backend = task_backends["default"]
    assert isinstance(backend, Backend)
    with redirect_to(redis_url):
        yield backend


@pytest.fixture
def statuses() -> Iterator[list[str]]:
    """The status of the result in each signal."""
    received = []

    def receive(task_result: Any, **_: Any) -> None:
        received.append(task_result.status)

    all_signals = (signals.task_enqueued, signals.task_started, signals.task_finished)
    for signal in all_signals:
        signal.connect(receive)
    yield received
    for signal in all_signals:
        signal.disconnect(receive)


def worker(redis_url: str, **settings: Any) -> Worker:
    found = [value for value in vars(sys.modules["leaseforge.django.tasks"]).values() if isinstance(value, Task)]
    return Worker(found, redis_url=redis_url, **settings)


def run_jobs(redis_url: str) -> None:
    worker(redis_url).run_until_idle(skip_delays=True)


def test_task_may_put_other_types_into_its_arguments(tasks: Any, redis_url: str, statuses: list[str]) -> None:
    result = tasks.parse_total.enqueue({"total": "7"})
    run_jobs(redis_url)
    result.refresh()

    assert (result.return_value, statuses) == ("7.00", ["READY", "RUNNING", "SUCCESSFUL"])


@pytest.mark.parametrize("name", ["add", "add_async"])
def test_result_has_the_return_value_after_a_refresh(tasks: Any, redis_url: str, name: str) -> None:
    result = getattr(tasks, name).enqueue(1, b=2)
    run_jobs(redis_url)
    with pytest.raises(ValueError, match="not finished"):
        _ = result.return_value

    result.refresh()

    assert (result.status, result.return_value, result.args, result.kwargs) == ("SUCCESSFUL", 3, [1], {"b": 2})
    assert result.enqueued_at <= result.started_at <= result.finished_at


def test_result_is_equal_when_it_is_read_back(tasks: Any) -> None:
    result = tasks.add.enqueue(1, b=2)

    assert result.enqueued_at is not None
    assert tasks.add.get_result(result.id) == result


@pytest.mark.parametrize("use_tz", [True, False])
@pytest.mark.parametrize("variant", [{}, {"priority": 7}, {"queue_name": "other"}, {"run_after": -1}, {"run_after": 1}])
def test_first_attempt_gets_the_stored_result_without_reading_it(
    tasks, backend, redis_url, monkeypatch, variant, use_tz
):
    if "run_after" in variant:
        variant = {"run_after": datetime.now(UTC) + timedelta(days=variant["run_after"])}
    read_job, reads, seen = Client.job, [], []

    def compare(sender, task_result, **_):
        seen.append((sender, len(reads), task_result, backend.get_result(task_result.id)))

    monkeypatch.setattr(Client, "job", lambda *args, **kwargs: reads.append(args) or read_job(*args, **kwargs))
    signals.task_started.connect(compare)
    try:
        with override_settings(USE_TZ=use_tz):
            tasks.add.using(**variant).enqueue(1, b=2)
            worker(redis_url, queues=["default", "other"]).run_until_idle(skip_delays=True)
    finally:
        signals.task_started.disconnect(compare)

    [(sender, reads_before, result, stored)] = seen
    assert (sender, reads_before) == (Backend, 0)
    assert result.last_attempted_at == result.started_at >= stored.started_at
    assert replace(result, started_at=stored.started_at, last_attempted_at=stored.last_attempted_at) == stored


def test_rendered_template_is_an_argument_and_a_result(tasks: Any, redis_url: str) -> None:
    result = tasks.echo.enqueue(mark_safe("<b>"))

    run_jobs(redis_url)

    assert tasks.echo.get_result(result.id).return_value == "<b>"


@pytest.mark.parametrize(("kind", "attempts"), [("KeyError", 3), ("ValueError", 1)])
def test_options_of_a_task_override_those_of_its_backend(tasks: Any, redis_url: str, kind: str, attempts: int) -> None:
    result = tasks.raise_error.enqueue(kind)

    run_jobs(redis_url)

    result.refresh()
    assert (result.status, result.attempts) == ("FAILED", attempts)


@pytest.mark.parametrize(
    ("args", "kwargs", "key"), [(["ada", 7], {}, "7"), ([], {"team": 7, "address": "ada"}, "7"), (["ada"], {}, "1")]
)
def test_key_and_search_get_arguments_by_name(tasks: Any, backend: Backend, args, kwargs, key: str) -> None:
    result = tasks.invite.using(priority=1).enqueue(*args, **kwargs)

    [job] = backend.client.jobs("address:ada")
    assert (job.id, job.key, job.key_limit) == (result.id, key, 1)
    assert (job.ordered, job.cost) == (True, 3)


@pytest.mark.parametrize(
    ("payload", "key"),
    [({"args": ["ada", "sales"]}, "sales"), ({"args": ["ada"], "kwargs": {"team": "sales"}}, "sales")],
)
def test_job_by_name_gets_its_key_from_either_kind_of_argument(tasks: Any, backend: Backend, payload, key) -> None:
    task = AdaptedTask(tasks.invite).task
    backend.client.run(publish(task))

    job = backend.client.job(backend.client.enqueue(task.name, payload, cost=3))

    assert (job.key, job.ordered) == (key, True)


def test_missing_argument_of_a_key_is_named(tasks: Any) -> None:
    with pytest.raises(BadInput, match="`page` is missing"):
        tasks.reindex.enqueue()


def test_key_is_never_taken_from_an_argument_that_a_decorator_may_shift(tasks: Any, backend: Backend) -> None:
    backend.client.run(publish(AdaptedTask(tasks.sync).task))

    with pytest.raises(BadInput, match=r"unique needs `shop`.*by keyword"):
        tasks.sync.enqueue("acme", "t0p")
    with pytest.raises(BadInput, match=r"takes it from `kwargs\.shop`"):
        backend.client.enqueue(tasks.sync.module_path, {"args": ["acme", "t0p"]})
    assert task_job(tasks.sync, shop="acme", token="t0p").search == ("shop:acme",)


def test_debounced_calls_share_the_first_job(tasks: Any, backend: Backend) -> None:
    first, other = tasks.reindex.enqueue(1), tasks.reindex.enqueue(2)

    second = tasks.reindex.enqueue(page=1)

    assert (second.id, second.enqueued_at) == (first.id, first.enqueued_at)
    assert other.id != first.id
    assert backend.client.job(first.id).state is JobState.SCHEDULED


def test_scheduled_task_runs_with_its_defaults(tasks: Any, backend: Backend, redis_url: str) -> None:
    with worker(redis_url):
        eventually_sync(backend.client.schedules)
        job = backend.client.wait(backend.client.run_schedule(tasks.clean_up.module_path).job_id, timeout=30)

    assert (job.queue, backend.get_result(job.id).return_value) == ("nightly", 30)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"queue": "mail"}, r"write @task\(queue_name="),
        ({"retries": 3}, "unexpected keyword argument 'retries'"),
        ({"schedule": Schedule("0 3 * * *")}, "all its arguments need defaults"),
        ({"key": lambda user: user}, "write key=lambda a: a"),
        ({"on_failure": task(name="own")(lambda a, b: None)}, "must be a function with Django's @task"),
        ({"search": ["c"]}, "search field 'c' is not one of its arguments"),
    ],
)
def test_wrong_task_option_is_rejected(tasks: Any, monkeypatch: pytest.MonkeyPatch, options, message: str) -> None:
    monkeypatch.setattr(tasks.add.func, "__dict__", {})

    with pytest.raises(TaskError, match=message):
        AdaptedTask(task_options(**options)(tasks.add))


@pytest.mark.parametrize(
    ("times", "counts", "ends"),
    [(2, False, ["READY", "READY", "SUCCESSFUL"]), (1, True, ["READY", "SUCCESSFUL"]), (2, True, ["READY", "FAILED"])],
)
def test_retry_is_no_error_while_attempts_are_left(tasks: Any, redis_url: str, statuses, caplog, times, counts, ends):
    tasks.retry.enqueue(times, counts)

    run_jobs(redis_url)

    assert statuses[2::2] == ends
    errors = [record for record in caplog.records if record.name.startswith("django") and record.levelname == "ERROR"]
    assert len(errors) == ends.count("FAILED")  # Django mails these to ADMINS


@pytest.mark.parametrize("name", ["use_steps", "await_steps"])
def test_wait_at_a_step_is_no_failure(tasks: Any, redis_url: str, statuses: list[str], name: str) -> None:
    result = getattr(tasks, name).enqueue()

    run_jobs(redis_url)

    result.refresh()
    assert (statuses[2::2], result.return_value) == (["READY", "FAILED", "SUCCESSFUL"], 1)
    assert [error.exception_class for error in result.errors] == [ZeroDivisionError]


def test_task_can_be_a_child(tasks: Any, backend: Backend, redis_url: str) -> None:
    result = tasks.add_in_children.enqueue([[1, 2], [3, 4]])

    run_jobs(redis_url)

    child = backend.client.steps(result.id)[0].children[1]
    assert tasks.add_in_children.get_result(result.id).return_value == [3, 7]
    assert tasks.add.get_result(child.id).kwargs == {"b": 4}


def test_hook_gets_the_arguments_and_the_options_of_its_backend(tasks: Any, redis_url: str) -> None:
    dead, cancelled = tasks.ingest.enqueue(7, pages=2), tasks.ingest.enqueue(8)

    with Client(redis_url) as client:
        client.cancel(cancelled.id)
        run_jobs(redis_url)
        hooks = [client.job(client.job(job.id).hook_id or "") for job in (dead, cancelled)]

    results = [tasks.mark_failed.get_result(hook.id).return_value for hook in hooks]
    assert results == [[7, 2, "dead", "attempts_exhausted"], [8, 10, "cancelled", None]]
    assert (hooks[0].queue, hooks[0].options.max_attempts) == ("hooks", 2)


def test_run_task_lists_the_hook(tasks: Any) -> None:
    hook = run_task(task_job(tasks.ingest, 7), failures=1).on_failure

    assert hook is not None
    assert run_task(hook).result == [7, 10, "dead", "attempts_exhausted"]


def test_hook_with_other_parameters_is_rejected(tasks: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tasks.add.func, "__dict__", {})

    with pytest.raises(TaskError, match="must take the same parameters"):
        AdaptedTask(task_options(on_failure=tasks.mark_failed)(tasks.add))


def test_job_has_the_options_of_its_task_and_backend(tasks: Any) -> None:
    job = tasks.invite.using(queue_name="mail", priority=3).job("ada", team=7)

    assert (job.queue, job.priority, job.key, job.options.max_attempts) == ("mail", 3, "7", 2)


@pytest.mark.parametrize("name", ["use_steps", "await_steps"])
def test_run_task_runs_steps(tasks: Any, name: str) -> None:
    outcome = run_task(getattr(tasks, name).job(), attempt=3).raise_if_failed()

    assert [step.name for step in outcome.steps] == ["pause", "divide"]
    assert outcome.result == 0.5


def test_run_task_works_with_a_backend_for_tests(tasks: Any) -> None:
    dummy = TaskResultDoesNotExist.__module__.replace("exceptions", "backends.dummy.DummyBackend")

    with override_settings(TASKS={"default": {"BACKEND": dummy}}):
        outcome = run_task(task_job(tasks.add_in_children, [[1, 2]]), steps={"add": [3]}).raise_if_failed()

    assert (outcome.result, run_task(task_job(tasks.add, 1, b=2)).result) == ([3], 3)


def test_task_itself_is_refused_with_the_cure(tasks: Any) -> None:
    with pytest.raises(BadInput, match=r"pass task\.job\(\.\.\.\)"):
        run_task(tasks.add)


def test_failed_task_is_retried_with_signals_for_each_attempt(tasks: Any, redis_url: str, statuses: list[str]) -> None:
    job_id = tasks.fail_once.enqueue().id

    run_jobs(redis_url)

    result = tasks.fail_once.get_result(job_id)
    assert (result.return_value, result.attempts) == (job_id, 2)
    assert [bool(worker_id) for worker_id in result.worker_ids] == [True, True]
    assert [error.exception_class for error in result.errors] == [PermissionDenied]
    assert statuses == ["READY", "RUNNING", "FAILED", "RUNNING", "SUCCESSFUL"]


@pytest.mark.parametrize(("name", "errors"), [("add", [TypeError, TypeError]), ("return_too_much", [JobFailed])])
def test_failed_task_lists_the_error_of_each_attempt(tasks: Any, redis_url: str, name: str, errors: list[type]) -> None:
    result = getattr(tasks, name).enqueue()

    run_jobs(redis_url)

    result.refresh()
    assert (result.status, [failure.exception_class for failure in result.errors]) == ("FAILED", errors)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind", "error"),
    [
        ("return_value", "uuid", TypeError),
        ("return_value", "bytes", ValueError),
        ("return_value_async", "date", TypeError),
        ("return_value_after_step", "decimal", TypeError),
    ],
)
def test_task_whose_result_is_not_json_runs_once(tasks, backend, redis_url, statuses, name, kind, error):
    result = getattr(tasks, name).enqueue(kind)

    run_jobs(redis_url)

    result.refresh()
    assert (backend.client.job(result.id).reason, statuses) == ("bad_result", ["READY", "RUNNING", "FAILED"])
    assert [failure.exception_class for failure in result.errors] == [error]


def test_parent_gets_djangos_error_for_a_result_that_is_not_json(tasks, backend, redis_url):
    result = tasks.name_error_of_child.enqueue()

    run_jobs(redis_url)

    result.refresh()
    [child] = backend.client.jobs("state:dead")
    assert (result.return_value, child.attempts) == ("TypeError", 1)


def test_run_task_returns_djangos_error_for_a_result_that_is_not_json(tasks):
    outcome = run_task(tasks.return_value.job("uuid"))

    assert (outcome.state, outcome.reason, type(outcome.exception)) == (JobState.DEAD, "bad_result", TypeError)


@pytest.mark.parametrize("use_tz", [True, False])
def test_job_gets_queue_priority_and_start_time(
    tasks: Any, backend: Backend, monkeypatch: pytest.MonkeyPatch, use_tz: bool
) -> None:
    monkeypatch.setattr(settings, "USE_TZ", use_tz)
    noon = datetime(datetime.now(UTC).year + 2, 1, 1, 12, tzinfo=UTC)
    task = tasks.add.using(queue_name="mail", priority=9, run_after=noon if use_tz else datetime(noon.year, 1, 1, 13))

    job = backend.client.job(task.enqueue(1, 2).id)

    assert (job.state, job.queue, job.priority, job.due_at) == (JobState.SCHEDULED, "mail", 9, noon)
    assert backend.get_result(job.id).task == task


def test_job_with_a_priority_outside_djangos_range_is_readable(tasks: Any, backend: Backend) -> None:
    job = backend.client.enqueue(tasks.add.module_path, {"args": [1, 2]}, priority=500)

    assert backend.get_result(job.id).task == tasks.add


async def test_cancelled_job_is_failed(tasks: Any, backend: Backend) -> None:
    result = await tasks.add.aenqueue(1, 2)
    backend.client.cancel(result.id)

    await result.arefresh()

    assert result.status == "FAILED"


def test_other_jobs_have_no_result_and_import_nothing(backend: Backend) -> None:
    for job_id in ("unknown", backend.client.enqueue("this.s", {}).id, backend.client.enqueue("echo", 1).id):
        with pytest.raises(TaskResultDoesNotExist):
            backend.get_result(job_id)

    assert "this" not in sys.modules


def test_argument_that_is_not_json_is_rejected(tasks: Any) -> None:
    with pytest.raises(TypeError, match="Unsupported type"):
        tasks.add.enqueue(datetime.now(UTC), 1)


@pytest.mark.one_server
def test_alias_can_have_its_own_redis(tasks: Any, backend: Backend, databases: Any) -> None:
    other = Backend("default", {"OPTIONS": {"url": databases.clean_database()}})

    with other.client:
        result = other.enqueue(tasks.add, [1, 2], {})
        assert other.get_result(result.id) == result
    with pytest.raises(TaskResultDoesNotExist):
        backend.get_result(result.id)


def test_unknown_option_is_rejected() -> None:
    with pytest.raises(ImproperlyConfigured, match=r"no option 'retries'\. Use url, max_attempts"):
        Backend("default", {"OPTIONS": {"retries": 3}})


def test_lazy_text_is_stored_as_text() -> None:
    @task
    def greet(name: str) -> str:
        return f"Hello, {name}"

    assert run_task(greet.job(lazy(mark_safe, str)("ada"))).result == "Hello, ada"


@pytest.mark.slow
@pytest.mark.parametrize("continues", [False, True])
@pytest.mark.parametrize("payload", [LAST_PAGE, {"args": [2, None, False]}, {"kwargs": LAST_PAGE}])
def test_new_arguments_reach_the_task_and_the_search(tasks, redis_url, statuses, payload, continues):
    result = tasks.crawl.enqueue(1, payload, continues)

    run_jobs(redis_url)

    result.refresh()
    with Client(redis_url) as client:
        assert [job.id for job in client.jobs("page:2")] == [result.id]
    assert (result.return_value, len(result.errors), "FAILED" in statuses) == (2, 0 if continues else 1, False)


@pytest.mark.parametrize("continues", [False, True])
def test_new_arguments_never_reset_an_omitted_one(tasks, continues):
    result = run_task(task_job(tasks.crawl, 1, {"args": [2], "kwargs": {"continues": False}}, continues))

    assert (result.reason, "it omits `then`," in result.error.message) == ("bad_payload", True)


def test_workers_learn_of_a_new_keyword_argument(tasks):
    old, new = (read_shape(AdaptedTask(each).task.adapter.list_schemas()) for each in (tasks.export, tasks.sync))

    assert find_new_names({"kwargs": {"shop": "a", "token": "t"}}, old, new, with_defaults=False) == {"token"}


def test_new_arguments_that_do_not_fit_are_named(tasks):
    result = run_task(task_job(tasks.crawl, 1, {"pages": 2}, True))

    assert result.reason == "bad_payload"
    assert "missing a required argument: 'page'" in result.error.message


@pytest.mark.slow
@pytest.mark.parametrize(("name", "args", "value"), [("crawl_tenant", ["acme", 1], 2), ("upload", ["s3"], "disk")])
def test_new_argument_may_be_for_a_decorator_or_be_named_backend(tasks, redis_url, name, args, value):
    result = getattr(tasks, name).enqueue(*args)

    run_jobs(redis_url)

    result.refresh()
    assert result.return_value == value


@pytest.mark.parametrize("continues", [False, True])
def test_wait_without_await_sends_the_status_failed(tasks, backend, redis_url, statuses, continues):
    result = tasks.forget_await.enqueue(continues)

    run_jobs(redis_url)

    assert (backend.client.job(result.id).reason, statuses) == ("bad_step", ["READY", "RUNNING", "FAILED"])


def test_continue_of_a_step_sends_the_status_failed(tasks, redis_url, statuses):
    tasks.continue_in_step.enqueue()

    run_jobs(redis_url)

    assert statuses == ["READY", "RUNNING", "FAILED"]


def test_constant_unique_key_that_names_an_argument_is_refused(tasks, monkeypatch):
    monkeypatch.setattr("leaseforge.django.adapter.options_of", lambda _function: {"unique": "shop"})

    with pytest.raises(BadInput, match="write unique=lambda shop: shop"):
        AdaptedTask(tasks.export).task.create_job(Payload(["acme"]), {})


def test_constant_key_does_not_depend_on_the_signature_below_a_decorator(tasks):
    assert run_task(task_job(tasks.report)).result == 1


def test_keyword_named_countdown_gets_no_advice_for_another_kind_of_task(tasks, caplog):
    assert (task_job(tasks.launch, "vega", countdown=10).key, caplog.messages) == ("vega", [])
