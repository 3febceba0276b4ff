"""`on_failure` without Redis: its checks, `run_task` and eager mode."""

from decimal import Decimal
from functools import wraps

import pytest

from leaseforge import Context, JobState, PermanentFailure, StepFailed, Steps, TaskError, current_context, task
from leaseforge.client import eager_mode
from leaseforge.testing import run_task


def ingest(document: int, pages: int = 10) -> None:
    raise PermanentFailure("unreadable")


def with_session(function):
    return wraps(function)(lambda *args, **kwargs: function(*args, session="open", **kwargs))


def define(function, **options):
    return task(name="hook", **options)(function)


def other_type(document: Decimal, pages: int = 10) -> None: ...


def with_context(ctx: Context, document: int) -> None: ...


@pytest.mark.parametrize(
    ("hook", "message"),
    [
        (ingest, "must be a function with @task"),
        ("mark_failed", "must be a function with @task"),
        (define(lambda document: None), "same parameters.*`pages`"),
        (define(lambda document, pages=10, error=None: None), "same parameters.*`error`"),
        (define(lambda document, pages=20: None), "same parameters.*`pages`"),
        (define(lambda document, pages: None), "same parameters.*`pages`"),
        (define(with_context), "same parameters"),
        (define(ingest, unique="one"), "must not have unique"),
        (define(ingest, key="one", ordered=True), "must not have ordered"),
        (define(ingest, key=lambda document: document, key_limit=1), "must not have a function for key"),
        (define(ingest, on_failure=define(ingest)), "must not have on_failure"),
        (define(ingest).using(delay=5), "must not have delay"),
        (define(ingest).using(queue="a b"), "invalid options: queue"),
    ],
)
def test_unsuitable_hook_is_refused_at_import(hook, message):
    with pytest.raises(TaskError, match=message):
        task(on_failure=hook)(ingest)


def test_other_type_is_refused_when_the_annotations_are_resolved():
    with pytest.raises(TaskError, match="They differ in `document`"):
        task(on_failure=define(other_type))(ingest).prepare()


def test_run_task_lists_the_hook_and_runs_it_with_the_failure():
    @task(queue="hooks")
    @with_session
    def mark_failed(document: int, pages: int = 10, *, session) -> list[object]:
        failure = current_context().failure
        return [document, session, failure and [failure.state, failure.reason, failure.error.message]]

    job = task(on_failure=mark_failed)(ingest).job(7)

    hook = run_task(job).on_failure

    assert (hook.type, hook.queue, hook.parent.id) == ("mark_failed", "hooks", job.id)
    assert run_task(hook).result == [7, "open", [JobState.DEAD, "permanent", "unreadable"]]
    assert run_task(mark_failed.job(7)).result == [7, "open", None]


@pytest.mark.parametrize(
    ("raised", "stored"),
    [
        ("cannot read caf\udce9.pdf", "cannot read caf?.pdf"),
        ("x" * 2000, "x" * 1021 + "…"),
        ("no answer from https://ada:hunter2@example.com", "no answer from https://[masked]@example.com"),
    ],
    ids=["file name that is not UTF-8", "long", "password"],
)
def test_hook_gets_the_error_as_redis_would_store_it(raised, stored):
    @task(on_failure=define(lambda: current_context().failure.error.message))
    def read() -> None:
        raise PermanentFailure(raised)

    assert run_task(run_task(read.job()).on_failure).result == stored


def test_run_task_lists_no_hook_while_the_job_may_still_complete():
    @task(on_failure=define(lambda: None), max_attempts=2)
    def flaky() -> None:
        raise OSError

    assert [run_task(flaky.job(), failures=failures).on_failure is None for failures in (0, 1)] == [True, False]


def test_eager_mode_runs_the_hooks_of_a_child_and_its_parent_before_it_raises(monkeypatch):
    monkeypatch.setattr(eager_mode, "mode", "raise")
    calls = []
    hook = define(lambda document, pages=10: calls.append((document, current_context().failure.reason)))
    child = task(on_failure=hook)(ingest)

    @task(on_failure=hook)
    def parent(document: int, pages: int = 10) -> None:
        Steps().call("read", child.job(document + 1))

    with pytest.raises(StepFailed, match="unreadable"):
        parent.enqueue(1)

    assert calls == [(2, "permanent"), (1, "step_failed")]
