"""The rules of steps within one attempt, written once for threads and asyncio. Each call of `Steps` is a plan."""

from __future__ import annotations  # or each call of a step would evaluate those of its inner function

import os
import random
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, NoReturn, cast

import msgspec

from leaseforge.common.redaction import redact_and_cut
from leaseforge.common.times import Seconds
from leaseforge.model.claim import Claim
from leaseforge.model.errors import BadInput, StoreFull
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_FOLLOW_UPS
from leaseforge.model.retry_policy import Retry
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import (
    MAX_QUESTION_BYTES,
    Approval,
    Child,
    Step,
    StepError,
    StepFailed,
    StepKind,
    StepState,
    StepTimeout,
    StoredSteps,
    Wait,
    check_step_name,
)
from leaseforge.steps import children as step_children
from leaseforge.steps import results, waits
from leaseforge.steps.attempt import StepAttempt, StepPlan
from leaseforge.steps.child_matching import digest_jobs, list_jobs
from leaseforge.steps.functions import StepFunctions
from leaseforge.steps.parallel import is_branch_cancelled
from leaseforge.steps.requests import (
    CheckRoom,
    Deliver,
    RetryChildren,
    ReviewSignal,
    StageChildren,
    StepReply,
    StepRequest,
)
from leaseforge.steps.waits import BadStep, Suspension
from leaseforge.tasks.context import Context, RunState
from leaseforge.tasks.current import current_run, pool_thread, run_state, running_step
from leaseforge.tasks.errors import StepExit
from leaseforge.values.changed_types import ValueDecoder

_WAIT_FOR_ROOM_S = (15, 45)

type _OpenWait = Callable[[Sequence[Child]], Suspension]
"""Builds a new wait from its children before a retry."""


class StepRunner(StepAttempt):
    """The steps of one attempt. The worker reads `end` before the handler's result.

    `thread_id` is the thread of the handler. For `final_error` see StepFunctions.
    """

    def __init__(
        self,
        claim: Claim,
        run: RunState,
        *,
        send: Callable[[StepRequest, Deliver], None],
        final_error: Callable[[Exception, int], StepError | None],
        thread_id: int,
        is_async: bool,
    ) -> None:
        super().__init__(claim, run, send)
        self.functions = StepFunctions(self, final_error)
        self._thread = (os.getpid(), thread_id)
        self._is_async = is_async
        self._reached: dict[str, StepKind] = {}
        self._is_waiting = False

    # The plans

    def run(self, name: str, function: object, args: tuple[Any, ...], kwargs: dict[str, Any]) -> StepPlan[Any]:
        """See Steps.run."""
        return self._step(name, StepKind.RUN, lambda name: self.functions.run(name, waits.bind(function, args, kwargs)))

    def sleep(self, name: str, duration: Seconds | None, until: datetime | None) -> StepPlan[None]:
        """See Steps.sleep."""

        def plan(name: str) -> StepPlan[None]:
            yield from self._wait(name, lambda _: waits.sleep(name, duration, until))

        return self._step(name, StepKind.SLEEP, plan)

    def wait_for(self, name: str, annotation: Any, timeout: Seconds, signal: str | None) -> StepPlan[Any]:
        """See Steps.wait_for."""

        def plan(name: str) -> StepPlan[Any]:
            decoder = results.signal_decoder(annotation)
            if signal is not None:
                stored = (yield from self.load()).steps.get((StepKind.SIGNAL, name))
                self.check_item(name, stored.signal if stored else None, check_step_name(signal, "signal"))
            step = yield from self._wait(name, lambda _: waits.signal(name, annotation, timeout, signal))
            return (yield from self._read_signal(step, decoder))

        return self._step(name, StepKind.SIGNAL, plan)

    def approval(self, name: str, question: str, timeout: Seconds) -> StepPlan[Approval]:
        """See Steps.approval."""

        def plan(name: str) -> StepPlan[Approval]:
            suspension = waits.approval(name, question, timeout)
            stored = (yield from self.load()).steps.get((StepKind.APPROVAL, name))
            asked = redact_and_cut(suspension.wait.question, MAX_QUESTION_BYTES)  # as Redis has it
            self.check_item(name, stored.question if stored else None, asked)
            step = yield from self._wait(name, lambda _: suspension)
            if step.approval is None:
                raise BadStep("has no stored decision: retry the job with `from_step`")
            return step.approval

        return self._step(name, StepKind.APPROVAL, plan)

    def map(
        self, name: str, jobs: object, timeout: Seconds, *, return_exceptions: bool = False, is_call: bool = False
    ) -> StepPlan[Any]:
        """See Steps.map and Steps.call."""
        # Before the step starts, because a generator of jobs may use other steps.
        given = None if isinstance(jobs, NewJob) else list_jobs(jobs, is_call=is_call)

        def plan(name: str) -> StepPlan[Any]:
            if given is None:
                raise BadStep("needs a list of jobs: for one job, use `call`")
            stored = yield from self.load()
            if not given.jobs and given.keys is None and (StepKind.CHILDREN, name) not in stored.steps:
                return []
            earlier = stored.earlier_children.get(name, ())
            given.check()
            if is_call:
                self._check_call(name, given.jobs, stored)
            if (StepKind.CHILDREN, name) not in stored.steps:
                step_children.check_count(given, stored)
                if (count := len(given.jobs)) > MAX_FOLLOW_UPS:
                    yield from self._request_room(CheckRoom(count), name, count)
            open_wait = partial(step_children.open_wait, name, given, timeout, self.claim)
            step = yield from self._wait(name, open_wait, earlier)
            refuse_on_use = partial(self.refuse_on_use, name)
            return step_children.read_results(step, given, refuse_on_use, return_exceptions=return_exceptions)

        return self._step(name, StepKind.CHILDREN, plan)

    def _check_call(self, name: str, jobs: Sequence[NewJob], stored: StoredSteps) -> None:
        step = stored.steps.get((StepKind.CHILDREN, name))
        children = step.children if step else stored.earlier_children.get(name, ())
        self.check_item(name, children[0].digest if children else None, digest_jobs(jobs, children)[0])

    def _step[T](self, name: str, kind: StepKind, plan: Callable[[str], StepPlan[T]]) -> StepPlan[T]:
        """Checks what all kinds of step have in common. Parallel steps finish before an error is raised."""
        try:
            try:
                self.check_end()
                if self.is_cancelled or self.has_task_ended:
                    raise self.stop()
                name = waits.check_name(name)
                if name in self._reached:
                    raise BadStep(
                        "is used twice: in a loop, put the item into the name. Use a counter only for pages and turns"
                    )
                if self._is_waiting or (kind is not StepKind.RUN and self.parallel.is_busy):
                    raise BadStep("overlaps another step: only `run` may be parallel, so await each wait by itself")
                self._reached[name] = kind
                self._is_waiting = kind is not StepKind.RUN
                try:
                    return (yield from plan(name))
                finally:
                    self._is_waiting = False
            except (BadStep, BadInput) as error:
                raise self.exit(waits.bad_step(name, error)) from None
        except StepFailed:
            if not is_branch_cancelled():  # the task gets a stored failure now, as it will in later attempts
                yield from self.parallel.wait_for_others()
            raise
        except StepExit:
            yield from self.parallel.wait_for_others()
            raise

    # Waits

    def _wait(self, name: str, open_wait: _OpenWait, earlier: Sequence[Child] = ()) -> StepPlan[Step]:
        """Returns the step if the wait is over. Otherwise suspends the job. `earlier`: its children before a retry."""
        if not is_branch_cancelled():  # a stored outcome comes before a cancellation
            yield None  # a step that starts at the same time is bad use, in whichever order
        kind = self._reached[name]
        step = yield from self.find_stored(name, kind)
        if step is None:
            yield from self.begin_step(name, kind)
            suspension = yield from self._retry_children(open_wait, earlier)
            raise self.exit((yield from self._stage_children(suspension)))
        if step.state is StepState.WAITING:
            raise self.exit(Suspension(Wait(kind, name)))
        if step.state is StepState.TIMED_OUT:
            raise StepTimeout(name)
        return step

    def _retry_children(self, open_wait: _OpenWait, earlier: Sequence[Child]) -> StepPlan[Suspension]:
        """Runs the unfinished children of a retried job again. Only those that no longer exist are created."""
        suspension = open_wait(earlier)
        replaced = step_children.find_replaced(suspension, earlier)
        if not suspension.unfinished and not replaced:
            return suspension
        has_pages = step_children.needs_pages(suspension)
        reply = yield from self.request(RetryChildren(suspension.unfinished, replaced, has_pages))
        if reply.code is ResultCode.CONFLICT:
            raise self.exit(Retry(reply.fault or "a child job is still being cancelled", after=2, counts=False))
        if (current := step_children.reopen(earlier, reply.live_children)) != list(earlier):
            return (yield from self._retry_children(open_wait, current))
        for child_id, count in reply.finished_steps.items():
            self.log.add(
                f"step {suspension.wait.name!r} replaces child {child_id}, because its arguments or queue have "
                f"changed. It had finished {count} {'step' if count == 1 else 'steps'}, which a new child may repeat"
            )
        existing = {child.id for child in suspension.unfinished} - reply.missing_children
        to_create = tuple(job for job in suspension.children if job.id not in existing)
        return msgspec.structs.replace(suspension, children=to_create)

    def _stage_children(self, suspension: Suspension) -> StepPlan[Suspension]:
        """Stores the children beforehand, if they are too many for the call that suspends the job."""
        if not step_children.needs_pages(suspension):
            return suspension
        wait = suspension.wait
        reply = yield from self._request_room(StageChildren(wait, suspension.children), wait.name, len(wait.children))
        return msgspec.structs.replace(suspension, wait=replace(wait, pages=reply.pages))

    def _request_room(self, request: CheckRoom | StageChildren, name: str, children: int) -> StepPlan[StepReply]:
        """Without room, the attempt fails. It does not count while other maps will free their room."""
        reply = yield from self.request(request)
        problem = f"Redis has no room for the {children:,} jobs of step {name!r}, so none has started"
        if reply.code is ResultCode.CONFLICT:
            delay = random.uniform(*_WAIT_FOR_ROOM_S)
            raise self.exit(Retry(f"{problem}: it waits for other maps to end", after=delay, counts=False))
        if reply.code is ResultCode.FULL:
            raise self.exit(StoreFull(f"{problem}: raise its maxmemory, or run fewer maps at once"))
        return reply

    def _read_signal(self, step: Step, decoder: ValueDecoder) -> StepPlan[Any]:
        """Another signal may replace one that the task has rejected, until the task accepts it."""
        read = partial(decoder.read, step.value or b"null", step.changed_types, "value")
        if step.name != self.newest:
            return results.read_stored(read, partial(self.refuse_on_use, step.name))
        value, rejection = None, ""
        try:
            value = read()
        except Exception as error:  # validators of the class can raise anything
            rejection = str(error) or type(error).__name__
        if rejection or step.rejection:
            reply = yield from self.request(ReviewSignal(step.name, step.value or b"", rejection))
            if reply.code is ResultCode.CONFLICT:
                raise self.exit(Retry("a corrected signal has arrived", after=0, counts=False))
        if rejection:
            raise BadStep(
                f"has a signal that does not fit its type ({rejection}): send a corrected signal or fix the type, "
                "and retry the job. A retry with `from_step` waits for a new signal"
            )
        return value

    # Bad use

    def move_to_event_loop(self) -> None:
        """Makes this thread the task's own, for a `def` handler that runs an `async def` task in another thread."""
        self._thread, self._is_async = (os.getpid(), threading.get_ident()), True

    def check_caller(self, *, is_blocking: bool) -> None:
        """Ends the attempt if steps cannot be used from here."""
        if is_blocking and self._is_async:
            raise self.exit(BadStep("an `async def` task cannot use Steps: use AsyncSteps"))
        self.functions.refuse_inside_step("calls another step: call both from the task, one after the other")
        if (os.getpid(), threading.get_ident()) != self._thread:
            raise self.exit(BadStep("steps work only in the task's own thread: for parallel steps, use AsyncSteps"))

    def refuse_unawaited(self, name: str) -> NoReturn:
        """Ends the attempt, because the task tests an approval that it has not awaited."""
        raise self.exit(waits.not_awaited(name, "approval"))

    def find_part(self) -> str | None:
        """Returns the step that the calling code works for, or "". None if it is discarded. Raises RuntimeError."""
        if self.stored is None:  # the attempt has not reached a step
            return ""
        caller = pool_thread.caller
        if caller is None and current_run() is None:
            raise RuntimeError(
                "this thread cannot emit, because its step is unknown. "
                "Start it with Thread(..., context=contextvars.copy_context()), or use a ThreadPoolExecutor"
            )
        for step in (running_step.get(), caller and caller.step):
            if isinstance(step, tuple) and step[0] is self.functions:
                return None if step[1] in self.discarded_parts else str(step[1])
        return ""

    def check_follow_up(self) -> None:
        """Ends the attempt if a step's function enqueues a follow-up job. A skipped step would lose that job."""
        self.functions.refuse_inside_step(
            "enqueues a follow-up job: pass the task's own `enqueue` to `run`, or use `call`"
        )

    @property
    def unused_steps(self) -> tuple[int, ...] | None:
        """The numbers of stored steps that this attempt has not reached. None if it loaded no steps."""
        if self.stored is None or not self.stored.steps:
            return None
        return tuple(step.number for step in self.stored.steps.values() if self._reached.get(step.name) != step.kind)


def open_runner(ctx: Context) -> StepRunner:
    """Returns the runner of an attempt. The layer of tasks knows only its interface."""
    return cast("StepRunner", run_state(ctx).open_steps())
