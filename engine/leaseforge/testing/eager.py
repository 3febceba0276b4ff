"""Eager mode: a client that runs each job in the caller and keeps its outcome in memory."""

import asyncio
import decimal
import threading
from collections import deque
from collections.abc import Coroutine, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import Context, copy_context
from functools import cached_property
from typing import Any, Unpack

from leaseforge.client import Client, plans, results
from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.results import has_running_loop
from leaseforge.common.times import Seconds
from leaseforge.django.connections import pass_on_shared_connections, share_async_connections, share_connections
from leaseforge.model.errors import JobFailed, JobNotFound
from leaseforge.model.job_request import NO_PAYLOAD, JobOptions, JobOrId, JobRef, NewJob
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge.model.streams import StreamEvent
from leaseforge.observability import sentry, tracing
from leaseforge.store.sync_store import SyncStore
from leaseforge.tasks.definition import AnyTask, build_job
from leaseforge.testing.eager_jobs import EagerAttempt, EagerJob, EndedJob, check_unique_key

MAX_KEPT_JOBS = 10_000
MAX_KEPT_TRACEBACKS = 10
"""A traceback keeps the variables of its frames alive. The history of each job has it as text."""

_ended: dict[str, EndedJob] = {}
"""The newest jobs of all eager clients."""
_with_traceback: deque[BaseException] = deque()
_lock = threading.Lock()


class EagerClient(Client):
    """Runs each job in the caller, with its retries, children and follow-ups. The default client in eager mode.

    `enqueue`, `enqueue_many`, `result`, `wait`, `job`, `stream` and `cancel` need no Redis. They know the last 10,000
    jobs of this process. All other methods use Redis.

    With `raises`, `enqueue` raises the exception of a dead job. Jobs that a task enqueues do not fail that task: the
    outermost `enqueue` raises their exception.

    Of the caller's context variables, a task gets only the context of `decimal`. With `copies_variables` it gets all.
    """

    def __init__(self, *, raises: bool = False, copies_variables: bool = False) -> None:
        self._raises = raises
        self._copies_variables = copies_variables
        self._acknowledged = AcknowledgedJobs()

    @cached_property
    def store(self) -> SyncStore:  # type: ignore[override]
        """Created at first use, so that eager mode needs no settings for Redis."""
        return Client().store

    def enqueue(self, task: Any = None, payload: object = NO_PAYLOAD, /, **options: Unpack[JobOptions]) -> JobRef[Any]:
        """Runs a job to its end. Raises BadInput or EagerError."""
        job = _start(build_job(task, payload, options))
        for attempt in job.attempts():
            if attempt.task.is_async or has_running_loop():
                _run_in_new_loop(self._run_async(attempt))
            else:
                with share_connections():
                    self._create_variables(attempt).run(attempt.call)
        return job.finish(raises=self._raises)

    async def aenqueue[Out](self, new_job: NewJob[Out], /) -> JobRef[Out]:
        """`enqueue` for asyncio. An `async def` task runs on this event loop, a `def` task in a thread."""
        job = _start(new_job)
        for attempt in job.attempts():
            await self._run_async(attempt)
        return job.finish(raises=self._raises)

    async def _run_async(self, attempt: EagerAttempt) -> None:
        async with share_async_connections():
            variables = self._create_variables(attempt)
            if attempt.task.is_async:
                await asyncio.create_task(attempt.acall(), context=variables)
            else:
                await asyncio.to_thread(variables.run, attempt.call)

    def _create_variables(self, attempt: EagerAttempt) -> Context:
        variables = copy_context() if self._copies_variables else Context()
        variables.run(decimal.setcontext, decimal.getcontext().copy())
        pass_on_shared_connections(variables)
        if self._copies_variables:  # a copy already has the caller's traces
            variables.run(sentry.copy_scopes)
        else:
            variables.run(sentry.continue_trace, attempt.claimed.claim)
            if (span := tracing.current_span()) and tracing.read_program_settings().enabled:
                variables.run(tracing.enter_span, *span)
        return variables

    def enqueue_many[Out](self, jobs: Iterable[NewJob[Out]], /) -> list[JobRef[Out]]:
        """Runs the jobs one after the other."""
        return [self.enqueue(job) for job in list(jobs)]

    def job(self, job: JobOrId, /) -> Job:
        """Returns an ended job."""
        return _find(job).job

    def wait(self, job: JobOrId, /, *, timeout: Seconds | None = None) -> Job:
        """Returns an ended job."""
        return self.job(job)

    def result(self, job: JobOrId, task: AnyTask | None = None, /, *, timeout: Seconds | None = None) -> Any:
        """Returns the result of a job. Raises JobFailed, with the task's exception as its `__cause__`."""
        ended, exception, _ = _find(job)
        if ended.state is not JobState.COMPLETED:
            raise JobFailed(ended) from exception
        return results.read_result(ended, task or getattr(job, "task", None))

    def stream(
        self, job: JobOrId, /, *, after: str | None = None, timeout: Seconds | None = None
    ) -> Iterator[StreamEvent]:
        """Yields the events of an ended job."""
        ended = _find(job)
        yield from ended.stream.read(ended.job.state, after)

    def cancel(self, job: JobOrId, /, *, interrupt: bool = True, action_id: str | None = None) -> bool:
        """Returns False, because the job has ended."""
        _find(job)
        return False


def _start(new_job: NewJob[Any]) -> EagerJob:
    check_unique_key(new_job)
    job = EagerJob(new_job, _keep)
    if job.outermost is job:  # otherwise an outer job has yet to log or raise the exceptions
        _drop_old_tracebacks()
    return job


def _keep(ended: EndedJob) -> None:
    with _lock:
        _ended.pop(ended.job.id, None)
        _ended[ended.job.id] = ended
        if len(_ended) > MAX_KEPT_JOBS:
            del _ended[next(iter(_ended))]
        if ended.exception is not None:
            _with_traceback.append(ended.exception)


def _drop_old_tracebacks() -> None:
    with _lock:
        excess = len(_with_traceback) + 1 - MAX_KEPT_TRACEBACKS
        pending: list[BaseException | None] = [_with_traceback.popleft() for _ in range(excess)]
    seen = set()
    # Outside the lock, because it may run finalizers.
    for error in pending:
        if error is not None and id(error) not in seen:
            seen.add(id(error))
            error.with_traceback(None)
            pending += error.__cause__, error.__context__
            pending += error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def _find(job: JobOrId) -> EndedJob:
    job_id, _ = plans.id_and_queue(job)
    if (found := _ended.get(job_id)) is None:
        raise JobNotFound(job_id)
    return found


def _run_in_new_loop(main: Coroutine[Any, Any, None]) -> None:
    """A thread can run only one event loop, so a caller inside a loop waits for another thread."""

    def run() -> None:
        with closing(main), asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            runner.run(main)

    if has_running_loop():
        with ThreadPoolExecutor(1, thread_name_prefix="eager") as thread:
            thread.submit(copy_context().run, run).result()
    else:
        with share_connections():
            run()
