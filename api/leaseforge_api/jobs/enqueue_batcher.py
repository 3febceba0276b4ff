"""Batches the jobs of concurrent HTTP requests into one call to Redis.

There is no timer. Each queue has one call in flight; jobs that arrive meanwhile go into the next one. A single request
goes to Redis at once. Under load, batches grow and Redis gets fewer calls.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from contextvars import Context
from dataclasses import dataclass, replace

import structlog

from leaseforge.errors import IdempotencyConflict, ScriptFault, StoreUnavailable
from leaseforge.jobs import Durability, Enqueued, Job, NewJob, ResultCode
from leaseforge.journal.confirmation import check_journal_is_on, wait_for_postgres
from leaseforge.observability import log_events, tracing
from leaseforge.queries.jobs import job_call
from leaseforge.store.async_store import Store
from leaseforge.transitions.enqueue import EnqueueReply, job_as_created, store_jobs
from leaseforge_api.errors import TooBusy

MAX_JOBS = 200
MAX_BYTES = 4 * 1024 * 1024
"""Limits of one batch. Redis serves no other client while it stores one."""
MAX_WAITING = 4_000
MAX_WAITING_BYTES = 64 * 1024 * 1024
"""Limits of the jobs that wait in this process, over all queues. More are refused with TooBusy."""

log = structlog.get_logger()

_STOPPED = "the server was stopped before Redis had answered"


@dataclass(frozen=True, slots=True)
class Accepted:
    """The job that a request created, or the existing one with the same key.

    `job` is a new job as it was created, or the current state of an existing one. None if that was deleted.
    """

    id: str
    queue: str
    is_new: bool
    job: Job | None


@dataclass(frozen=True, slots=True)
class _Request:
    job: NewJob
    answer: "asyncio.Future[tuple[Enqueued, int]]"


class EnqueueBatcher:
    """Stores jobs in batches, with one call in flight for each queue. Jobs of one queue keep their order.

    `is_alone` tells whether this process handles only one request now. Then its job is sent at once. Otherwise jobs
    that arrive in the same turn of the event loop are sent together. A cancelled request leaves the queue, but a job
    that is already being sent is stored.
    """

    def __init__(self, store: Store, *, is_alone: Callable[[], bool]) -> None:
        self._store = store
        self._is_alone = is_alone
        self._is_open = False
        self._tasks: asyncio.TaskGroup | None = None
        self._lines: dict[str, deque[_Request]] = {}
        self._emptied = asyncio.Event()
        self._jobs = 0
        self._bytes = 0

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accepts jobs inside the block. Leaving it waits until all accepted jobs are stored."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks, self._is_open = tasks, True
            try:
                yield
                self._is_open = False
                while self._lines:
                    self._emptied.clear()
                    await self._emptied.wait()
            finally:
                self._is_open, self._tasks = False, None
                for line in self._lines.values():
                    _refuse(self._take_all(line), StoreUnavailable(_STOPPED))

    async def enqueue(self, job: NewJob) -> Accepted:
        """Stores one validated job and logs it. With `Durability.JOURNAL`, returns when Postgres has it, too.

        Raises IdempotencyConflict, TooManyQueues, StoreFull, StoreUnavailable (the job may have been stored, repeating
        is safe), and TooBusy if too many jobs wait here.
        """
        is_journaled = job.durability is Durability.JOURNAL
        if is_journaled:
            await self._store.run(check_journal_is_on())
        with tracing.trace_enqueue([job]) as call:
            [job] = call.jobs
            enqueued, as_of_ms = await self._answer(job)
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
            return Accepted(enqueued.id, enqueued.queue, True, job_as_created(job, as_of_ms))
        first = await self._store.run(job_call(enqueued.queue, enqueued.id))
        return Accepted(enqueued.id, enqueued.queue, False, first)

    async def _answer(self, job: NewJob) -> tuple[Enqueued, int]:
        tasks = self._tasks
        if tasks is None or not self._is_open:
            raise TooBusy("this server is shutting down: send the request to another one")
        line = self._lines.get(job.queue)
        if line is None and self._is_alone():
            return await self._store_alone(job)
        if self._jobs >= MAX_WAITING or self._bytes + len(job.payload) > MAX_WAITING_BYTES:
            raise TooBusy("too many jobs are waiting to be stored: try again in a moment")
        request = _Request(job, asyncio.get_running_loop().create_future())
        self._jobs += 1
        self._bytes += len(job.payload)
        if line is None:
            self._lines[job.queue] = deque([request])
            self._serve_later(tasks, job.queue)
        else:
            line.append(request)
        try:
            return await request.answer
        finally:
            # Breaks a reference cycle: the future's error has a traceback, and this frame is part of it.
            del request

    async def _store_alone(self, job: NewJob) -> tuple[Enqueued, int]:
        """Sends this job without a batch. Jobs that arrive meanwhile form the next batch."""
        line: deque[_Request] = deque()
        self._lines[job.queue] = line
        try:
            stored = await self._store.run(store_jobs(job.queue, [job]))
        except StoreUnavailable as error:
            _refuse(self._take_all(line), error)  # their calls would fail as well
            raise
        finally:
            if line and self._tasks is not None:
                self._serve_later(self._tasks, job.queue)
            else:
                self._end_line(job.queue)
        [enqueued] = stored.jobs
        return enqueued, stored.as_of_ms

    def _serve_later(self, tasks: asyncio.TaskGroup, queue: str) -> None:
        """Sends the next batch in the next turn of the event loop, so that other requests can join it."""
        # An empty context: log fields of one request do not belong to the others in the batch.
        tasks.create_task(self._serve(queue, self._lines[queue]), context=Context())

    async def _serve(self, queue: str, line: deque[_Request]) -> None:
        """Sends batches until no request waits for this queue."""
        requests: Sequence[_Request] = ()
        try:
            while requests := self._next(line):
                await self._store_together(queue, requests)
        finally:
            # Only a cancelled task leaves requests here. They must not wait forever.
            _refuse([*requests, *self._take_all(line)], StoreUnavailable(_STOPPED))
            self._end_line(queue)

    def _end_line(self, queue: str) -> None:
        del self._lines[queue]
        self._emptied.set()

    def _next(self, line: deque[_Request]) -> list[_Request]:
        """Removes the next batch from the line, without cancelled requests."""
        requests: list[_Request] = []
        size = 0
        while line and len(requests) < MAX_JOBS:
            length = len(line[0].job.payload)
            if requests and size + length > MAX_BYTES:
                break
            request = line.popleft()
            self._jobs -= 1
            self._bytes -= length
            if not request.answer.done():
                requests.append(request)
                size += length
        return requests

    def _take_all(self, line: deque[_Request]) -> list[_Request]:
        """Removes all requests from the line."""
        requests: list[_Request] = []
        while line:
            requests += self._next(line)
        return requests

    async def _store_together(self, queue: str, requests: Sequence[_Request]) -> None:
        """Sends one call for all. If the script fails, sends each job separately, so that only the bad one fails."""
        try:
            stored = await self._store.run(store_jobs(queue, [request.job for request in requests]))
        except ScriptFault as error:
            if len(requests) == 1:
                _refuse(requests, error)
                return
            for request in requests:
                await self._store_together(queue, [request])
        except StoreUnavailable as error:
            # Redis did not respond for as long as a request may wait. Without this, each following batch would wait as
            # long again.
            _refuse([*requests, *self._take_all(self._lines[queue])], error)
        except Exception as error:
            _refuse(requests, error)
        else:
            _resolve(requests, stored)
        finally:
            del requests  # as above


def _resolve(requests: Sequence[_Request], stored: EnqueueReply) -> None:
    for request, enqueued in zip(requests, stored.jobs, strict=True):
        if not request.answer.done():
            request.answer.set_result((enqueued, stored.as_of_ms))


def _refuse(requests: Sequence[_Request], error: Exception) -> None:
    for request in requests:
        if not request.answer.done():
            request.answer.set_exception(error)
