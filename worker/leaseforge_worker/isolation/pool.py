"""The child processes that run isolated tasks."""

import asyncio
import signal
import time
from collections.abc import Callable
from queue import Empty, SimpleQueue

import msgspec
import structlog

from leaseforge.observability import log_events
from leaseforge.observability.logging import configured_logging
from leaseforge.steps.requests import Deliver, StepRequest
from leaseforge.tasks.current import first_calls
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.isolation import Isolation
from leaseforge.tasks.registry import Registry
from leaseforge_worker.isolation.process import NOT_STARTED, Crashed, End, NotStarted, TaskProcess, what_killed
from leaseforge_worker.isolation.protocol import (
    Begin,
    Continued,
    Exit,
    FromChild,
    InterruptRun,
    MistakeFrame,
    ProgressFrame,
    Raised,
    Ready,
    Renewed,
    Returned,
    Run,
    ShowStack,
    Stack,
    StepAnswer,
    StepCall,
    StopRun,
    StreamFrame,
    Suspended,
    TaskUnavailable,
    ToListener,
    ToMainThread,
)
from leaseforge_worker.isolation.stack_dumps import StackDumps
from leaseforge_worker.jobs.job import ClaimedJob, Stop
from leaseforge_worker.jobs.outcomes import Failure
from leaseforge_worker.runtime.event_loop import in_event_loop
from leaseforge_worker.runtime.lifespan import SHUTDOWN_S

log = structlog.get_logger()

IDLE_S = 60.0
"""A child process that is idle for this long is ended."""
START_S = 60.0
"""Time limit for a child process to import its tasks and start the lifespan."""
START_AT_ONCE = 4
"""At most this many child processes start at the same time."""
_END_S = 1.0
_STACK_S = 1.0
"""Time for a child process to send its stack."""
_LONGEST_RENEWAL_PAUSE_S = 1.0


class _Child:
    """A child process and the job it runs."""

    def __init__(self) -> None:
        self.process: TaskProcess | None = None
        self.job: ClaimedJob | None = None
        self.run_number = 0
        self.isolation = Isolation()
        self.ready = False
        self.lease_until = 0.0
        self.start_error = ""
        self.catalog_revision = ""
        self.stacks: SimpleQueue[str] = SimpleQueue()
        self.timer: asyncio.TimerHandle | None = None

    def set_timer(self, timer: asyncio.TimerHandle | None) -> None:
        if self.timer is not None:
            self.timer.cancel()
        self.timer = timer

    def send(self, message: ToMainThread | ToListener) -> None:
        if self.process is not None:
            self.process.send(message)

    def kill(self, why: str) -> None:
        if self.process is not None:
            self.process.kill(why)


class ChildPool:
    """Runs isolated attempts in child processes, one at a time in each. Event loop only.

    Child processes are reused. `started` is called when a child process that is ready gets a job, so a timeout does
    not count its imports. `ended` is called once when the handler has ended, unless the attempt was stopped before it
    started, or killed. There are at most as many child processes as slots.
    """

    def __init__(
        self,
        tasks: Registry,
        *,
        loop: asyncio.AbstractEventLoop,
        started: Callable[[ClaimedJob], None],
        ended: Callable[[ClaimedJob, End], None],
        send_step: Callable[[ClaimedJob, StepRequest, Deliver], None],
        is_tracing: bool = False,
    ) -> None:
        """`is_tracing`: child processes record traces. Raises TaskError for a task that they cannot import."""
        self._begin = Begin(
            tasks.task_references(),
            *configured_logging(),
            is_tracing,
            tasks.redis_url,
            tuple(tasks.setup_modules),
            tasks.child_limits,
            tasks.served_queues,
            tuple(first_calls),
        )
        self._exit_s = SHUTDOWN_S if tasks.app.lifespan or tasks.sources else _END_S
        is_main_pool = any(source.needs_child_processes() for source in tasks.sources)
        self._output_fd = 1 if is_main_pool else 2
        """Single isolated tasks write apart from the worker's log. A whole pool writes where threads would."""
        self._keeps_one = bool(self._begin.tasks) and (
            is_main_pool or any(reference.task is None for reference in self._begin.tasks)
        )
        """True if a child starts at once and stays when idle. Its start checks the tasks that no variable names."""
        self._first_start: asyncio.Future[str] | None = None
        self._send_soon = in_event_loop(_Child.send)
        self._tasks = tasks
        self._loop = loop
        self._started = started
        self._ended = ended
        self._send_step = send_step
        self._waiting: dict[ClaimedJob, Isolation] = {}
        self._starting: set[_Child] = set()
        self._idle: list[_Child] = []
        self._busy: dict[ClaimedJob, _Child] = {}
        self._dying: set[_Child] = set()
        self._dumps: StackDumps | None = None
        self._has_logged_refusal = False
        self._renewal_timer: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self._starting) + len(self._idle) + len(self._busy)

    async def start_first(self) -> None:
        """Starts the first child process, if the tasks need one. Raises TaskError if it cannot start."""
        if not self._keeps_one:
            return
        self._first_start = self._loop.create_future()
        try:
            self._start_one()
        except OSError as error:
            self._fail_one(f"the system refuses another process: {error}")
        if problem := await self._first_start:
            raise TaskError(f"a child process cannot start: {problem}")

    def _end_first_start(self, problem: str) -> None:
        if self._first_start is not None and not self._first_start.done():
            self._first_start.set_result(problem)

    def submit(self, job: ClaimedJob, isolation: Isolation) -> None:
        """Runs a job in an idle child process, or in the next one that is free."""
        job.isolated = True
        self._waiting[job] = isolation
        if self._idle:
            self._occupy(self._idle.pop())
        else:
            self._start_some()

    def stop(self, job: ClaimedJob) -> bool:
        """Asks the handler to end. Returns False if it has not started; then it never starts."""
        if self._waiting.pop(job, None) is not None:
            return False
        child = self._busy[job]
        child.send(StopRun(child.run_number, job.stop_reason or "cancelled"))
        return True

    def interrupt(self, job: ClaimedJob, reason: Stop) -> None:
        """Raises Interrupted in the handler, or sends SIGTERM."""
        child = self._busy[job]
        child.send(InterruptRun(child.run_number, reason))
        if child.isolation.gets_sigterm and child.process is not None:
            child.process.send_signal(signal.SIGTERM)

    def format_stack(self, job: ClaimedJob) -> str:
        """Asks the child process of a job for its stack, and waits for it. Call it from another thread."""
        child, dumps = self._busy.get(job), self._dumps
        if child is None or child.process is None or dumps is None:
            return ""
        child.stacks = SimpleQueue()
        self._send_soon(child, ShowStack())
        try:
            return child.stacks.get(timeout=_STACK_S)
        except Empty:
            return dumps.read_stack(child.process.send_signal)

    def kill(self, job: ClaimedJob) -> None:
        """Kills the child process of a job and the programs it started."""
        self._waiting.pop(job, None)
        child = self._busy.get(job)
        if child is not None:
            self._discard(child, "its attempt did not stop")

    def close(self) -> None:
        """Ends all child processes and waits until they have ended."""
        self._waiting.clear()
        if self._renewal_timer is not None:
            self._renewal_timer.cancel()
        for child in (*self._busy.values(), *self._starting):
            self._discard(child, "the worker ends")
        for child in list(self._idle):
            self._shut_down(child, "the worker ends")
        processes = [child.process for child in self._dying if child.process is not None]
        deadline = time.monotonic() + self._exit_s
        for process in processes:
            process.wait(max(0.0, deadline - time.monotonic()))
            process.kill("the worker ends")
        deadline = time.monotonic() + _END_S
        for process in processes:
            process.wait(max(0.0, deadline - time.monotonic()))
        if self._dumps is not None:
            self._dumps.close()
            self._dumps = None

    # Starting and ending child processes

    def _start_some(self) -> None:
        """Starts a child process for each waiting attempt, a few at a time."""
        while len(self._starting) < min(len(self._waiting), START_AT_ONCE):
            try:
                self._start_one()
            except OSError as error:
                message = f"the system refuses another process: {error}"
                if not self._starting and not self._busy:
                    self._loop.call_soon(self._fail_one, message)
                elif not self._has_logged_refusal:  # a running child process takes the job later
                    self._has_logged_refusal = True
                    log.error(log_events.CHILD_NOT_STARTED, reason=message)
                return
            self._has_logged_refusal = False

    def _start_one(self) -> None:
        self._dumps = self._dumps or StackDumps()
        child = _Child()
        child.process = TaskProcess(
            self._begin,
            output_fd=self._output_fd,
            dump_fd=self._dumps.writer.fileno(),
            loop=self._loop,
            on_message=lambda message: self._handle_message(child, message),
            on_exit=lambda: self._handle_exit(child),
        )
        child.set_timer(self._loop.call_later(START_S, self._give_up, child, f"it was not ready within {START_S:g} s"))
        self._starting.add(child)

    def _give_up(self, child: _Child, why: str) -> None:
        """Kills a child process that cannot start. `_handle_exit` then reports it."""
        child.start_error = why
        child.kill(why)

    def _fail_one(self, message: str) -> None:
        """Fails one waiting attempt, because its child process did not start."""
        log.error(log_events.CHILD_NOT_STARTED, reason=message)
        self._end_first_start(message)
        job = next(iter(self._waiting), None)
        if job is not None:
            del self._waiting[job]
            self._ended(job, NotStarted(Failure(NOT_STARTED, message)))
        self._start_some()

    def _handle_exit(self, child: _Child) -> None:
        """The process has ended, and all its messages were read."""
        child.set_timer(None)
        if child in self._dying:
            self._dying.discard(child)
            return
        job = self._detach(child)
        failure = what_killed(child.process, child.isolation)
        if not child.ready:
            self._fail_one(child.start_error or f"it ended before it was ready: {failure.message}")
        elif job is not None:
            self._ended(job, Crashed(failure))
            self._start_some()

    def _discard(self, child: _Child, why: str) -> None:
        """Kills a child process without reporting the end of its attempt."""
        self._detach(child)
        child.set_timer(None)
        self._dying.add(child)
        child.kill(why)
        self._start_some()

    def _shut_down(self, child: _Child, why: str) -> None:
        """Ends a child process that runs no handler. It gets time to leave the lifespan and to exit normally."""
        self._detach(child)
        child.set_timer(self._loop.call_later(self._exit_s, child.kill, why))
        self._dying.add(child)
        child.send(Exit())
        self._start_some()

    def _detach(self, child: _Child) -> ClaimedJob | None:
        """Removes a child process from all lists. Returns the job it ran."""
        job, child.job = child.job, None
        if job is not None:
            del self._busy[job]
        self._starting.discard(child)
        if child in self._idle:
            self._idle.remove(child)
        return job

    # Running jobs in them

    def _occupy(self, child: _Child) -> None:
        """Runs the attempt that has waited longest, or leaves the child process idle."""
        job = next(iter(self._waiting), None)
        if job is None:
            self._idle.append(child)
            return
        child.set_timer(None)
        child.job, child.isolation = job, self._waiting.pop(job)
        self._busy[job] = child
        child.lease_until = _lease_until(job)
        claim = msgspec.structs.replace(job.claim, token="")  # a child process cannot settle its job
        trace = job.trace.carried if job.trace else ("", "")
        if not job.trace and self._begin.is_tracing:  # only the child may have a tracer provider
            trace = claim.traceparent or "", claim.tracestate or ""
        catalog = None if child.catalog_revision == self._tasks.catalog.revision else self._tasks.catalog
        if catalog is not None:
            child.catalog_revision = catalog.revision
        child.run_number += 1
        max_attempts = job.policy.max_attempts if job.policy else 0
        child.send(Run(child.run_number, claim, child.isolation, child.lease_until, trace, max_attempts, catalog))
        self._started(job)
        if self._renewal_timer is None:
            self._send_renewals()

    def _handle_message(self, child: _Child, message: FromChild) -> None:
        job = child.job
        match message:
            case _ if child in self._dying:
                pass
            case Ready() if not child.start_error:
                child.ready = True
                self._end_first_start("")
                self._starting.discard(child)
                self._occupy(child)
                self._start_idle_timer(child)
                self._start_some()
            case TaskUnavailable():
                self._give_up(child, message.message)
            case Stack():
                child.stacks.put(message.text)
            case _ if job is None:
                pass
            case ProgressFrame():
                for line in message.lines:
                    job.add_log_line(line)
                if message.progress is not None:
                    job.report_progress(*message.progress)
                for field, value in message.values.items():
                    job.report_value(field, value)
            case StreamFrame(step, value):
                job.emit(step, value)
            case MistakeFrame(mistake):
                job.open_checks().warn(mistake)
            case StepCall(number, request):
                self._send_step(job, request, lambda reply: child.send(StepAnswer(number, reply)))
            case Returned() | Continued() | Suspended() | Raised():
                if message.must_replace:
                    self._shut_down(child, "it cannot run another job")
                else:
                    self._detach(child)
                    self._occupy(child)
                self._ended(job, message)
                self._start_idle_timer(child)  # only now, because `_ended` mostly starts the next job

    def _start_idle_timer(self, child: _Child) -> None:
        if child in self._idle:
            child.set_timer(self._loop.call_later(IDLE_S, self._end_idle, child))

    def _end_idle(self, child: _Child) -> None:
        if len(self) > 1 or not self._keeps_one:
            self._shut_down(child, "it was idle")

    def _send_renewals(self) -> None:
        """Sends renewed leases to the child processes that run the jobs."""
        self._renewal_timer = None
        if not self._busy:
            return
        for job, child in self._busy.items():
            until = _lease_until(job)
            if until > child.lease_until:
                child.lease_until = until
                child.send(Renewed(child.run_number, until))
        shortest = min(job.lease_s for job in self._busy)
        self._renewal_timer = self._loop.call_later(min(shortest / 5, _LONGEST_RENEWAL_PAUSE_S), self._send_renewals)


def _lease_until(job: ClaimedJob) -> float:
    return time.monotonic() + job.confirmed_at + job.lease_s - job.clock()
