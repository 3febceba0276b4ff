"""Runs the functions of steps, and stores their results and final failures."""

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from leaseforge.guards.moved_items import digest_call
from leaseforge.guards.open_writes import StepWrites
from leaseforge.model.retry_policy import as_continue
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import (
    MAX_TOTAL_BYTES,
    MAX_VALUE_BYTES,
    Step,
    StepError,
    StepFailed,
    StepKind,
    StoredSteps,
)
from leaseforge.observability import tracing
from leaseforge.steps import results, waits
from leaseforge.steps.attempt import StepAttempt, StepPlan
from leaseforge.steps.requests import SaveStep
from leaseforge.steps.waits import BadStep
from leaseforge.tasks.current import running_step
from leaseforge.tasks.errors import StepExit, deciding_errors
from leaseforge.values.changed_types import ValueDecoder

_CANCELLED_PAUSE_S = 0.05
"""On replay, a step that lost a race fails only after this pause, so that it loses again."""


class StepFunctions:
    """The calls of `run` in one attempt.

    `final_error` gets an error and the job's earlier failures, and returns what to store if no retry is left.
    """

    def __init__(self, attempt: StepAttempt, final_error: Callable[[Exception, int], StepError | None]) -> None:
        self.failing_step = ""
        """The step whose error ends this attempt, and that the next attempt runs again."""
        self._attempt = attempt
        self._parallel = attempt.parallel
        self._final_error = final_error
        self._trace = tracing.step_tracer(attempt.claim.id)
        self._refused: set[str] = set()
        self._raised: dict[str, tuple[Exception, int]] = {}
        """The error and the duration of each function that has raised, until one of them decides."""
        self._failed: dict[str, StepError] = {}
        self._digests: dict[str, str] = {}

    def run(self, name: str, call: partial[Any]) -> StepPlan[Any]:
        """Returns the stored result, or calls the function and stores its outcome."""
        decoder = results.result_decoder(call)
        try:
            yield from self._stop_if_sibling_failed()
            with self._parallel:
                step = yield from self._attempt.find_stored(name, StepKind.RUN)
                self._digests[name] = digest_call(self._attempt.claim.id, call)
                if self._attempt.has_earlier_steps:
                    self._attempt.check_item(name, step.digest if step else None, self._digests[name])
                if step is not None:
                    return (yield from self._replay(step, decoder))
                yield from self._attempt.begin_step(name, StepKind.RUN)
                if self._attempt.is_cancelled:  # while the steps were loaded
                    raise self._attempt.stop()
                started = time.monotonic()
                with StepWrites() as writes:
                    result, error = yield from self._call(name, call)
                duration_ms = round((time.monotonic() - started) * 1000)
                self._attempt.moved_items.allow_changed_arguments(name, self._attempt.claim.id, call)
                if isinstance(error, StepExit) or name in self._refused:
                    raise self._attempt.stop()
                self._check_work(name, result, error, writes)
                if error is None:
                    return (yield from self._save_result(name, result, decoder, duration_ms))
                self._raised[name] = error, duration_ms
            raise (yield from self._fail(name, error)) from error
        except GeneratorExit:  # the step is cancelled
            self._raised.pop(name, None)
            stored = self._attempt.stored or StoredSteps()
            if name not in self._failed and (StepKind.RUN, name) not in stored.steps:
                self._attempt.cancelled_steps.append(name)
            raise

    def _replay(self, step: Step, decoder: ValueDecoder) -> StepPlan[Any]:
        if step.error is None:
            return self._decode_result(step.name, step.value, step.changed_types, decoder)
        if step.error == waits.CANCELLED:
            yield _CANCELLED_PAUSE_S
        raise waits.step_failed(step.name, step.error)

    def _call(self, name: str, call: partial[Any]) -> StepPlan[tuple[Any, Exception | StepExit | None]]:
        self._attempt.start_part(name)
        with self._trace(name) as record_error:
            running_step.set((self, name))
            try:
                result, error = yield call
            finally:
                running_step.set(None)
            if error is not None:
                record_error(error)
        return result, error

    def _check_work(self, name: str, result: object, error: Exception | None, writes: StepWrites) -> None:
        """Raises BadStep if the step must not be stored, because a part of its work would then be lost."""
        if as_continue(result) if error is None else any(map(as_continue, deciding_errors(error))):
            raise BadStep("cannot end with Continue: return plain data, and write `return Continue(...)` in the task")
        has_failed = error is not None
        if misuse := self._attempt.checks.find_misuse(has_failed=has_failed, is_done=not has_failed, step=(self, name)):
            raise BadStep(f"is not stored: {misuse.message}")
        if error is None and (problem := writes.find_problem(is_parallel=self._attempt.is_parallel)):
            raise BadStep(problem)

    def _save_result(self, name: str, result: object, decoder: ValueDecoder, duration_ms: int) -> StepPlan[Any]:
        """Returns the result as later attempts will get it."""
        encoded, changed_types = results.encode_result(result, decoder)
        if len(encoded) > MAX_VALUE_BYTES:
            limit = f"one result may have {MAX_VALUE_BYTES >> 20} MiB. Return an id, or nothing"
        elif (code := (yield from self._save_value(name, encoded, duration_ms, changed_types))) is ResultCode.REFUSED:
            limit = f"all results of a job may have {MAX_TOTAL_BYTES >> 20} MiB. Return ids, or nothing"
        elif code is ResultCode.FULL:
            limit = "Redis is over 70 % full. Raise its maxmemory, or wait until it has room"
        else:
            limit = ""
        if limit:
            encoded, changed_types = results.refusal(f"{len(encoded):,} bytes, and {limit}"), ""
            yield from self._save_value(name, encoded, duration_ms)
        return self._decode_result(name, encoded, changed_types, decoder)

    def _save_value(self, name: str, encoded: bytes, duration_ms: int, changed_types: str = "") -> StepPlan[ResultCode]:
        request = SaveStep(
            name, encoded, duration_ms=duration_ms, changed_types=changed_types, digest=self._digests[name]
        )
        return self._attempt.save(request)

    def _decode_result(self, name: str, value: bytes | None, changed_types: str, decoder: ValueDecoder) -> Any:
        refuse_on_use = partial(self._attempt.refuse_on_use, name)
        if problem := results.read_placeholder(value):
            problem += ". Its function has run: to run it again, retry the job with `from_step`"
            if results.is_refusal(problem):
                raise BadStep(problem)
            return refuse_on_use(problem)
        return results.read_stored(partial(decoder.read, value or b"null", changed_types), refuse_on_use)

    def _fail(self, name: str, error: Exception) -> StepPlan[StepFailed]:
        """Returns the failure if it is final. The first step that has raised decides for all parallel ones."""
        yield from self._parallel.wait_for_decision()
        if name not in self._failed:
            self._attempt.check_end()
            yield from self._stop_if_sibling_failed()
            with self._parallel.decide():
                yield from self._parallel.wait_for_others()
                yield from self._save_final_failures(error)
        if name not in self._failed:
            yield None  # the stored failures reach the task first
            raise self._attempt.postpone()
        self._parallel.mark_branch_failed()
        return waits.step_failed(name, self._failed[name])

    def _save_final_failures(self, first: Exception) -> StepPlan[None]:
        """Stores them as the newest steps, the first one last. If there is none, the attempt fails with `first`."""
        raised, self._raised = self._raised, {}
        finals = {
            name: final for name in raised if (final := self._final_error(raised[name][0], self._attempt.failures))
        }
        if not finals or self._attempt.end is not None or self._attempt.is_cancelled:
            if self._attempt.end is None:
                self.failing_step = next((name for name, (error, _) in raised.items() if error is first), "")
            raise self._attempt.exit(first) from first
        for number, name in enumerate(reversed(finals)):
            yield from self._attempt.save(
                SaveStep(
                    name,
                    error=finals[name],
                    duration_ms=raised[name][1],
                    is_joint=number > 0,
                    digest=self._digests[name],
                )
            )
            self._failed[name] = finals[name]

    def _stop_if_sibling_failed(self) -> StepPlan[None]:
        """After a failure, steps in other branches wait for the next attempt.

        So the failure stays the newest step if it kills the job, and an operator's retry removes it.
        """
        if self._parallel.is_deciding:
            yield from self._parallel.wait_for_decision()
            self._attempt.check_end()
        if self._parallel.has_sibling_failed:
            raise self._attempt.postpone()

    def refuse_inside_step(self, problem: str) -> None:
        """Ends the attempt if the caller is the function of a step."""
        owner, name = running_step.get() or (None, "")
        if owner is self:
            self._refused.add(name)
            raise self._attempt.exit(waits.bad_step(name, BadStep(problem)))
