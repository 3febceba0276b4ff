"""Habits from other libraries either work or get an error that says what to write."""

import pickle
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from leaseforge import App, Context, JobRef, Retry, Worker, task
from leaseforge.tasks.definition import TaskError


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
