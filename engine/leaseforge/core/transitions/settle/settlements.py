"""The outcome of an attempt, and its encoding for settle.lua."""

import math
from collections.abc import Sequence
from enum import StrEnum
from typing import Any

import msgspec

from leaseforge.common.redaction import redact_and_cut
from leaseforge.common.text import first_line, truncate
from leaseforge.core.transitions.outbox.follow_ups import pack_follow_ups
from leaseforge.core.transitions.settle.fingerprints import fingerprint
from leaseforge.core.transitions.steps.calls import describe_wait
from leaseforge.model import limits
from leaseforge.model.job_request import NewJob
from leaseforge.model.jobs import mask_and_cut_error
from leaseforge.model.retry_policy import Revision
from leaseforge.model.steps import Wait
from leaseforge.store.call import Arg

_pack = msgspec.msgpack.Encoder().encode


class Outcome(StrEnum):
    """The result of an attempt."""

    COMPLETE = "complete"
    FAIL = "fail"
    SNOOZE = "snooze"
    """The task raised `Retry(counts=False)`. The job waits like after a failure, but no failure is counted."""
    CONTINUE = "continue"
    """The task returned `Continue`. The job is scheduled for its next part."""
    CRASH = "crash"
    """The child process died. Counts as a lost lease, not as a failure."""
    RELEASE = "release"
    """The worker stops and returns the unfinished job. Does not count against the job."""
    SUSPEND = "suspend"
    """The task has reached an open wait. The job is scheduled until the wait ends."""
    CANCELLED = "cancelled"


class Settlement(msgspec.Struct, frozen=True, gc=False):
    """The result of one attempt. `token` is the one from its claim.

    Completion: `result`, and up to 200 validated `follow_ups`, which are stored only if the completion is accepted.
    The job stays readable for at least `keep_result_ms`. `changed_types` is the mark of the result.
    Failure: the job is dead after `max_attempts` failures (0: no limit), or at once with the reason `permanent`.
    Crash: the job is dead after more than `max_recoveries` crashes and lost leases.
    Failure and crash: `delay_ms` is the pause before the next attempt. `job_type`, `error_kind`, `error_message` and
    `frame` decide the error group. `release` is the version of the application's code.
    Snooze: the job waits for `delay_ms`. The error is stored in its history only. With `is_deferred` the job has not
    started: the claim counts as no attempt, and the job's log gets the message once.
    Release: with `is_deferred`, the claim counts as no attempt either.
    Failure and snooze: `revision` changes the job if it is retried. `is_polling`: the task raised a `Retry` that has
    no exception, so nothing went wrong.
    Continuation: `revision` and `follow_ups` are stored together, and the job waits for `delay_ms`.
    `is_expected`: the task lists the error as expected, so the worker does not log it as an error.
    `step`: the step whose function raised the error, if it will run again.
    `on_failure`: the task's hook, which a job gets with a failure, a snooze or a crash.
    `abandoned`: the code of the attempt has not ended.
    `is_free_retry`: the worker is at fault, not the job. The first 100 such failures of a job are snoozes.
    With `is_start_failure` the worker could not start the task. These have their own limit of 10.
    Suspension: `wait`, and as `follow_ups` the children that it starts. With a suspension or a completion,
    `unused_steps` has the numbers of the loaded steps that the attempt did not reach.
    """

    id: str
    token: str
    outcome: Outcome
    result: bytes = b""
    error_kind: str = ""
    error_message: str = ""
    traceback: str = ""
    max_attempts: int = 0
    delay_ms: int = 0
    permanent: str = ""
    timed_out: bool = False
    max_recoveries: int = limits.MAX_RECOVERIES
    job_type: str = ""
    follow_ups: tuple[NewJob, ...] = ()
    keep_result_ms: int = 0
    frame: str = ""
    release: str = ""
    abandoned: bool = False
    is_free_retry: bool = False
    wait: Wait | None = None
    unused_steps: tuple[int, ...] | None = None
    revision: Revision | None = None
    is_polling: bool = False
    is_expected: bool = False
    step: str = ""
    is_start_failure: bool = False
    is_deferred: bool = False
    changed_types: str = ""
    on_failure: str = ""

    @property
    def is_error(self) -> bool:
        """True if a failure counts against the worker: not a poll, and not a task or an argument that it lacks."""
        return self.is_start_failure or not (self.is_polling or self.is_free_retry)


_SUSPEND = Outcome.SUSPEND
_WITH_ERROR = frozenset({Outcome.FAIL, Outcome.SNOOZE, Outcome.CRASH})
_FREE_RETRIES = {"free_retries": 100, "free_delay": 250, "max_free_delay": 10_000}
"""The number of free retries, and their delays in milliseconds: about 13 minutes in all."""
_FREE_STARTS = _FREE_RETRIES | {"free_retries": 10, "not_started": True}
_OUTCOME_BYTES = {outcome: outcome.value.encode() for outcome in Outcome}


def pack_settlements(queue: str, settlements: Sequence[Settlement]) -> list[Arg]:
    """Raises ValueError for more follow-ups than one call may carry."""
    packed: list[Arg] = []
    follow_ups = 0
    for settlement in settlements:
        outcome = settlement.outcome
        if outcome is _SUSPEND and settlement.wait is None:
            raise ValueError("a suspension needs a wait")
        packed += (
            settlement.id,
            settlement.token,
            _OUTCOME_BYTES[outcome],
            settlement.result if settlement.revision is None else settlement.revision.payload or b"",
            _pack_error(settlement) if outcome in _WITH_ERROR else _pack_detail(settlement),
            pack_follow_ups(queue, settlement.follow_ups, are_children=outcome is _SUSPEND)
            if settlement.follow_ups
            else b"",
        )
        follow_ups += len(settlement.follow_ups)
    if follow_ups > limits.MAX_FOLLOW_UPS:
        raise ValueError(f"an exchange carries at most {limits.MAX_FOLLOW_UPS} follow-ups")
    return packed


def _pack_detail(settlement: Settlement) -> bytes:
    if settlement.revision is not None:
        return _pack({"delay": settlement.delay_ms} | _describe_revision(settlement.revision))
    if settlement.is_deferred:
        return _pack({"deferred": True})
    if settlement.abandoned and settlement.wait is None:
        return _pack({"abandoned": True})
    if settlement.wait is not None or settlement.unused_steps is not None or settlement.changed_types:
        detail = describe_wait(settlement.wait) if settlement.wait else {}
        if settlement.changed_types:
            detail["changed_types"] = settlement.changed_types
        return _pack(detail | {"unused": settlement.unused_steps, "keep": settlement.keep_result_ms or None})
    return _pack({"keep": settlement.keep_result_ms}) if settlement.keep_result_ms else b""


def _pack_error(settlement: Settlement) -> bytes:
    error = mask_and_cut_error(settlement.error_kind, settlement.error_message)
    detail: dict[str, Any] = {
        "kind": error.kind,
        "head": truncate(error.message, limits.ERROR_HEAD_BYTES),
        "message": error.message,
        "traceback": redact_and_cut(settlement.traceback, limits.MAX_TRACEBACK_BYTES, keep_end=True),
        "max": settlement.max_recoveries if settlement.outcome is Outcome.CRASH else settlement.max_attempts,
        "delay": settlement.delay_ms,
    }
    if settlement.permanent:
        detail["permanent"] = settlement.permanent
    if settlement.timed_out:
        detail["outcome"] = "timeout"
    if settlement.abandoned:
        detail["abandoned"] = True
    if settlement.is_free_retry:
        detail |= _FREE_STARTS if settlement.is_start_failure else _FREE_RETRIES
    if settlement.is_deferred:
        detail["deferred"] = True
    if settlement.step:
        detail["step"] = settlement.step
    if settlement.on_failure:
        detail["on_failure"] = settlement.on_failure
    if settlement.release:
        detail["release"] = settlement.release
    if settlement.revision:
        detail |= _describe_revision(settlement.revision)
    if settlement.outcome is Outcome.FAIL:
        detail["group"] = fingerprint(settlement.job_type, settlement.error_kind, error.message, settlement.frame)
        if settlement.is_polling:
            detail["polling"] = True
        detail["title"] = truncate(first_line(error.message), limits.GROUP_TEXT_BYTES)
        detail["frame"] = truncate(settlement.frame, limits.GROUP_TEXT_BYTES)
    return _pack(detail)


def _describe_revision(revision: Revision) -> dict[str, Any]:
    fields: dict[str, str | bool] = {}
    if revision.priority is not None:
        fields["priority"] = str(revision.priority)
    if revision.cost is not None:
        fields["cost"] = str(revision.cost) if revision.cost > 1 else False
    if revision.options is not None:
        fields["options"] = revision.options.encode()
    if revision.expires_at is not None:
        fields["expires_at"] = str(math.ceil(revision.expires_at.timestamp() * 1000))
    elif revision.removes_expiry:
        fields["expires_at"] = False
    detail: dict[str, Any] = {"fields": fields, "restarts_steps": revision.restarts_steps}
    if revision.expires_ms is not None:
        detail["expires_ms"] = revision.expires_ms
    if revision.payload is not None:
        detail["search"] = msgspec.json.encode(revision.search).decode() if revision.search else ""
    return detail
