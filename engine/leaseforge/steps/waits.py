"""Checks the arguments of steps, and describes new waits. Messages of BadStep continue "step 'name' ..."."""

import inspect
import re
import time
from datetime import datetime
from functools import partial
from typing import Any

import msgspec

from leaseforge.common.text import truncate
from leaseforge.common.times import Seconds
from leaseforge.model.errors import BadInput, LeaseforgeError
from leaseforge.model.job_request import NewJob, to_ms
from leaseforge.model.steps import (
    MAX_NAME_BYTES,
    MAX_QUESTION_BYTES,
    MAX_WAIT_MS,
    Child,
    StepError,
    StepFailed,
    StepKind,
    StepTimeout,
    Wait,
    check_step_name,
)
from leaseforge.values import payloads
from leaseforge.values.annotations import MISSING
from leaseforge.values.value_shapes import write_shape

_SHOWN_NAME_BYTES = 140
_MODULES = re.compile(r"('[^']*')|\b(?:[A-Za-z_]\w*\.(?:<locals>\.)?)+(?=[A-Za-z_])")
"""Matches the modules in the name of a type. The group keeps the strings of a Literal."""
CANCELLED = StepError("StepTimeout", "the task cancelled the step and went on")


class BadStep(LeaseforgeError):
    """A task uses steps in a way that cannot work. The job is dead without a retry."""


class StepCancelled(StepTimeout, TimeoutError):
    """The task cancelled this step in an earlier attempt. As a TimeoutError, it leads to the same branch again."""

    def __init__(self, step: str) -> None:
        StepFailed.__init__(self, step, CANCELLED.kind, f"step {step!r} was cancelled in an earlier attempt")


class Suspension(msgspec.Struct, frozen=True):
    """The wait at which an attempt ends, and the child jobs that start with it. `is_call`: not a `map`.

    `unfinished` are the children that ran before a retry and did not complete.
    """

    wait: Wait
    children: tuple[NewJob, ...] = ()
    is_call: bool = False
    unfinished: tuple[Child, ...] = ()


def not_awaited(name: str, method: str) -> BadStep:
    """Returns the error for a step without `await`."""
    return bad_step(name, BadStep(f"is not awaited: write `await steps.{method}(...)`"))


def bad_step(name: object, error: BadStep | BadInput) -> BadStep:
    """Returns the error with the name of the step."""
    separator = ": " if isinstance(error, BadInput) else " "
    return BadStep(f"step {truncate(repr(payloads.to_plain(name)), _SHOWN_NAME_BYTES)}{separator}{error}")


def check_name(name: object) -> str:
    """Returns the name of a step. Raises BadStep or BadInput."""
    if not isinstance(payloads.to_plain(name), str):
        raise BadStep('needs a name first, as in `steps.run("charge", charge_card, order)`')
    return check_step_name(name)


def bind(function: object, args: tuple[Any, ...], kwargs: dict[str, Any]) -> partial[Any]:
    """Returns the call of a step's function."""
    if callable(function):
        return partial(function, *args, **kwargs)
    if isinstance(function, NewJob):
        raise BadStep("needs a function, not a job: use `call` to run a child job")
    if inspect.iscoroutine(function):
        function.close()
    raise BadStep(f"needs a function, not {type(function).__name__}: write `run(name, f, x)`, not `run(name, f(x))`")


def step_failed(name: str, error: StepError) -> StepFailed:
    """Returns the exception for a stored error."""
    return StepCancelled(name) if error == CANCELLED else StepFailed(name, error.kind, error.message, frame=error.frame)


# New waits


def sleep(name: str, duration: Seconds | datetime | None, until: object) -> Suspension:
    """Opens a sleep."""
    if isinstance(duration, datetime):
        raise BadStep("has a time in place of a duration: pass it as `until=`")
    if duration is not None and until is None:
        return Suspension(Wait(StepKind.SLEEP, name, wait_ms(duration, "duration")))
    if duration is not None or until is None:
        raise BadStep("needs either a duration or `until`")
    if not isinstance(until, datetime) or until.utcoffset() is None:
        raise BadStep("needs a datetime with a time zone for `until`, such as datetime.now(UTC)")
    wait_ms(until.timestamp() - time.time(), "until")
    return Suspension(Wait(StepKind.SLEEP, name, until_ms=max(1, round(until.timestamp() * 1000))))


def signal(name: str, annotation: object, timeout: Seconds, signal_name: str | None) -> Suspension:
    """Opens a wait for a signal."""
    signal_name = name if signal_name is None else check_step_name(signal_name, "signal")
    annotation = Any if annotation is MISSING else annotation
    value_type = "" if annotation is Any else _MODULES.sub(r"\1", inspect.formatannotation(annotation))
    duration_ms = wait_ms(timeout, "timeout")
    shape = write_shape(annotation, truncate(value_type, MAX_NAME_BYTES))
    return Suspension(
        Wait(StepKind.SIGNAL, name, duration_ms, signal=signal_name, value_type=value_type, value_shape=shape)
    )


def approval(name: str, question: object, timeout: Seconds) -> Suspension:
    """Opens a wait for a decision."""
    if not isinstance(question, str) or len(question.encode(errors="replace")) > MAX_QUESTION_BYTES:
        raise BadStep(f"needs a text of at most {MAX_QUESTION_BYTES:,} bytes as its question: put details into ctx.log")
    text = truncate(payloads.to_plain(question), MAX_QUESTION_BYTES)
    return Suspension(Wait(StepKind.APPROVAL, name, wait_ms(timeout, "timeout"), question=text))


def wait_ms(duration: Seconds | None, field: str) -> int:
    """Returns the length of a wait. A negative one means now: it is often the difference between two times."""
    ms = None if duration is None else to_ms(duration, field)
    if ms is None or ms > MAX_WAIT_MS:
        raise BadStep(f"needs a {field} of at most {MAX_WAIT_MS // 86_400_000} days: use several waits for more")
    return max(ms, 0)
