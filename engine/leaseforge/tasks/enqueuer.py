"""The way from tasks to the default client, and the job that `task.enqueue` returns."""

from functools import cache
from importlib import import_module
from typing import Protocol

from leaseforge.common.times import Seconds
from leaseforge.model.hints import FOREIGN_RESULT_ATTRIBUTES, explain_missing_attributes
from leaseforge.model.job_request import JobRef, NewJob, Out


class Enqueuer(Protocol):
    """The interface of the default client. Tasks cannot import the client, because it imports them."""

    def enqueue[Result](self, job: NewJob[Result]) -> JobHandle[Result]:
        """Stores a checked job, at once or at the commit of a transaction."""
        ...

    async def aenqueue[Result](self, job: NewJob[Result]) -> JobHandle[Result]:
        """`enqueue` for asyncio."""
        ...

    def result[Result](self, job: JobRef[Result], timeout: Seconds | None) -> Result:
        """Waits for a job's result."""
        ...

    async def aresult[Result](self, job: JobRef[Result], timeout: Seconds | None) -> Result:  # noqa: ASYNC109
        """`result` for asyncio."""
        ...


@cache
def default_enqueuer() -> Enqueuer:
    """Loads the default client at its first use, because defining a task needs none."""
    return import_module("leaseforge.client.default")


class JobHandle(JobRef[Out]):
    """A job that the default client stored. It can wait for its result, and works wherever a `JobRef` does."""

    def result(self, timeout: Seconds | None = None) -> Out:
        """Waits for the job and returns its result, decoded as the task's return type.

        Raises JobFailed if the job is dead or cancelled, and TimeoutError after `timeout`. A timeout cancels nothing.
        A job that waits for Django's commit is stored first.
        """
        return default_enqueuer().result(self, timeout)

    async def aresult(self, timeout: Seconds | None = None) -> Out:  # noqa: ASYNC109
        """`result` for asyncio."""
        return await default_enqueuer().aresult(self, timeout)


explain_missing_attributes(JobHandle, FOREIGN_RESULT_ATTRIBUTES)
