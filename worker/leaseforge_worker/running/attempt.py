"""Runs the attempts of claimed jobs: finds the task, decodes the payload, calls the handler."""

import asyncio
import time
from collections.abc import Callable
from contextvars import copy_context
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

import structlog

from leaseforge.context import NO_STATE, Context
from leaseforge.jobs import NO_OPTIONS
from leaseforge.observability import log_events
from leaseforge.observability.logging import current_job
from leaseforge.registry import Registry
from leaseforge.retry_policy import RetryPolicy
from leaseforge.tasks import AnyTask, BadPayload
from leaseforge.transitions.worker import Settlement
from leaseforge_worker.isolation.pool import ChildPool
from leaseforge_worker.isolation.process import Crashed, End
from leaseforge_worker.isolation.protocol import Returned
from leaseforge_worker.metrics import WorkerMetrics
from leaseforge_worker.running import outcomes
from leaseforge_worker.running.deadlines import Deadlines
from leaseforge_worker.running.job import ClaimedJob, Clock, Stop
from leaseforge_worker.running.threads import HandlerThreads

if TYPE_CHECKING:
    from leaseforge_worker.tracing import JobTraces

log = structlog.get_logger()

GRACE_S = 1.0
"""After a stop request an attempt may clean up for this long. Then other jobs get its slot."""

_with_options = lru_cache(256)(RetryPolicy.with_options)


class Attempts:
    """Runs claimed jobs. `ended` is called once for each, on the event loop, with `job.settlement` set.

    The settlement is None if another worker has claimed the job. Then nothing is sent to Redis.
    `slots_exhausted` is called when as many abandoned attempts still run as there are slots.
    """

    def __init__(
        self,
        tasks: Registry,
        defaults: RetryPolicy,
        *,
        slots: int,
        ended: Callable[[ClaimedJob], None],
        slots_exhausted: Callable[[], None],
        meters: WorkerMetrics,
        state: object = NO_STATE,
        clock: Clock = time.monotonic,
        release: str = "",
        verbose: bool = False,
        traces: "JobTraces | None" = None,
    ) -> None:
        loop = asyncio.get_running_loop()
        self._tasks = tasks
        self._search_fields = tasks.search_fields()
        self._state = state
        self._defaults = defaults
        self._policies = {task.name: defaults.with_options(task.options) for task in tasks}
        self._slots = slots
        self._ended = ended
        self._slots_exhausted = slots_exhausted
        self._meters = meters
        self._clock = clock
        self._release = release
        self._verbose = verbose
        self._traces = traces
        self._loop = loop
        self._context = copy_context()
        self._threads = HandlerThreads(size=slots, loop=loop, deliver=self._from_thread)
        self._deadlines = Deadlines(loop=loop, expired=self._expired)
        self._children = ChildPool(
            tasks, loop=loop, started=self._in_child, ended=self._from_child, records=traces is not None
        )
        self._abandoned: set[ClaimedJob] = set()

    @property
    def abandoned(self) -> int:
        """Number of abandoned attempts that still run in this process."""
        return len(self._abandoned)

    @property
    def children(self) -> int:
        """Number of child processes for isolated tasks, at most one for each slot."""
        return len(self._children)

    def start(self, job: ClaimedJob) -> None:
        """Starts the attempt. It may end before this returns, for example if the type of the job is unknown."""
        task = self._tasks.get(job.claim.type)
        if task is None:
            message = f"no task of this worker is named {job.claim.type!r}"
            self._fail(job, outcomes.Failure(outcomes.UNKNOWN_TYPE, message))
            return
        if self._traces is not None:
            self._traces.started(job)
        if task.isolation is not None:
            self._children.submit(job, task.isolation)
            return
        try:
            payload = task.decode(job.claim.payload)
        except BadPayload as error:
            self._fail(job, outcomes.bad_payload(error))
            return
        except Exception as error:  # the constructor of a payload type may raise anything
            self._fail(job, outcomes.failure_from(error, task))
            return
        self._begin(job, task)
        context = Context(job.claim, job, self._state)
        if task.is_async:
            # Its own copy of the worker's context: this code may run at the end of another job's handler.
            run = self._on_loop(job, task, context, payload)
            around = self._context.copy()
            if self._traces is not None:
                around.run(self._traces.enter, job)
            job.task = self._loop.create_task(run, context=around)
        else:
            call = partial(self._tasks.handler(task.name), context, payload)
            self._threads.submit(job, call if self._traces is None else partial(self._traces.call, job, call))

    def stop(self, job: ClaimedJob, reason: Stop) -> None:
        """Stops a running attempt. The first reason counts, but FENCED replaces every other one.

        A coroutine is cancelled, also in a child process. A thread cannot be stopped: it is abandoned, at once after a
        timeout or when the worker stops, otherwise after GRACE_S. A child process is killed after GRACE_S.
        """
        if job.ended or (job.stop is not None and reason is not Stop.FENCED):
            return
        is_stopping = job.stop is not None
        job.stop = reason
        if is_stopping:
            return
        if job.isolated:
            if not self._children.stop(job):  # no child has it yet
                self._fail(job, outcomes.STOPPED)
                return
        elif job.task is not None:
            job.task.cancel()
            if not job.entered:  # the coroutine never runs, so nothing else would report its end
                self._fail(job, outcomes.STOPPED)
                return
        elif reason in (Stop.TIMEOUT, Stop.RELEASED):
            self.abandon(job)
            return
        job.deadline = self._clock() + GRACE_S
        self._deadlines.watch(job)

    def abandon(self, job: ClaimedJob) -> None:
        """Abandons an attempt that does not stop: settles the job, frees the slot and ignores the result."""
        if job.ended:
            return
        if job.isolated:
            self._children.kill(job)
            log.warning(log_events.CHILD_KILLED, reason=job.stop, **job.facts)
            self._fail(job, outcomes.STOPPED)
            return
        if job.task is None:
            if not self._threads.abandon(job):
                return
        else:
            job.abandoned = True
            job.task.cancel()
        self._abandoned.add(job)
        log.warning(log_events.ATTEMPT_ABANDONED, reason=job.stop, **job.facts)
        self._fail(job, outcomes.STOPPED)
        if len(self._abandoned) >= self._slots:
            self._slots_exhausted()

    def close(self) -> None:
        """Ends the timer, the idle threads and the child processes."""
        self._deadlines.close()
        self._children.close()
        self._threads.close()

    def _policy(self, job: ClaimedJob) -> RetryPolicy:
        """The retry policy of a job: its own options first, then those of its task, then the defaults."""
        if job.policy is None:
            policy = self._policies.get(job.claim.type, self._defaults)
            options = job.claim.options
            job.policy = policy if options is NO_OPTIONS else _with_options(policy, options)
        return job.policy

    def _begin(self, job: ClaimedJob, task: AnyTask) -> None:
        """Records the start time and watches the deadline."""
        job.started_at = self._clock()
        self._meters.waited(job.claim.queue, time.time() - job.claim.ready_at_ms / 1000)
        timeout_ms = self._policy(job).timeout_ms
        if timeout_ms is not None:
            job.deadline = job.started_at + timeout_ms / 1000
            self._deadlines.watch(job)
        if self._verbose:
            log.debug(log_events.JOB_STARTED, attempt=job.claim.attempt, **job.facts)

    async def _on_loop(self, job: ClaimedJob, task: AnyTask, context: Context, payload: Any) -> None:
        """Awaits a coroutine handler and reports its end."""
        job.entered = True
        current_job.set(job.claim)
        try:
            result = await self._tasks.handler(task.name)(context, payload)
        except GeneratorExit:  # the event loop is closed, and Python deletes the coroutine
            raise
        except BaseException as error:  # a handler may raise anything, even SystemExit
            self._fail(job, outcomes.failure_from(error, task))
        else:
            self._complete(job, result)
        job.task = None  # frees it now, so that the garbage collector does not scan it until the job is settled

    def _from_thread(self, job: ClaimedJob, result: Any, error: BaseException | None) -> None:
        """A `def` handler has ended. Runs on the event loop."""
        if error is None:
            self._complete(job, result)
        else:
            self._fail(job, outcomes.failure_from(error, self._tasks.get(job.claim.type)))

    def _in_child(self, job: ClaimedJob) -> None:
        """An isolated handler starts. Its timeout begins now, not while the child process was starting."""
        task = self._tasks.get(job.claim.type)
        if task is not None and job.stop is None:
            self._begin(job, task)

    def _from_child(self, job: ClaimedJob, end: End) -> None:
        """An isolated attempt has ended."""
        if isinstance(end, Returned):
            for follow_up in end.follow_ups:
                job.follow_up(follow_up)
            self._complete(job, end.result)
            return
        has_crashed = isinstance(end, Crashed)
        if has_crashed and job.stop is None:
            log.warning(log_events.CHILD_DIED, kind=end.failure.kind, **job.facts)
        self._fail(job, end.failure, has_crashed=has_crashed)

    def _complete(self, job: ClaimedJob, result: Any) -> None:
        settlement = outcomes.settlement_for(
            job, self._policy(job), result=result, release=self._release, search_fields=self._search_fields
        )
        self._finish(job, settlement)

    def _fail(self, job: ClaimedJob, failure: outcomes.Failure, *, has_crashed: bool = False) -> None:
        policy = self._policy(job)
        self._finish(
            job, outcomes.settlement_for(job, policy, failure=failure, has_crashed=has_crashed, release=self._release)
        )

    def _finish(self, job: ClaimedJob, settlement: Settlement | None) -> None:
        """Reports the end of an attempt, once. The end of an abandoned attempt changes only their number."""
        current_job.set(None)  # after a coroutine handler, the worker's code runs with the same context variables
        if job.ended:
            self._abandoned.discard(job)
            return
        job.ended = True
        job.settlement = settlement
        if self._traces is not None:
            self._traces.ended(job)
        if job.deadline:
            self._deadlines.forget(job)
        if job.started_at:
            job.ended_at = self._clock()
            self._meters.ran(job.claim.type, job.ended_at - job.started_at)
        self._ended(job)

    def _expired(self, job: ClaimedJob) -> None:
        """A deadline passed: the job's timeout, or the time to clean up after a stop request."""
        if job.stop is None:
            self.stop(job, Stop.TIMEOUT)
        else:
            self.abandon(job)
