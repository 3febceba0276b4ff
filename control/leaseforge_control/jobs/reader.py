"""Reads jobs from Redis, and from the Postgres journal those that Redis no longer has."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from leaseforge.core.queries.jobs import get_job
from leaseforge.features.workers.stopping import StopState, get_unstopped
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.steps import Step, StepKind
from leaseforge.store.async_store import Store

if TYPE_CHECKING:
    from leaseforge.features.journal.history import JobHistory


class JobReader:
    """Reads single jobs. `history` is None on servers without LEASEFORGE_PG_DSN: then only Redis is read."""

    def __init__(self, store: Store, pg_dsn: str) -> None:
        self._store = store
        self.history = _history(store, pg_dsn) if pg_dsn else None

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Closes the connections to Postgres at the end."""
        if self.history is None:
            yield
        else:
            async with self.history.running():
                yield

    async def get_job(self, job_id: str, *, with_deleted: bool = False) -> Job:
        """Returns the job. Raises JobNotFound, and JournalUnavailable if only Postgres can have it but is away."""
        try:
            return await self._store.run(get_job(job_id, with_deleted=with_deleted))
        except JobNotFound:
            if self.history is None:
                raise
        return await self.history.get_job(job_id)

    async def get_unstopped(self, job: Job) -> StopState | None:
        """Returns the state of an ended attempt whose code is not known to have stopped, or None."""
        return await self._store.run(get_unstopped(job)) if job.history else None


def step_value(step: Step) -> bytes | None:
    """The JSON of a step that was read with its values, or None. For children it is the list of their results."""
    if step.kind is StepKind.CHILDREN:
        return b"[%b]" % b",".join(child.result or b"null" for child in step.children)
    return None if step.value is None else step.value or b"null"


def _history(store: Store, dsn: str) -> "JobHistory":
    from leaseforge.features.journal.history import JobHistory  # needs the extra `postgres`

    return JobHistory(store, dsn)
