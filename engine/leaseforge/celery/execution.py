"""Runs one attempt of a Celery task: its request, its retries and its hooks."""

import logging
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import wraps
from typing import TYPE_CHECKING, Any

import msgspec

import leaseforge
from leaseforge.celery import states
from leaseforge.celery.exceptions import EncodeError, Ignore, Reject, Retry, SoftTimeLimitExceeded
from leaseforge.celery.request import ExceptionInfo, describe_job
from leaseforge.celery.serialization import Parameters, add_meta, pack_result, take_meta

if TYPE_CHECKING:
    from leaseforge.celery.task import Task

_STATE_LINE = "state: "
"""Starts the lines of a job's log that `update_state` writes."""
_MAX_META_BYTES = 900
"""A line of the log has room for 1 KiB."""
_MAX_RESULT_BYTES = 256 * 1024

logger = logging.getLogger("leaseforge.celery")


@dataclass(slots=True)
class EagerCall:
    """Carries objects past the JSON of an eager job: `request` replaces fields, `outcome` is a state and a value.

    With `propagates`, the first exception ends the job, without hooks or retries, and the caller raises it.
    """

    id: str
    propagates: bool
    request: dict[str, Any] = field(default_factory=dict)
    outcome: tuple[str, Any] | None = None


@dataclass(slots=True)
class Attempt:
    """The retry and the state that a task has requested in its running attempt."""

    retry: Retry | None = None
    next_job: leaseforge.NewJob | None = None
    """For a retry with other arguments or options."""
    max_retries: int | None = None
    state: tuple[str, Any] | None = None


eager_call: ContextVar[EagerCall | None] = ContextVar("celery_eager_call", default=None)


def run_job(task: "Task", parameters: Parameters) -> Any:
    """Runs the task for the current job, and returns the result to store."""
    ctx = leaseforge.current_context()
    arguments = msgspec.json.decode(ctx.payload or b"null") or {}
    meta = take_meta(arguments)
    args, kwargs = parameters.split(arguments, meta.get("args"))
    first_id = meta.get("id", ctx.job_id)
    call = eager_call.get()
    if call is None or call.id != first_id:
        call = EagerCall(first_id, propagates=False)
    headers = meta.get("headers")
    fields = {**(headers or {}), **describe_job(ctx), "args": args, "kwargs": kwargs, "headers": headers}
    fields["ignore_result"] = meta.get("ignore_result", task.ignore_result)
    earlier = {"id": first_id, "retries": meta.get("retries", 0)} if "id" in meta else call.request
    fields |= {**earlier, "retries": fields["retries"] + earlier.get("retries", 0)}
    fields["first_job_id"] = first_id
    task.push_request(**fields, attempt=Attempt())
    try:
        return _run_with_hooks(task, call, ctx)
    finally:
        task.pop_request()


def _run_with_hooks(task: "Task", call: EagerCall, ctx: leaseforge.Context) -> Any:
    request = task.request
    attempt: Attempt = request.get("attempt")
    job = (request.get("id"), request.args, request.kwargs)
    try:
        task.before_start(*job)
        value = _call(task)
        if ctx.cancelled:  # the result does not count
            return None
        stored = None if request.ignore_result else _store_result(task, value, is_eager=ctx.is_eager)
    except Ignore:
        call.outcome = states.IGNORED, None
        state, value = attempt.state or call.outcome
        return pack_result(repr(value) if isinstance(value, BaseException) else value, state=state)
    except Reject as error:
        call.outcome = states.REJECTED, error
        if error.requeue and not ctx.is_eager:
            raise leaseforge.Retry("rejected", after=0, counts=False) from error
        raise
    except (Exception, SoftTimeLimitExceeded) as error:
        call.outcome = states.FAILURE, error
        if call.propagates:
            return None
        if isinstance(error, leaseforge.Retry):
            with _logging_errors(task):
                task.on_retry(getattr(error, "exc", None), *job, ExceptionInfo(error))
            if attempt.next_job is None:
                raise
            return pack_result(None, next=ctx.enqueue(attempt.next_job).id)
        with _logging_errors(task):
            task.on_failure(error, *job, ExceptionInfo(error))
        with _logging_errors(task):
            task.after_return(states.FAILURE, error, *job, None)
        raise
    call.outcome = states.SUCCESS, value
    with _logging_errors(task):
        task.on_success(value, *job)
    with _logging_errors(task):
        task.after_return(states.SUCCESS, value, *job, None)
    return stored


def _call(task: "Task") -> Any:
    """Celery sends a retry before it raises, so that one runs even if the task catches the exception."""
    request = task.request
    attempt: Attempt = request.get("attempt")
    try:
        value = task(*request.args, **request.kwargs)
    except Exception as error:
        if attempt.retry is None and isinstance(error, leaseforge.Retry) and error.counts:
            task.retry(countdown=error.after)  # so that `max_retries` limits this one too
        if attempt.retry is None or attempt.retry is error:
            raise
        raise attempt.retry from error
    if attempt.retry is not None:
        raise attempt.retry
    return value


def _store_result(task: "Task", value: object, *, is_eager: bool) -> Any:
    """Celery encodes a result only for a backend. Without one, a task may return anything."""
    if task.app.conf.result_backend and not is_eager:
        return pack_result(value)
    try:
        stored = pack_result(value)
    except EncodeError:
        return None
    return stored if len(msgspec.json.encode(stored)) <= _MAX_RESULT_BYTES else None


@contextmanager
def _logging_errors(task: "Task") -> Iterator[None]:
    """An error in a hook must not replace the outcome of the task."""
    try:
        yield
    except Exception:
        logger.exception("a hook of task %s failed", task.name)


def with_autoretry(task: "Task") -> Callable[..., Any]:
    """Returns the task's `run`, which calls `retry` for the exceptions in `autoretry_for`."""
    run = task.run
    listed = tuple(task.autoretry_for)
    if Exception in listed:  # Celery's own is an Exception
        listed += (SoftTimeLimitExceeded,)
    excluded: tuple[type[BaseException], ...] = (Ignore, leaseforge.Retry, *task.dont_autoretry_for)

    @wraps(run)
    def run_with_retry(*args: Any, **kwargs: Any) -> Any:
        try:
            return run(*args, **kwargs)
        except excluded:
            raise
        except listed as error:
            options, attempt = dict(task.retry_kwargs), task.request.get("attempt")
            if attempt and attempt.max_retries is not None:  # the task's own call of `retry` may have given up
                options["max_retries"] = attempt.max_retries
            if task.retry_backoff:
                longest = min(int(max(task.retry_backoff, 1)) << task.request.retries, int(task.retry_backoff_max))
                options["countdown"] = random.randint(0, longest) if task.retry_jitter else longest
            raise task.retry(exc=error, **options)  # noqa: B904 -- `retry` raises, or a mock returns the exception

    return run_with_retry


def report_state(ctx: leaseforge.Context, state: str, meta: object) -> None:
    """Writes a state to the job's log, and shows `current` of `total` as progress. Raises EncodeError."""
    value = repr(meta) if isinstance(meta, BaseException) else meta
    text = msgspec.json.encode(add_meta({"value": value}))
    if len(text) > _MAX_META_BYTES:
        logger.warning(
            "results do not show the meta of the state %s: it has more than %s bytes", state, _MAX_META_BYTES
        )
        text = b"{}"
    ctx.log(f"{_STATE_LINE}{state} {text.decode()}")
    match meta:
        case {"current": int(current) | float(current), "total": int(total) | float(total)} if 0 <= current <= total:
            ctx.progress(100 * current / total if total else 0, state)


def read_state(line: str) -> tuple[str, Any] | None:
    """Returns the state and the meta of a line from `report_state`, or None for another line."""
    if not line.startswith(_STATE_LINE):
        return None
    state, _, text = line.removeprefix(_STATE_LINE).partition(" {")
    try:
        fields = msgspec.json.decode("{" + text)
    except msgspec.DecodeError:  # the log has masked a secret
        return state, None
    take_meta(fields)
    return state, fields.get("value")
