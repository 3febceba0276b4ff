"""The stored form of `on_failure`, and what a hook learns about its job."""

from dataclasses import dataclass
from functools import lru_cache

import msgspec

from leaseforge.model.jobs import JobError
from leaseforge.model.states import JobState


class FailureHook(msgspec.Struct, frozen=True, array_like=True):
    """The job that failure_hook.lua creates. `extra` has further options, as the enqueue script takes them."""

    type: str
    queue: str
    priority: int
    extra: dict[str, str | int]


@dataclass(frozen=True, slots=True)
class JobFailure:
    """The end of a dead or cancelled job, for the task in its `on_failure`."""

    job_id: str
    """The id of the job. It may no longer be stored."""
    queue: str
    """The name of its queue."""
    state: JobState
    """Dead or cancelled."""
    reason: str | None = None
    """The reason for its end, such as `attempts_exhausted` or `expired`. None after a request to cancel."""
    error: JobError | None = None
    """The error of its last attempt, if it had one."""


@lru_cache(maxsize=1024)
def read_hook(text: str) -> FailureHook | None:
    """Decodes the option `on_failure`. Returns None if it is damaged."""
    try:
        return msgspec.json.decode(text, type=FailureHook)
    except msgspec.MsgspecError, UnicodeError:
        return None


def read_failure(text: str | None) -> JobFailure | None:
    """Decodes the field `failure` of a hook. Returns None if it is missing or damaged."""
    try:
        return msgspec.json.decode(text, type=JobFailure) if text else None
    except msgspec.MsgspecError:
        return None
