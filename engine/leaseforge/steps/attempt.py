"""The state that all steps of one attempt share: the stored steps, and the reason why the attempt ends.

The logic is written as plans: generators that yield what must be done, and get the reply.

    StepRequest     send it to Redis                      StepReply
    partial         call the step's function              (result, error)
    asyncio.Event   wait for it (only parallel steps)
    float           pause (only a cancelled step)
    None            let other branches run
"""

import asyncio
import inspect
import sys
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from itertools import repeat
from typing import Any, NamedTuple, NoReturn

from leaseforge.guards.lost_retries import AttemptChecks, checks_of
from leaseforge.guards.moved_items import MovedItems
from leaseforge.model.claim import Claim
from leaseforge.model.errors import StoreError
from leaseforge.model.mistakes import Mistake
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import (
    MAX_STEPS,
    Step,
    StepKind,
    StoredSteps,
)
from leaseforge.steps import waits
from leaseforge.steps.parallel import ParallelSteps, is_branch_cancelled
from leaseforge.steps.replay_log import ReplayLog
from leaseforge.steps.requests import Deliver, LoadSteps, SaveStep, StepReply, StepRequest
from leaseforge.steps.results import UnstoredResult, unstored_result
from leaseforge.steps.waits import BadStep, Suspension
from leaseforge.tasks.context import RunState
from leaseforge.tasks.errors import StepExit
from leaseforge.values.changed_types import ChangedValue

type StepPlan[T] = Generator[StepRequest | partial[Any] | asyncio.Event | float | None, Any, T]

_UNWIND_TURNS = 20
"""Turns of the event loop in which an error passes through nested `gather` calls and ends the task."""
_OTHER_KIND = {StepKind.RUN: StepKind.CHILDREN, StepKind.CHILDREN: StepKind.RUN}


class StepsLoaded(asyncio.Event):
    """Set when another branch has the reply to LoadSteps."""


class StepCoroutine(NamedTuple):
    """One call of a method of `AsyncSteps`."""

    method: str
    step: str
    coroutine: Coroutine[Any, Any, Any]


class StepAttempt:
    """Loads and saves the steps of one attempt, and records its end. `send` may deliver its reply in any thread."""

    def __init__(self, claim: Claim, run: RunState, send: Callable[[StepRequest, Deliver], None]) -> None:
        self.send = send
        self.end: Suspension | Exception | None = None
        """The reason why the attempt ends: a wait, the error of a step, or BadStep."""
        self.is_stopped = False
        """True if a step was left out because the worker stops the attempt."""
        self.is_postponed = False
        """True if a step was left out because a parallel one failed. The job goes on at once, unless that kills it."""
        self.is_exit_caught = False
        self.has_task_ended = False
        self.claim = claim
        self.failures = claim.failures
        self.stored: StoredSteps | None = None
        self.newest = ""
        """The name of the step that was stored last."""
        self.cancelled_steps: list[str] = []
        """The steps that the task has cancelled, and that have no stored outcome."""
        self.discarded_parts: set[str] = set()
        """The steps whose values no longer count. The thread of a cancelled one may still emit."""
        self.calls: list[StepCoroutine] = []
        self._unawaited: list[StepCoroutine] = []
        """The calls that had not started when the task ended."""
        self.log = ReplayLog(run.add_log_line, is_replaying=claim.has_steps)
        self.parallel = ParallelSteps()
        self.moved_items = MovedItems()
        self._run = run
        self._new_steps = 0
        self._loaded: StepsLoaded | None = None

    @property
    def checks(self) -> AttemptChecks:
        """The checks for the mistakes of this attempt."""
        return checks_of(self._run)

    def warn(self, mistake: Mistake) -> None:
        """Writes a warning to the job's log and to the worker's."""
        self.checks.warn(mistake)

    def check_item(self, name: str, stored: str | None, current: str) -> None:
        """Raises BadStep if the item of this step has moved. See `MovedItems`."""
        if problem := self.moved_items.find_problem(name, stored, current):
            raise BadStep(problem)

    def add_log_line(self, line: str) -> None:
        """Adds a line of the task to the job's log, unless an earlier attempt has written it."""
        self.log.add(line)

    def start_part(self, name: str) -> None:
        """Tells readers that a step runs, so that they discard what it has emitted in an earlier attempt."""
        if self.claim.has_stream:
            self._run.emit(name, None)

    # Stored and new steps

    @property
    def has_earlier_steps(self) -> bool:
        """True if steps of earlier attempts are loaded."""
        return self.stored is not None and bool(self.stored.steps)

    def find_stored(self, name: str, kind: StepKind) -> StepPlan[Step | None]:
        """Returns the step that the task has reached, or None if it is new."""
        step = (yield from self.load()).steps.get((kind, name))
        if step is None:
            self.log.end_replay()
        else:
            self.log.pass_stored_step(is_newest=name == self.newest)
        return step

    def begin_step(self, name: str, kind: StepKind) -> StepPlan[None]:
        """Checks a step that is not stored yet."""
        stored = (yield from self.load()).steps
        other = stored.get((_OTHER_KIND.get(kind, kind), name))
        if other is not None and other.number > 0:  # `run_task` supplies every outcome as `run`, numbered below 0
            method = "`run`" if other.kind is StepKind.RUN else "`call` or `map`"
            raise BadStep(f"has already run with {method}: keep that code for this job, or use a new name")
        self._new_steps += 1
        if len(stored) + self._new_steps > MAX_STEPS:
            raise BadStep(f"passes the limit of {MAX_STEPS:,} steps: return, and continue in a job from ctx.enqueue")
        if self.parallel.running > 1 or is_branch_cancelled() or (stored and kind is StepKind.RUN):
            yield None  # a cancellation may be on its way, or a parallel step may find that this item has moved
        if self.moved_items.has_moved:
            raise StepExit
        if self.cancelled_steps:
            yield from self._save_cancelled_steps()

    def _save_cancelled_steps(self) -> StepPlan[None]:
        """The task goes on without the steps that it has cancelled, so they must not run in a later attempt."""
        yield from repeat(None, _UNWIND_TURNS)
        if self.has_task_ended:  # with the timeout of another branch, so the next attempt runs that step again
            raise self.stop()
        while self.cancelled_steps:
            # It stays listed until it is stored, so that a parallel step does not start before.
            name = self.cancelled_steps[0]
            yield from self.save(SaveStep(name, error=waits.CANCELLED))
            self.cancelled_steps = [other for other in self.cancelled_steps if other != name]

    # Calls to Redis

    def load(self) -> StepPlan[StoredSteps]:
        """Returns the steps of earlier attempts. Parallel steps share one request."""
        while self.stored is None:
            if self._loaded is not None:
                yield self._loaded
                self.check_end()
                continue
            loaded = self._loaded = StepsLoaded()
            try:
                self.stored = (yield from self.request(LoadSteps())).steps or StoredSteps()
                _, self.newest = next(reversed(self.stored.steps), (None, ""))
            finally:
                self._loaded = None
                loaded.set()
        return self.stored

    def save(self, request: SaveStep) -> StepPlan[ResultCode]:
        """Returns ok, refused if the job has no room for the result, or full if Redis has none."""
        if request.error is not None:  # the task may go on without this step, so readers discard its values
            self.discarded_parts.add(request.name)
            self._run.emit(request.name, None)
        code = (yield from self.request(request)).code
        if code is ResultCode.OK:
            self.failures, self.newest = 0, request.name
        return code

    def request(self, request: StepRequest) -> StepPlan[StepReply]:
        """Sends a request. Ends the attempt if the call fails, or if another worker has the job."""
        reply: StepReply = yield request
        if reply.fault and reply.code is not ResultCode.CONFLICT:
            raise self.exit(StoreError(reply.fault))
        if reply.code is ResultCode.FENCED:
            raise self.stop()
        return reply

    # The end of the attempt

    def exit(self, end: Suspension | Exception) -> StepExit:
        """Records why the attempt ends, and returns the exception to raise. The first reason stands."""
        if self.end is None and not self.has_task_ended:
            self.end = end
        return StepExit(f"the job waits at step {end.wait.name!r}" if isinstance(end, Suspension) else "")

    def refuse_on_use(self, name: str, problem: str, changed: ChangedValue | None = None) -> UnstoredResult:
        """Returns a placeholder for the value of a step. Its first use makes the job dead. See `unstored_result`."""

        def refuse() -> NoReturn:
            raise self.exit(waits.bad_step(name, BadStep(problem)))

        return unstored_result(name, problem, refuse, changed)

    def postpone(self) -> StepExit:
        """Like `exit`, for a step that waits for the next attempt."""
        self.is_postponed = True
        return StepExit()

    def stop(self) -> StepExit:
        """Like `exit`, for a step that may not run or be stored."""
        self.is_stopped |= not self.has_task_ended
        return StepExit()

    async def finish(self) -> None:
        """Lets steps finish that still run after their `async def` task has ended. No other step may start."""
        self.has_task_ended = True
        self._close_unawaited()
        for idle in self.parallel.wait_until_idle():
            if self.is_cancelled:
                return
            await idle.wait()

    def check_awaited(self) -> None:
        """Call it when the task reports its work as done. A step without `await` then becomes the attempt's end."""
        self._close_unawaited()
        if self._unawaited and self.end is None and not (self.is_stopped or self.is_postponed):
            self.end = waits.not_awaited(self._unawaited[0].step, self._unawaited[0].method)

    def _close_unawaited(self) -> None:
        """A call whose asyncio task was cancelled is given up on purpose."""
        unstarted = [call for call in self.calls if inspect.getcoroutinestate(call.coroutine) == inspect.CORO_CREATED]
        self.calls.clear()
        tasks = _tasks_by_coroutine() if unstarted else {}
        for call in unstarted:
            task = tasks.get(call.coroutine)
            if task is None or not task.cancelling():
                self._unawaited.append(call)
            if task is None:
                call.coroutine.close()
            else:
                task.cancel()

    def check_end(self) -> None:
        """Raises StepExit again if the task has caught it."""
        if self.end is not None or self.is_stopped or self.is_postponed:
            self.is_exit_caught |= not isinstance(sys.exception(), StepExit)  # `finally` does not catch it
            raise StepExit

    def error_for_hooks(self, error: BaseException) -> BaseException:
        """Returns what the `error` hook of middleware gets when the task raised `error`."""
        if self.error is not None:
            return self.error
        return asyncio.CancelledError() if self.end is not None or isinstance(error, StepExit) else error

    @property
    def is_cancelled(self) -> bool:
        """True if the worker stops the attempt."""
        return self._run.cancelled

    @property
    def is_parallel(self) -> bool:
        """True while several steps are under way."""
        return self.parallel.running > 1 or self.parallel.is_deciding

    @property
    def error(self) -> Exception | None:
        """The error that ends the attempt at a step, if any."""
        return self.end if isinstance(self.end, Exception) else None


def _tasks_by_coroutine() -> dict[object, asyncio.Task[Any]]:
    try:
        return {task.get_coro(): task for task in asyncio.all_tasks()}
    except RuntimeError:  # this thread has no event loop
        return {}
