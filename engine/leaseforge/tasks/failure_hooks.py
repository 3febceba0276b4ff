"""Checks the task in `on_failure`, and describes its jobs."""

from __future__ import annotations

import inspect
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import msgspec

from leaseforge.model.errors import BadInput
from leaseforge.model.failure_hook import FailureHook, JobFailure
from leaseforge.model.job_options import from_python
from leaseforge.model.job_request import NewJob, Parent
from leaseforge.model.options import read_options
from leaseforge.model.validation import plain_job, set_options
from leaseforge.tasks.codec import Codec
from leaseforge.tasks.errors import TaskError
lazy from leaseforge.core.transitions.enqueue.calls import pack_job

if TYPE_CHECKING:
    from leaseforge.tasks.definition import AnyTask

_ALLOWED_OPTIONS = {
    *("queue", "priority", "key", "key_limit", "cost", "expires", "expires_at"),
    *("max_attempts", "timeout", "retry_delay", "max_retry_delay", "keep_result"),
}


def encode_hook(name: str, hook: AnyTask) -> str:
    """Returns the option `on_failure` for the jobs of the task `name`. Raises TaskError."""
    for option, value in _list_options(hook).items():
        if callable(value) or option not in _ALLOWED_OPTIONS:
            problem = f"a function for {option}" if callable(value) else option
            raise TaskError(f"task '{name}': its on_failure task '{hook.name}' must not have {problem}")
    try:
        job = _create_job(hook, b"")
    except BadInput as error:
        raise TaskError(f"task '{name}': its on_failure task '{hook.name}' has invalid options: {error}") from None
    packed = pack_job(job)[5]
    extra = msgspec.msgpack.decode(packed) if packed else {}
    return msgspec.json.encode(FailureHook(job.type, job.queue, job.priority, extra)).decode()


def _list_options(hook: AnyTask) -> dict[str, Any]:
    given = read_options(from_python(hook.job_options))
    return {name: value for name, value in {**hook.declared, **given}.items() if value is not False}


def _create_job(hook: AnyTask, payload: bytes) -> NewJob:
    return set_options(plain_job(hook.name, msgspec.Raw(payload), hook.queue, hook.priority), _list_options(hook))


def create_hook_job(hook: AnyTask, job: NewJob, failure: JobFailure) -> NewJob:
    """Does what settle/lib/failure_hook.lua does, for tests without Redis."""
    return replace(
        _create_job(hook, job.payload),
        content_type=job.content_type,
        tags=job.tags,
        search=job.search,
        context=job.context,
        parent=Parent(job.id, job.queue, job.type),
        root=job.root or job.id,
        failure=msgspec.json.encode(failure).decode(),
        task=hook.original,
    )


def check_parameters(own: Codec, hook: Codec) -> None:
    """Raises TaskError unless the hook takes the task's arguments. After `prepare`, it also compares their types."""
    ours, theirs = own.list_parameters(), hook.list_parameters()
    for name in ours | theirs:
        if name in ours and name in theirs:
            is_same = _is_same_parameter(own, ours[name], hook, theirs[name])
        else:
            is_same = (own if name in ours else hook).may_omit(name)
        if not is_same:
            raise TaskError(
                f"task '{own.name}': its on_failure task '{hook.name}' must take the same parameters, "
                f"with the same types and defaults. They differ in {name}"
            )


def _is_same_parameter(own: Codec, ours: inspect.Parameter, hook: Codec, theirs: inspect.Parameter) -> bool:
    """A job does not store the arguments that its caller has left out, so the defaults matter."""
    if ours.kind != theirs.kind and {ours.kind, theirs.kind} & {ours.VAR_POSITIONAL, ours.VAR_KEYWORD}:
        return False
    kind = type(ours.default)
    is_comparable = any("__eq__" in vars(base) for base in kind.__mro__[:-1])
    with suppress(Exception):  # a class of the user may not be comparable
        if kind is not type(theirs.default) or (is_comparable and ours.default != theirs.default):
            return False
    types = own.find_type(ours.name), hook.find_type(theirs.name)
    return Any in types or types[0] == types[1]
