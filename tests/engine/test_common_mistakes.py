"""Habits from other libraries either work or get an error that says what to write."""

import pickle
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from leaseforge import App, Client, Context, JobRef, Retry, Worker, task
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


def test_a_job_reference_pickled_by_release_f5f4e919_loads() -> None:
    pickled = (
        b"\x80\x04\x95T\x00\x00\x00\x00\x00\x00\x00\x8c\x0fleaseforge.jobs\x94\x8c\x06JobRef\x94\x93\x94)\x81\x94}\x94("
        b"\x8c\x02id\x94\x8c\x011\x94\x8c\x05queue\x94\x8c\x07default\x94\x8c\x07created\x94\x88\x8c\x04task\x94Nub."
    )

    assert pickle.loads(pickled) == JobRef("1", "default", True)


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
