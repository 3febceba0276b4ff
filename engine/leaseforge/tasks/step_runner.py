"""The rules of steps within one attempt, written once for threads and asyncio.

Each call of `Steps` is a plan: a generator that yields what must be done, and gets the reply.

    StepRequest     send it to Redis                      StepReply
    partial         call the step's function              (result, error)
    asyncio.Event   wait for it (only parallel steps)
    None            let parallel steps start
"""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Generator, Iterable
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import datetime
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import msgspec

from leaseforge.model.claim import Claim
from leaseforge.model.errors import BadInput, StoreError
from leaseforge.model.jobs import NewJob, ResultCode, Seconds
from leaseforge.model.steps import (
    MAX_CHILDREN,
    MAX_STEPS,
    MAX_TOTAL_BYTES,
    Approval,
    Step,
    StepError,
    StepFailed,
    StepKind,
    StepState,
    StepTimeout,
    StoredSteps,
    Wait,
)
from leaseforge.observability import tracing
from leaseforge.tasks import step_values as values
from leaseforge.tasks.step_values import BadStep, Suspension

if TYPE_CHECKING:
    from leaseforge.tasks.context import RunState

T = TypeVar("T")


class StepRequest(msgspec.Struct, frozen=True):
    """Saves the result or the error of a step. Without either, it loads all steps."""

    name: str = ""
    result: bytes | None = None
    error: StepError | None = None
    duration_ms: int = 0


class StepReply(msgspec.Struct, frozen=True):
    """`code` is ok, refused (no room left) or fenced (the attempt must stop). `fault`: the call itself failed."""

    code: ResultCode = ResultCode.OK
    steps: StoredSteps | None = None
    fault: str = ""


Deliver = Callable[[StepReply], None]
StepPlan = Generator[StepRequest | partial[Any] | asyncio.Event | None, Any, T]


class StepExit(BaseException):
    """Leaves the task, because the attempt ends at a step. The runner has recorded why, so catching it is useless."""


_current_step: ContextVar[tuple["StepRunner", str] | None] = ContextVar("current_step", default=None)


class StepRunner:
    """The steps of one attempt. The worker reads `end` before the handler's result.

    `send` may deliver its reply in any thread. `final_error` gets an error and the job's earlier failures, and returns
    what to store if no retry is left. `thread_id` is the thread of the handler.
    """

    def __init__(
        self,
        claim: Claim,
        run: "RunState",
        *,
        send: Callable[[StepRequest, Deliver], None],
        final_error: Callable[[Exception, int], StepError | None],
        thread_id: int,
        is_async: bool,
    ) -> None:
        self.send = send
        self.end: Suspension | Exception | None = None
        """The reason why the attempt ends: a wait, the error of a step, or BadStep."""
        self.is_stopped = False
        """True if a step was left out because the worker stops the attempt."""
        self.is_postponed = False
        """True if a step was left out because a parallel one failed. The job goes on at once, unless that kills it."""
        self.is_exit_caught = False
        self._claim = claim
        self._run = run
        self._final_error = final_error
        self._thread = (os.getpid(), thread_id)
        self._is_async = is_async
        self._failures = claim.failures
        self._stored: StoredSteps | None = None
        self._reached: dict[str, StepKind] = {}
        self._refused: set[str] = set()
        self._new_steps = 0
        self._running = 0
        self._is_waiting = False
        self._has_task_ended = False
        self._loaded: asyncio.Event | None = None
        self._idle: asyncio.Event | None = None
        self._deciding: asyncio.Event | None = None
        self._failed_branch: object = None

    # The plans

    def run(self, name: str, function: object, args: tuple[Any, ...], kwargs: dict[str, Any]) -> StepPlan[Any]:
        """See Steps.run."""
        return self._step(
            name, StepKind.RUN, lambda name: self._run_function(name, values.bind(function, args, kwargs))
        )

    def sleep(self, name: str, duration: Seconds | None, until: datetime | None) -> StepPlan[None]:
        """See Steps.sleep."""

        def plan(name: str) -> StepPlan[None]:
            yield from self._wait(name, lambda: values.sleep(name, duration, until))

        return self._step(name, StepKind.SLEEP, plan)

    def wait_for(self, name: str, annotation: Any, timeout: Seconds) -> StepPlan[Any]:
        """See Steps.wait_for."""

        def plan(name: str) -> StepPlan[Any]:
            decode = values.signal_decoder(annotation)
            step = yield from self._wait(name, lambda: values.signal(name, timeout))
            return values.decode_stored(decode, step.value)

        return self._step(name, StepKind.SIGNAL, plan)

    def approval(self, name: str, question: str, timeout: Seconds) -> StepPlan[Approval]:
        """See Steps.approval."""

        def plan(name: str) -> StepPlan[Approval]:
            step = yield from self._wait(name, lambda: values.approval(name, question, timeout))
            if step.approval is None:
                raise BadStep("has no stored decision: retry the job from this step")
            return step.approval

        return self._step(name, StepKind.APPROVAL, plan)

    def map(
        self,
        name: str,
        jobs: Iterable[NewJob],
        timeout: Seconds,
        *,
        return_exceptions: bool = False,
        is_call: bool = False,
    ) -> StepPlan[list[Any]]:
        """See Steps.map and Steps.call."""
        # Before the step starts, because a generator of jobs may use other steps.
        listed = None if isinstance(jobs, NewJob) else list(islice(jobs, MAX_CHILDREN + 1))

        def plan(name: str) -> StepPlan[list[Any]]:
            if listed is None:
                raise BadStep("needs a list of jobs: for one job, use `call`")
            stored = yield from self._load()
            if not listed and (StepKind.CHILDREN, name) not in stored.steps:
                return []
            earlier = stored.earlier_children.get(name, ())
            step = yield from self._wait(
                name, lambda: values.children(name, listed, timeout, self._claim, earlier, is_call=is_call)
            )
            return values.child_results(step, listed, return_exceptions=return_exceptions)

        return self._step(name, StepKind.CHILDREN, plan)

    def _step(self, name: str, kind: StepKind, plan: Callable[[str], StepPlan[T]]) -> StepPlan[T]:
        """Checks what all kinds of step have in common. Parallel steps finish before an error is raised."""
        try:
            try:
                self.check_end()
                if self._run.cancelled or self._has_task_ended:
                    raise self._stop()
                name = values.check_name(name)
                if name in self._reached:
                    raise BadStep("is used twice: in a loop, put the item or the counter into the name")
                if self._is_waiting or (kind is not StepKind.RUN and (self._running or self._deciding)):
                    raise BadStep("overlaps another step: only `run` may be parallel, so await each wait by itself")
                self._reached[name] = kind
                self._is_waiting = kind is not StepKind.RUN
                try:
                    return (yield from plan(name))
                finally:
                    self._is_waiting = False
            except (BadStep, BadInput) as error:
                raise self._exit(values.bad_step(name, error)) from None
        except (StepExit, StepFailed):
            yield from self._wait_for_others()
            raise

    def _run_function(self, name: str, call: partial[Any]) -> StepPlan[Any]:
        decode = values.result_decoder(call)
        yield from self._yield_to_failure()
        with self._count_as_running():
            step = (yield from self._load()).steps.get((StepKind.RUN, name))
            if step is not None and step.error is not None:
                raise values.step_failed(name, step.error)
            if step is not None:
                return values.decode_stored(decode, step.value)
            self._count_new_step()
            if self._run.cancelled:  # while the steps were loaded
                raise self._stop()
            started = time.monotonic()
            result, error = yield from self._call(name, call)
            duration_ms = round((time.monotonic() - started) * 1000)
            if isinstance(error, StepExit) or name in self._refused:
                raise self._stop()
            if error is None:
                encoded = values.encode_result(result)
                yield from self._save(StepRequest(name, result=encoded, duration_ms=duration_ms))
                return values.decode_stored(decode, encoded)
        raise (yield from self._fail(name, error, duration_ms)) from error

    def _call(self, name: str, call: partial[Any]) -> StepPlan[tuple[Any, Exception | StepExit | None]]:
        with tracing.trace_step(self._claim.id, name) as record_error:
            _current_step.set((self, name))
            try:
                result, error = yield call
            finally:
                _current_step.set(None)
            if error is not None:
                record_error(error)
        return result, error

    def _fail(self, name: str, error: Exception, duration_ms: int) -> StepPlan[StepFailed]:
        """Ends the attempt if the job has a retry left. Otherwise stores the error, as the newest step."""
        yield from self._yield_to_failure()
        decided = self._deciding = asyncio.Event()
        try:
            yield from self._wait_for_others()
            final = None if self.end is not None or self._run.cancelled else self._final_error(error, self._failures)
            if final is None:
                raise self._exit(error) from error
            yield from self._save(StepRequest(name, error=final, duration_ms=duration_ms))
            self._failed_branch = _current_branch()
            return values.step_failed(name, final)
        finally:
            self._deciding = None
            decided.set()

    def _wait(self, name: str, open_wait: Callable[[], Suspension]) -> StepPlan[Step]:
        """Returns the step if the wait is over. Otherwise suspends the job."""
        yield None  # a step that starts at the same time is bad use, in whichever order
        kind = self._reached[name]
        step = (yield from self._load()).steps.get((kind, name))
        if step is None:
            self._count_new_step()
            raise self._exit(open_wait())
        if step.state is StepState.WAITING:
            raise self._exit(Suspension(Wait(kind, name)))
        if step.state is StepState.TIMED_OUT:
            raise StepTimeout(name)
        return step

    def _count_new_step(self) -> None:
        self._new_steps += 1
        if self._stored is not None and len(self._stored.steps) + self._new_steps > MAX_STEPS:
            raise BadStep(f"passes the limit of {MAX_STEPS:,} steps: return, and continue in a job from ctx.enqueue")

    # Calls to Redis

    def _load(self) -> StepPlan[StoredSteps]:
        while self._stored is None:
            if self._loaded is not None:
                yield self._loaded
                self.check_end()
                continue
            loaded = self._loaded = asyncio.Event()
            try:
                self._stored = (yield from self._request(StepRequest())).steps
            finally:
                self._loaded = None
                loaded.set()
        return self._stored

    def _save(self, request: StepRequest) -> StepPlan[None]:
        if (yield from self._request(request)).code is ResultCode.REFUSED:
            raise BadStep(f"passes the limit of {MAX_TOTAL_BYTES >> 20} MiB for all results: return ids, not documents")
        self._failures = 0

    def _request(self, request: StepRequest) -> StepPlan[StepReply]:
        reply: StepReply = yield request
        if reply.fault:
            raise self._exit(StoreError(reply.fault))
        if reply.code is ResultCode.FENCED:
            raise self._stop()
        return reply

    # Parallel steps

    @contextmanager
    def _count_as_running(self) -> Generator[None]:
        self._running += 1
        try:
            yield
        finally:
            self._running -= 1
            if not self._running and self._idle is not None:
                self._idle.set()
                self._idle = None

    def _wait_for_others(self) -> Generator[asyncio.Event | None]:
        yield None
        while self._running:
            self._idle = self._idle or asyncio.Event()
            yield self._idle

    def _yield_to_failure(self) -> StepPlan[None]:
        """After a failure, steps in other branches wait for the next attempt.

        So the failure stays the newest step if it kills the job, and an operator's retry removes it.
        """
        while self._deciding is not None:
            yield self._deciding
            self.check_end()
        if self._failed_branch is not None and self._failed_branch is not _current_branch():
            self.is_postponed = True
            raise StepExit

    async def finish(self) -> None:
        """Lets steps finish that still run after their `async def` task has ended. No other step may start."""
        self._has_task_ended = True
        while self._running and not self._run.cancelled:
            self._idle = self._idle or asyncio.Event()
            await self._idle.wait()

    # Bad use, and the end of the attempt

    def move_to_event_loop(self) -> None:
        """Makes this thread the task's own, for a `def` handler that runs an `async def` task in another thread."""
        self._thread, self._is_async = (os.getpid(), threading.get_ident()), True

    def check_caller(self, *, is_blocking: bool) -> None:
        """Ends the attempt if steps cannot be used from here."""
        if is_blocking and self._is_async:
            raise self._exit(BadStep("an `async def` task cannot use Steps: use AsyncSteps"))
        self._refuse_inside_step("calls another step: call both from the task, one after the other")
        if (os.getpid(), threading.get_ident()) != self._thread:
            raise self._exit(BadStep("steps work only in the task's own thread: for parallel steps, use AsyncSteps"))

    def refuse_unawaited(self, name: str) -> NoReturn:
        """Ends the attempt, because the task tests an approval that it has not awaited."""
        raise self._exit(values.bad_step(name, BadStep("is not awaited: write `await steps.approval(...)`")))

    def check_follow_up(self) -> None:
        """Ends the attempt if a step's function enqueues a follow-up job. A skipped step would lose that job."""
        self._refuse_inside_step("enqueues a follow-up job: do that outside the step, or use `call` or `map`")

    def _refuse_inside_step(self, problem: str) -> None:
        runner, name = _current_step.get() or (None, "")
        if runner is self:
            self._refused.add(name)
            raise self._exit(values.bad_step(name, BadStep(problem)))

    def check_end(self) -> None:
        """Raises StepExit again if the task has caught it."""
        if self.end is not None or self.is_stopped or self.is_postponed:
            self.is_exit_caught = True
            raise StepExit

    def error_for_hooks(self, error: BaseException) -> BaseException:
        """Returns what the `error` hook of middleware gets when the task raised `error`."""
        if self.error is not None:
            return self.error
        return asyncio.CancelledError() if self.end is not None or isinstance(error, StepExit) else error

    @property
    def is_parallel(self) -> bool:
        """True while several steps are under way."""
        return self._running > 1 or self._deciding is not None

    @property
    def error(self) -> Exception | None:
        """The error that ends the attempt at a step, if any."""
        return self.end if isinstance(self.end, Exception) else None

    @property
    def unused_steps(self) -> tuple[int, ...] | None:
        """The numbers of stored steps that this attempt has not reached. None if it loaded no steps."""
        if self._stored is None or not self._stored.steps:
            return None
        return tuple(step.number for step in self._stored.steps.values() if self._reached.get(step.name) != step.kind)

    def _exit(self, end: Suspension | Exception) -> StepExit:
        if self.end is None and not self._has_task_ended:
            self.end = end
        return StepExit(f"the job waits at step {end.wait.name!r}" if isinstance(end, Suspension) else "")

    def _stop(self) -> StepExit:
        self.is_stopped |= not self._has_task_ended
        return StepExit()


def _current_branch() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:  # a `def` task has only one branch
        return None
