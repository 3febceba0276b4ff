"""Common mistakes, and habits from Celery: each error names the fix."""

import functools
from collections.abc import Callable
from typing import Any
from unittest.mock import create_autospec

import pytest

from leaseforge import BadInput, JobHandle, TaskError, task
from leaseforge.client.default import redirect_to
from leaseforge.tasks.registry import Registry
from leaseforge.testing import run_task


def logged(function: Any) -> Any:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs)

    return wrapper


def bound(self: object, url: str) -> None: ...


async def divide(by: int) -> float:
    return 1 / by


class Report:
    def build(self, month: int) -> int:
        return month

    @classmethod
    def create(cls) -> None: ...


@task
def invite(address: str) -> None: ...


def enqueue_in_task(*args: Any, **options: Any) -> None:
    run_task(task(name="parent")(lambda ctx: ctx.enqueue(*args, **options))).raise_if_failed()


any_task: Any = task  # type checkers find many of these mistakes too
fetch = any_task(name="fetch")(lambda url: url)
store = any_task(name="store")(lambda ctx, data: data)
handle: Any = JobHandle("id", "default", True)


@pytest.mark.parametrize(
    ("mistake", "error", "fix"),
    [
        (lambda: fetch.delay("a"), AttributeError, "no attribute 'delay': use enqueue(...)"),
        (lambda: fetch.using(delay=5).apply_async(), AttributeError, "using(delay=..., at=...).enqueue(...)"),
        (lambda: fetch.send("a"), AttributeError, "no attribute 'send': use enqueue(...)"),
        (lambda: fetch.kiq("a"), AttributeError, "use await aenqueue(...)"),
        (lambda: store.s("a"), AttributeError, "use job(...)"),
        (lambda: fetch.retry(), AttributeError, "raise leaseforge.Retry"),
        (lambda: handle.get(), AttributeError, "use result(timeout=...)"),
        (lambda: any_task(bind=True), TypeError, "'bind': remove it and `self`, and call current_context()"),
        (lambda: any_task(max_retries=3), TypeError, "use max_attempts, which also counts the first attempt"),
        (lambda: any_task(delay=5), TypeError, "pass it to using()"),
        (lambda: any_task(qeue="mail"), TypeError, "did you mean queue?"),
        (lambda: fetch.using(max_retries=3).job("a"), BadInput, "use max_attempts"),
        (lambda: fetch.using(countdown=3).job("a"), BadInput, "use delay"),
        (lambda: fetch.job("a", countdown=3), BadInput, "Pass job options to using()"),
        (lambda: fetch.job(args=["a"]), BadInput, "as in a call of the function"),
        (lambda: any_task(name="ask", cost=lambda p: 1)(lambda prompt: 1), TaskError, "lambda prompt: len(prompt)"),
        (lambda: fetch.job(Report()), BadInput, "Report is not supported: use an id"),
        (lambda: store.job(data=1), BadInput, "data: is the payload: pass it by position"),
        (lambda: any_task(name="a")(lambda _job, data: 1).job(1), BadInput, "annotate it as leaseforge.Context"),
        (lambda: task(bound), TaskError, "Remove `self`"),
        (lambda: task(Report.build), TaskError, "Remove `self`"),
        (lambda: task(vars(Report)["create"]), TaskError, "Remove `cls`"),
        (lambda: task(lambda: 1), TaskError, "@task(name=...)"),
        (lambda: fetch.using(key=lambda url: url).job("a"), BadInput, "only @task(key=...) takes a function"),
        (lambda: fetch.using(unique=lambda url: url).job("a"), BadInput, "only @task(unique=...) takes a function"),
        (lambda: enqueue_in_task(invite, "ada"), BadInput, "write enqueue(invite.job(...))"),
        (lambda: enqueue_in_task(invite, {"city": "Bonn"}), BadInput, "write enqueue(invite.job(...))"),
        (lambda: enqueue_in_task(invite, address="ada"), BadInput, "task.job(...)"),
        (lambda: Registry([logged(fetch)]), TaskError, "put @task above all other decorators"),
        (lambda: run_task(fetch, "a"), BadInput, "run_task(task.job(...))"),
        (lambda: run_task(Report()), BadInput, f"not {__name__}.Report"),  # type: ignore[arg-type]
    ],
)
def test_error_names_the_fix(mistake: Callable[[], object], error: type[Exception], fix: str) -> None:
    with pytest.raises(error) as raised:
        mistake()

    assert fix in str(raised.value)


def test_mock_of_a_task_refuses_the_names_of_celery() -> None:
    mock = create_autospec(fetch)

    assert (hasattr(mock, "enqueue"), hasattr(mock, "delay")) == (True, False)


def test_bound_method_is_a_task() -> None:
    assert run_task(task(Report().build).job(3)).result == 3


def test_async_function_below_a_plain_decorator_names_the_decorator() -> None:
    error = run_task(task(logged(divide)).job(1)).error

    assert error is not None
    assert "and its decorators" in error.message


def test_traceback_in_a_test_has_only_the_error_of_the_task() -> None:
    assert run_task(task(divide).job(0)).traceback.count("Traceback") == 1


@pytest.mark.anyio
async def test_awaited_enqueue_raises(redis_url: str) -> None:
    with redirect_to(redis_url), pytest.raises(TypeError, match="'JobHandle' object can't be awaited"):
        await fetch.enqueue("a")
