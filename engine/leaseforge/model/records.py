"""Converts Redis replies to jobs and their parts. Never raises for damaged data: pages must show the job."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple, get_args

import msgspec

from leaseforge.model.failure_hook import read_hook
from leaseforge.model.job_request import AttemptLimits, Parent
from leaseforge.model.jobs import (
    Attempt,
    Children,
    Deletion,
    Job,
    JobError,
    Lease,
    LogLine,
    Members,
    Progress,
    WaitReason,
)
from leaseforge.model.states import JobState

Fields = dict[str, str]
_EXACT = 2**53
_WAITS: dict[str | None, WaitReason] = {reason: reason for reason in get_args(WaitReason)}


def read_fields(flat: Sequence[bytes]) -> Fields:
    """Converts Redis's flat list of fields and values to a dict."""
    texts = [text.decode("utf-8", "replace") for text in flat]
    return dict(zip(texts[::2], texts[1::2], strict=False))


def datetime_or_none(ms: Any) -> datetime | None:
    """Converts Unix time in ms to a datetime in UTC; None if it is missing or damaged."""
    if ms is None or ms == "":
        return None
    try:
        return datetime.fromtimestamp(float(ms) / 1000, UTC)
    except (
        TypeError,
        ValueError,
        OverflowError,
        OSError,
    ):  # `suppress` is slower, and lists call this thousands of times
        return None


def int_or_zero(value: str | bytes | None) -> int:
    """Converts a field to a whole number; 0 if it is missing, damaged or too large for Lua to count exactly."""
    try:
        number = int(value or 0)
    except ValueError:
        return 0
    return number if -_EXACT < number < _EXACT else 0


def read_tags(text: str | bytes | None) -> tuple[str, ...]:
    """Converts the tags field; empty if it is missing or damaged."""
    with suppress(msgspec.MsgspecError, UnicodeDecodeError):
        return msgspec.json.decode(text, type=tuple[str, ...]) if text else ()
    return ()


def _children(fields: Fields) -> Children | None:
    counts = fields.get("children", "").split()
    if len(counts) != 3 or fields.get("waits") != "children":
        return None
    total, unfinished, failed = map(int_or_zero, counts)
    return Children(total, unfinished, total - unfinished - failed, failed)


def read_members(text: str | bytes | None) -> Members | None:
    """Converts the members field; None if the job is not the `then` of a batch."""
    return Members(*map(int_or_zero, text.split()[:5])) if text else None


def read_job(
    queue: str,
    job_id: str,
    fields: Fields,
    *,
    payload: bytes | None = None,
    result: bytes | None = None,
    history: Sequence[bytes] = (),
    score: bytes | None = None,
) -> Job:
    """Builds a job from its record. `score` is its score in the set of its state: due time or lease expiry."""
    state = JobState.DEAD
    with suppress(ValueError):
        state = JobState(fields.get("state", ""))
    attempts = tuple(_attempt(entry) for entry in history)
    lease = _lease(fields, state, score)
    hook = read_hook(fields["on_failure"]) if "on_failure" in fields else None
    due_at = datetime_or_none(score.decode()) if score and state in (JobState.SCHEDULED, JobState.RETRYING) else None
    return Job(
        id=job_id,
        queue=queue,
        type=fields.get("type", "unknown"),
        state=state,
        priority=int_or_zero(fields.get("priority")),
        attempts=int_or_zero(fields.get("attempts")),
        attempts_base=int_or_zero(fields.get("attempts_base")),
        failures=int_or_zero(fields.get("failures")),
        recoveries=int_or_zero(fields.get("recoveries")),
        replays=int_or_zero(fields.get("replays")),
        releases=int_or_zero(fields.get("releases")),
        options=AttemptLimits.decode(fields.get("options")),
        created_at=datetime_or_none(fields.get("created_at")),
        scheduled_at=datetime_or_none(fields.get("scheduled_at")),
        ready_at=datetime_or_none(fields.get("ready_at")),
        due_at=due_at,
        started_at=datetime_or_none(fields.get("started_at")),
        finished_at=datetime_or_none(fields.get("finished_at")),
        content_type=fields.get("content_type", "application/json"),
        payload=payload,
        result=result,
        error=_error(fields, attempts),
        reason=fields.get("reason"),
        worker=fields.get("worker"),
        lease=lease,
        tags=read_tags(fields.get("tags")),
        search=read_tags(fields.get("search")),
        parent=_parent(fields),
        root=fields.get("root"),
        batch=fields.get("batch"),
        batch_queue=fields.get("batch_queue"),
        members=read_members(fields.get("members")),
        waits_for=_WAITS.get(fields.get("waits")) if state is JobState.SCHEDULED else None,
        children=_children(fields) if state is JobState.SCHEDULED else None,
        follow_ups=int_or_zero(fields.get("follow_ups")),
        traceparent=fields.get("traceparent"),
        created_by=fields.get("created_by"),
        rev=int_or_zero(fields.get("rev")),
        history=attempts,
        deletion=_deletion(fields) if state is JobState.DELETED else None,
        unique_key=fields.get("unique_key"),
        unique_for=int_or_zero(fields.get("unique_ttl")) / 1000 or None,
        key=fields.get("key"),
        expires_at=datetime_or_none(fields.get("expires_at")),
        debounce_until=datetime_or_none(fields.get("debounce_until")),
        key_limit=int_or_zero(fields.get("key_limit")) or None,
        ordered="order" in fields,
        order=int_or_zero(fields.get("order")) or None,
        cost=int_or_zero(fields.get("cost")) or 1,
        cancel_requested=fields.get("cancel_requested") == "1",
        cancel_after_attempt=fields.get("cancel_requested") == "later",
        progress=read_progress(fields.get("progress"), fields.get("progress_at")),
        group=fields.get("fp"),
        step=fields["step"].partition(":")[2] if "step" in fields else None,
        earlier_failures=int_or_zero(fields.get("earlier_failures")),
        parts=int_or_zero(fields.get("parts")),
        parts_seconds=int_or_zero(fields.get("parts_ms")) / 1000,
        is_child="reply_as" in fields,
        hook_queue=hook.queue if hook else None,
        hook_id=fields.get("hook_id"),
        is_hook="failure" in fields,
        has_dropped_details="details_dropped" in fields,
        changed_types=fields.get("changed_types", ""),
        task_state=_reported(fields.get("task_state"), lease.fence) if lease and payload is not None else None,
        error_args=_reported(fields.get("error_args"), attempts[-1].fence) if attempts else None,
    )


def _reported(text: str | None, fence: int) -> bytes | None:
    """Returns a value of progress.lua, unless another attempt has stored it."""
    own_fence, _, value = (text or "").partition(" ")
    return value.encode() if own_fence == str(fence) else None


def read_log_line(entry: bytes) -> LogLine:
    """Unpacks one log line."""
    number: Any = 0
    at: Any = 0
    fence: Any = ""
    text: Any = ""
    with suppress(msgspec.MsgspecError, ValueError, TypeError):
        number, at, fence, text = msgspec.msgpack.decode(entry)
    return LogLine(
        number=number if isinstance(number, int) else 0,
        at=datetime_or_none(at) or datetime.fromtimestamp(0, UTC),
        fence=fence_of_token(fence),
        text=str(text),
    )


def _parent(fields: Fields) -> Parent | None:
    try:
        return Parent(fields["parent"], fields["parent_queue"], fields["parent_type"])
    except KeyError:
        return None


def _deletion(fields: Fields) -> Deletion:
    at = datetime_or_epoch(int_or_zero(fields.get("deleted_at")))
    return Deletion(at, fields.get("deleted_by") or None, fields.get("last_op") or None, fields.get("was", ""))


def _lease(fields: Fields, state: JobState, score: bytes | None) -> Lease | None:
    token = fields.get("token", "")
    expires_at = datetime_or_none(score.decode()) if score else None
    if state is not JobState.RUNNING or not token or expires_at is None:
        return None
    return Lease(fence_of_token(token), expires_at)


def _error(fields: Fields, attempts: Sequence[Attempt]) -> JobError | None:
    """The last error with its full message from the history, or the start of the message from the record."""
    kind = fields.get("error_kind")
    if kind is None:
        return None
    for attempt in reversed(attempts):
        if attempt.error is not None and attempt.error.kind == kind:
            return attempt.error
    return JobError(kind, fields.get("error", ""))


def read_progress(text: str | None, at: str | None = None) -> Progress | None:
    """Converts the progress field; None if the handler reported no progress."""
    percent, _, note = (text or "").partition(" ")
    return Progress(int(percent), note, datetime_or_none(at)) if percent.isdecimal() else None


def fence_of_token(token: Any) -> int:
    """The fencing number at the start of a token; 0 if there is none."""
    with suppress(ValueError):
        return int(str(token).partition(".")[0])
    return 0


def _attempt(entry: bytes) -> Attempt:
    fields: dict[str, Any] = {}
    with suppress(msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        decoded = msgspec.msgpack.decode(entry)
        fields = decoded if isinstance(decoded, dict) else {}
    epoch = datetime.fromtimestamp(0, UTC)
    kind = str(fields.get("k", ""))
    number = fields.get("n", 0)
    return Attempt(
        number=number if isinstance(number, int) else 0,
        outcome=str(fields.get("o", "unknown")),
        worker=str(fields.get("w", "")),
        fence=fence_of_token(fields.get("f", "")),
        started_at=datetime_or_none(fields.get("s")) or epoch,
        ended_at=datetime_or_none(fields.get("e")) or epoch,
        error=JobError(kind, str(fields.get("m", ""))) if kind else None,
        traceback=str(fields.get("t", "")),
        release=str(fields.get("r", "")),
        abandoned=bool(fields.get("a")),
        step=str(fields.get("p", "")),
        attempts_base=base if isinstance(base := fields.get("b"), int) else None,
    )


class TracedTransition(NamedTuple):
    """A transition of a job that carries a trace context, for a span. `attempts` counts its attempts so far.

    `how` is scheduled or retrying (the job was promoted from there), lost:<new state> after a lost lease,
    dead:<reason>, or replayed:<old state>.
    """

    how: str
    id: str
    traceparent: str
    attempts: int


def read_traced_transitions(raw: Sequence[Any], at: int) -> tuple[TracedTransition, ...]:
    """The transitions at index `at` of a reply, which leaves them out if there are none."""
    if len(raw) <= at:
        return ()
    texts = [text.decode("utf-8", "replace") for text in raw[at]]
    rows = zip(texts[::4], texts[1::4], texts[2::4], texts[3::4], strict=True)
    return tuple(
        [
            TracedTransition(how, job_id, traceparent, int_or_zero(attempts))
            for how, job_id, traceparent, attempts in rows
        ]
    )


def datetime_or_epoch(ms: int) -> datetime:
    """Converts Unix time in ms to a datetime in UTC; 1970 if it is missing or damaged."""
    return datetime_or_none(ms) or datetime.fromtimestamp(0, UTC)
