"""Habits from other libraries either work or get an error that says what to write."""

import pickle
import traceback
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

import pytest

from leaseforge import App, BadInput, Client, Context, FieldProblem, JobRef, Retry, Worker, named_job, task
from leaseforge.tasks.errors import TaskError
from leaseforge.testing import run_task


@task
def ping(ctx: Context) -> None: ...


@asynccontextmanager
async def web_lifespan(app: object) -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize(
    ("mistake", "error", "advice"),
    [
        (lambda: Retry(7), TypeError, "after=7"),  # type: ignore[arg-type]
        (lambda: App(lifespan=web_lifespan), TaskError, "remove its parameters"),  # type: ignore[arg-type]
        (lambda: Worker(ping), TaskError, "in a list"),  # type: ignore[arg-type]
        (lambda: Worker([ping], app=object()), TaskError, "App, not object"),  # type: ignore[arg-type]
    ],
)
def test_a_mistake_is_refused_with_advice(mistake: Callable[[], object], error: type[Exception], advice: str) -> None:
    with pytest.raises(error, match=advice):
        mistake()


def test_a_pickled_job_reference_keeps_its_task() -> None:
    pickled = pickle.dumps(JobRef("1", "default", True, ping))

    assert pickle.loads(pickled).task is ping


def test_an_error_keeps_the_module_that_tracebacks_and_pickles_of_other_releases_name():
    error = BadInput([FieldProblem("delay", "is negative")])

    assert traceback.format_exception_only(error) == ["leaseforge.model.errors.BadInput: delay: is negative\n"]
    assert b"leaseforge.common" not in pickle.dumps(error)
    assert pickle.loads(pickle.dumps(error)).problems == error.problems


@pytest.mark.parametrize(
    ("option", "advice"),
    [("delay_ms", "did you mean delay, in seconds"), ("unique_key", "did you mean unique"), ("payload", "position")],
)
def test_unknown_option_never_becomes_an_argument(option, advice):
    for create in (ping.job, lambda **options: ping.using(**options).job(), partial(named_job, "ping")):
        with pytest.raises(BadInput, match=advice):
            create(**{option: 500})


@pytest.mark.parametrize("option", ["retries", "retry"])
def test_retry_option_of_another_queue_leads_to_max_attempts(option):
    with pytest.raises(TypeError, match="use max_attempts"):
        task(**{option: 3})


@pytest.mark.parametrize("method", ["result", "wait"])
def test_blocking_wait_in_an_async_task_names_the_cause(redis_url, caplog, method):
    @task(name=f"blocks_in_{method}")
    async def blocks():
        with Client(redis_url) as client:
            getattr(client, method)(client.enqueue("other"), timeout=0.01)

    message = run_task(blocks.job()).error.message

    assert "await job.aresult()" in message
    assert "serves the queue" not in message
    assert "blocks its event loop" in caplog.text
