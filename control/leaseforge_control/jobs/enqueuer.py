"""Enqueues the job of one request, for the HTTP server and the gRPC gateway."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import structlog
from msgspec import Struct

from leaseforge.client.enqueue_batcher import EnqueueBatcher
from leaseforge.client.option_batcher import OptionBatcher
from leaseforge.core.catalog.task_catalog import REUSE_S, read_recent_catalog
from leaseforge.core.queries.jobs import job_call
from leaseforge.core.transitions.actions.journal_setting import check_journal_is_on, wait_for_postgres
from leaseforge.core.transitions.enqueue.inheritance import inherit_at_once
from leaseforge.model.errors import IdempotencyConflict, LeaseforgeError
from leaseforge.model.job_request import Durability, NewJob
from leaseforge.model.jobs import Job
from leaseforge.model.states import ResultCode
from leaseforge.model.task_options import TaskCatalog
from leaseforge.observability import log_events, tracing
from leaseforge.store.async_store import Store
from leaseforge_control.errors import TooBusy

MAX_WAITING = 4_000
MAX_WAITING_BYTES = 64 * 1024 * 1024
"""Limits of the jobs that wait in this process, over all queues. More are refused with TooBusy."""
CATALOG_VALID_S = 30.0
"""While the catalog cannot be read, its copy serves for this long. The other nodes of a cluster may still work."""

log = structlog.get_logger()


class Accepted(Struct, frozen=True):
    """The job that a request created, or the existing one with the same key.

    `job` is a new job as stored at `as_of_ms`, or the current state of an existing one. None if that was deleted.
    """

    id: str
    queue: str
    is_new: bool
    job: NewJob | Job | None
    as_of_ms: int


class Enqueuer:
    """Stores and logs jobs, and refuses them while the server is overloaded or stopping.

    `is_alone` tells whether this process handles only one request now. Then its job is sent at once. Otherwise jobs
    that arrive in the same turn of the event loop are sent together.
    """

    def __init__(self, store: Store, *, is_alone: Callable[[], bool]) -> None:
        self._store = store
        self._is_alone = is_alone
        self._is_open = False
        self._batcher = EnqueueBatcher(store)
        self._options = OptionBatcher(store, self.find_catalog)
        self._catalog = TaskCatalog()
        self._catalog_expires_at = 0.0

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accepts jobs inside the block. Leaving it waits until all accepted jobs are stored."""
        self._is_open = True
        copying = asyncio.create_task(self._copy_catalog())
        try:
            yield
            self._is_open = False
            await self._batcher.drain()
        finally:
            self._is_open = False
            copying.cancel()
            await self._batcher.abort()
            await asyncio.wait([copying])

    async def _copy_catalog(self) -> None:
        """Spares requests the round trip. If it fails, they read the catalog themselves and report the error."""
        while True:
            with suppress(LeaseforgeError):
                self._catalog = await self._store.run(read_recent_catalog(0))
                self._catalog_expires_at = time.monotonic() + CATALOG_VALID_S
            await asyncio.sleep(REUSE_S)

    def find_catalog(self) -> TaskCatalog | None:
        """Returns the copy of the options that workers have published, unless it is outdated."""
        return self._catalog if time.monotonic() < self._catalog_expires_at else None

    async def inherit_options(self, job: NewJob) -> NewJob:
        """Returns the job with the options of its task. Raises BadInput or an error of Redis."""
        catalog = self.find_catalog()
        # A job of a known type need not wait behind those that read the catalog.
        if catalog and job.type in catalog.versions and (completed := inherit_at_once(job, self._store, catalog)):
            return completed
        return await self._options.inherit(job)

    async def enqueue(self, job: NewJob) -> Accepted:
        """Stores one validated job and logs it. With `Durability.JOURNAL`, returns when Postgres has it, too.

        Raises IdempotencyConflict, TooManyQueues, StoreFull, StoreUnavailable (the job may have been stored), and
        TooBusy if too many jobs wait here.
        """
        is_journaled = job.durability is Durability.JOURNAL
        if is_journaled:
            await self._store.run(check_journal_is_on())
        with tracing.trace_enqueue([job]) as call:
            [job] = call.jobs
            self._check_capacity(job)
            enqueued, as_of_ms = await self._batcher.enqueue(job, expects_more=not self._is_alone())
            call.stored([enqueued])
        if enqueued.answer is ResultCode.REFUSED:
            raise IdempotencyConflict(job.idempotency_key or "", enqueued.id)
        is_new = enqueued.answer is ResultCode.CREATED
        log.info(log_events.JOB_ENQUEUED, job_id=enqueued.id, queue=enqueued.queue, created=is_new, user=job.created_by)
        if is_journaled:
            await self._store.run(wait_for_postgres([job.queue]))
        if is_new:
            if enqueued.search:
                job = replace(job, search=enqueued.search)
            return Accepted(enqueued.id, enqueued.queue, True, job, as_of_ms)
        first = await self._store.run(job_call(enqueued.queue, enqueued.id))
        return Accepted(enqueued.id, enqueued.queue, False, first, as_of_ms)

    def _check_capacity(self, job: NewJob) -> None:
        if not self._is_open:
            raise TooBusy("this server is shutting down: send the request to another one")
        batcher = self._batcher
        if batcher.waiting_jobs >= MAX_WAITING or batcher.waiting_bytes + len(job.payload) > MAX_WAITING_BYTES:
            raise TooBusy("too many jobs are waiting to be stored: try again in a moment")
