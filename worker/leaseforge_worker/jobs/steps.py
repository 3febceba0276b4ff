"""Connects the steps of an attempt with the worker's rules for failures. Child processes use it too."""

from collections.abc import Callable
from typing import Any

import structlog

from leaseforge.model.claim import Claim
from leaseforge.model.steps import BAD_STEP, STEP_FAILED, StepError
from leaseforge.observability import log_events
from leaseforge.tasks.context import RunState
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.step_runner import Deliver, StepExit, StepRequest, StepRunner
from leaseforge.tasks.step_values import BadStep, Suspension
from leaseforge_worker.jobs.outcomes import STOPPED, Failure, failure_from

log = structlog.get_logger()

POSTPONED = Failure("postponed", "other steps go on after a parallel step has failed", delay_ms=0, counts=False)


def create_step_runner(
    claim: Claim,
    run: RunState,
    task: AnyTask,
    *,
    max_attempts: int,
    thread_id: int,
    send: Callable[[StepRequest, Deliver], None],
) -> StepRunner:
    """Creates the runner for the first `Steps` of an attempt."""

    def final_error(error: Exception, failures: int) -> StepError | None:
        failure = failure_from(error, task)
        if not failure.permanent and not (failure.counts and 0 < max_attempts <= failures + 1):
            return None
        failure = failure.cut()
        return StepError(failure.kind, failure.message, failure.frame)

    return StepRunner(claim, run, send=send, final_error=final_error, thread_id=thread_id, is_async=task.is_async)


def end_with_steps(
    steps: StepRunner, end: bytes | Failure | Suspension, task: AnyTask | None, log_fields: dict[str, Any]
) -> bytes | Failure | Suspension:
    """Returns how an attempt with steps ends. What the steps have recorded replaces `end`, the handler's own end."""
    failure = end if isinstance(end, Failure) else None
    if isinstance(steps.end, Suspension):
        if steps.is_exit_caught or failure is None or failure.kind != StepExit.__name__:
            log.warning(log_events.SUSPENSION_CAUGHT, step=steps.end.wait.name, **log_fields)
        return steps.end
    if isinstance(steps.end, BadStep):
        trace, frame = (failure.trace, failure.frame) if failure else ("", "")
        return Failure(BAD_STEP, str(steps.end), trace, permanent=BAD_STEP, frame=frame)
    if steps.end is not None:
        return failure_from(steps.end, task)
    if steps.is_postponed and (failure is None or failure.permanent != STEP_FAILED):
        return POSTPONED
    return (failure or STOPPED) if steps.is_stopped else end
