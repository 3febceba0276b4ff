"""Checks the arguments of steps, and converts their results. Messages of BadStep continue "step 'name' ..."."""

import inspect
import time
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache, partial
from typing import Any, get_args, get_origin

import msgspec

from leaseforge.model import payloads
from leaseforge.model.claim import Claim
from leaseforge.model.errors import BadInput, LeaseforgeError
from leaseforge.model.jobs import NewJob, Seconds
from leaseforge.model.limits import MAX_FOLLOW_UP_BYTES
from leaseforge.model.steps import (
    MAX_CHILDREN,
    MAX_QUESTION_BYTES,
    MAX_VALUE_BYTES,
    MAX_WAIT_MS,
    Child,
    Step,
    StepError,
    StepFailed,
    StepKind,
    Wait,
    check_step_name,
)
from leaseforge.model.text import truncate
from leaseforge.model.times import to_ms
from leaseforge.model.validation import check_job
from leaseforge.tasks.context import as_follow_up
from leaseforge.tasks.definition import Task
from leaseforge.tasks.signatures import resolve_annotation

Decode = Callable[[bytes], Any]

_SHOWN_NAME_BYTES = 140


class BadStep(LeaseforgeError):
    """A task uses steps in a way that cannot work. The job is dead without a retry."""


class Suspension(msgspec.Struct, frozen=True):
    """The wait at which an attempt ends, and the child jobs that start with it. `is_call`: not a `map`."""

    wait: Wait
    children: tuple[NewJob, ...] = ()
    is_call: bool = False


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
    return StepFailed(name, error.kind, error.message, frame=error.frame)


# Results


def result_decoder(function: Callable[..., Any]) -> Decode:
    """Returns the decoder for the function's return annotation."""
    while isinstance(function, partial | Task):
        function = function.func if isinstance(function, partial) else function.function
    if isinstance(function, type):
        return decoder(function)
    if not inspect.isroutine(function):
        function = type(function).__call__
    try:
        annotation = getattr(function, "__annotations__", {}).get("return", Any)
        if not isinstance(annotation, type):
            annotation = resolve_annotation(function, annotation)
    except Exception as error:
        raise BadStep(f"has an unknown return annotation ({error}): import it at the top of the module") from None
    return decoder(get_args(annotation)[-1] if get_origin(annotation) in (Awaitable, Coroutine) else annotation)


def signal_decoder(annotation: object) -> Decode:
    """Returns the decoder for the second argument of `wait_for`."""
    if isinstance(annotation, int | float | timedelta):
        raise BadStep("has a duration in place of the signal's type: pass it as `timeout=`")
    return decoder(annotation)


def decoder(annotation: Any) -> Decode:
    """Returns a function that decodes JSON to this type."""
    try:
        return _cached_decoder(annotation) if _is_hashable(annotation) else payloads.decoder(annotation)
    except (TypeError, NameError) as error:
        raise BadStep(f"has a type that cannot be stored: {error}") from None


def _is_hashable(annotation: Hashable) -> bool:
    try:
        hash(annotation)
    except TypeError:
        return False
    return True


@lru_cache(256)
def _cached_decoder(annotation: Any) -> Decode:
    # Unlike payloads, the values of steps are always JSON, in which bytes are Base64.
    return msgspec.json.Decoder(bytes).decode if annotation is bytes else payloads.decoder(annotation)


def encode_result(result: object) -> bytes:
    """Encodes what a step's function returned."""
    if inspect.iscoroutine(result):
        result.close()
        raise BadStep("returned a coroutine: use AsyncSteps in an `async def` task, and await inside the function")
    try:
        encoded = b"" if result is None else payloads.encode_json(result)
    except Exception as error:
        raise BadStep(
            f"returned {type(result).__name__}, which is not JSON ({error}): return plain data or an id"
        ) from None
    if len(encoded) > MAX_VALUE_BYTES:
        raise BadStep(f"returned {len(encoded):,} bytes, more than {MAX_VALUE_BYTES:,}: return an id, not a document")
    return encoded


def decode_stored(decode: Decode, value: bytes | None, *, empty: bytes = b"null") -> Any:
    """Decodes a stored result or signal."""
    try:
        return decode(value or empty)
    except Exception as error:  # validators of the class can raise anything
        raise BadStep(
            f"has a value that does not fit its type ({error}): fix the type and retry the job, or retry from this step"
        ) from None


def child_results(step: Step, jobs: Sequence[NewJob], *, return_exceptions: bool) -> list[Any]:
    """Returns the results of the children, each decoded by its task. Raises StepFailed for the first failed one."""
    if len(step.children) != len(jobs):
        raise BadStep(
            f"started {len(step.children)} jobs, and now has {len(jobs)}: "
            "build the list from the payload and from results of steps only"
        )
    results = []
    for child, job in zip(step.children, jobs, strict=True):
        if child.error is None:
            decode = payloads.decode_result if job.task is None else job.task.decode_result
            results.append(decode_stored(decode, child.result, empty=b""))
        elif return_exceptions:
            results.append(step_failed(step.name, child.error))
        else:
            raise step_failed(step.name, child.error)
    return results


# New waits


def sleep(name: str, duration: Seconds | datetime | None, until: object) -> Suspension:
    """Opens a sleep."""
    if isinstance(duration, datetime):
        raise BadStep("has a time in place of a duration: pass it as `until=`")
    if duration is not None and until is None:
        return Suspension(Wait(StepKind.SLEEP, name, _wait_ms(duration, "duration")))
    if duration is not None or until is None:
        raise BadStep("needs either a duration or `until`")
    if not isinstance(until, datetime) or until.utcoffset() is None:
        raise BadStep("needs a datetime with a time zone for `until`, such as datetime.now(UTC)")
    _wait_ms(until.timestamp() - time.time(), "until")
    return Suspension(Wait(StepKind.SLEEP, name, until_ms=max(1, round(until.timestamp() * 1000))))


def signal(name: str, timeout: Seconds) -> Suspension:
    """Opens a wait for a signal."""
    return Suspension(Wait(StepKind.SIGNAL, name, _wait_ms(timeout, "timeout")))


def approval(name: str, question: object, timeout: Seconds) -> Suspension:
    """Opens a wait for a decision."""
    if not isinstance(question, str) or len(question.encode(errors="replace")) > MAX_QUESTION_BYTES:
        raise BadStep(f"needs a text of at most {MAX_QUESTION_BYTES:,} bytes as its question: put details into ctx.log")
    text = truncate(payloads.to_plain(question), MAX_QUESTION_BYTES)
    return Suspension(Wait(StepKind.APPROVAL, name, _wait_ms(timeout, "timeout"), question=text))


def children(
    name: str, jobs: Sequence[NewJob], timeout: Seconds, parent: Claim, earlier: Sequence[Child], *, is_call: bool
) -> Suspension:
    """Opens a wait for child jobs. `earlier` are its children before a retry: the completed ones do not run again."""
    if len(jobs) > MAX_CHILDREN:
        raise BadStep(f"has more than {MAX_CHILDREN} jobs: use several calls of `map`, or a batch")
    new_jobs = [_child_job(job, parent) for job in jobs]
    if sum(len(job.payload) for job in new_jobs) > MAX_FOLLOW_UP_BYTES:
        raise BadStep(f"has more than {MAX_FOLLOW_UP_BYTES >> 20} MiB of payloads: pass ids, not documents")
    kept = {i: child for i, child in enumerate(earlier) if child.state == "completed" and len(earlier) == len(jobs)}
    everyone = tuple(Child(child.id, child.queue) for child in (kept.get(i, job) for i, job in enumerate(new_jobs)))
    wait = Wait(StepKind.CHILDREN, name, _wait_ms(timeout, "timeout"), children=everyone)
    return Suspension(wait, tuple(job for i, job in enumerate(new_jobs) if i not in kept), is_call)


def _child_job(job: object, parent: Claim) -> NewJob:
    if not isinstance(job, NewJob):
        raise BadStep(f"needs jobs, not {type(job).__name__}: create them with `your_task.job(...)`")
    check_job(job)
    if job.unique_key is not None or job.idempotency_key is not None or job.has_chosen_id:
        raise BadStep("has a job with id, unique or idempotency_key: leave them out, because children start only once")
    # A new id, because the same job may be in the list twice, or in a constant that every parent uses.
    return as_follow_up(replace(job, id=str(uuid.uuid4())), parent)


def _wait_ms(duration: Seconds | None, field: str) -> int:
    """A negative duration means now, because it is often the difference between two times."""
    ms = None if duration is None else to_ms(duration, field)
    if ms is None or ms > MAX_WAIT_MS:
        raise BadStep(f"needs a {field} of at most {MAX_WAIT_MS // 86_400_000} days: use several waits for more")
    return max(ms, 0)
