"""The interface of the default client for tasks, and the job that `task.enqueue` returns."""

from functools import cache
from pkgutil import resolve_name
from typing import Protocol, TypeVar, cast

from leaseforge.model.hints import CELERY_RESULT_ATTRIBUTES, explain_missing_attributes
from leaseforge.model.job_request import JobRef, NewJob, Out
from leaseforge.model.times import Seconds

Result = TypeVar("Result")

_IMPLEMENTATION = "leaseforge.client.default:DefaultEnqueuer"
"""Loaded by name at first use: clients build on tasks, and a module that only defines tasks needs no client."""


class Enqueuer(Protocol):
    """Stores jobs and waits for their results. `Client` describes the methods."""

    def enqueue(self, job: NewJob[Result]) -> JobRef[Result]: ...  # noqa: D102
    async def aenqueue(self, job: NewJob[Result]) -> JobRef[Result]: ...  # noqa: D102
    def result(self, job: JobRef[Result], timeout: Seconds | None) -> Result: ...  # noqa: D102
    async def aresult(self, job: JobRef[Result], timeout: Seconds | None) -> Result: ...  # noqa: ASYNC109, D102


@cache
def _enqueuer() -> Enqueuer:
    return cast("Enqueuer", resolve_name(_IMPLEMENTATION)())


class JobHandle(JobRef[Out]):
    """A job that the default client stored. It can wait for its result, and works wherever a `JobRef` does."""

    def result(self, timeout: Seconds | None = None) -> Out:
        """Waits for the job and returns its result, decoded as the task's return type.

        Raises JobFailed if the job is dead or cancelled, and TimeoutError after `timeout`. A timeout cancels nothing.
        """
        return _enqueuer().result(self, timeout)

    async def aresult(self, timeout: Seconds | None = None) -> Out:  # noqa: ASYNC109
        """`result` for asyncio."""
        return await _enqueuer().aresult(self, timeout)


explain_missing_attributes(JobHandle, CELERY_RESULT_ATTRIBUTES)


def enqueue_job(job: NewJob[Result]) -> JobHandle[Result]:
    """Stores a job with the default client."""
    stored = _enqueuer().enqueue(job)
    return JobHandle(stored.id, stored.queue, stored.created, stored.task)


async def aenqueue_job(job: NewJob[Result]) -> JobHandle[Result]:
    """`enqueue_job` for asyncio."""
    stored = await _enqueuer().aenqueue(job)
    return JobHandle(stored.id, stored.queue, stored.created, stored.task)
