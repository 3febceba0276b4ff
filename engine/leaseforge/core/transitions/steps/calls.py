"""Changes the steps of a job: a worker stores and loads them, and others answer its waits."""

from collections.abc import Sequence
from typing import Any

import msgspec

from leaseforge.common.redaction import redact_and_cut
from leaseforge.common.text import truncate
from leaseforge.core.queries.step_pages import Outline, read_outline
from leaseforge.core.queries.steps import find_queue
from leaseforge.core.transitions.sweep.trimming import retry_if_full
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem, JobNotFound, StoreFull
from leaseforge.model.jobs import mask_and_cut_error
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import (
    LISTED_QUESTION_BYTES,
    MAX_NAME_BYTES,
    MAX_QUESTION_BYTES,
    MAX_REASON_BYTES,
    MAX_VALUE_BYTES,
    Child,
    SignalConflict,
    SignalTooLate,
    StepError,
    StepKind,
    StepNotFound,
    StepState,
    StoredSteps,
    TooManySignals,
    Wait,
    check_step_name,
    read_steps,
    step_selector,
)
from leaseforge.store.call import Arg, Call, Plan, ReplicaWait, read_result_code, replicated, script_call
from leaseforge.values.changed_types import split_mark
from leaseforge.values.payloads import sort_keys

Answer = tuple[bytes, bytes | None]
"""The reply of a script that answers a wait: its result, and the earlier signal or decision."""


def load_steps_call(queue: str, job_id: str, token: str) -> Call[StoredSteps | Outline | ResultCode]:
    """Ends the job's wait if its deadline has passed, and returns all steps, or the outline of large ones.

    Otherwise returns fenced, or conflict: pages of children are to do first. `load_large_steps` handles all replies.
    """

    def read(raw: Sequence[Any] | None) -> StoredSteps | Outline | ResultCode:
        if not raw:
            return ResultCode.FENCED if raw is None else ResultCode.CONFLICT
        outline = read_outline(raw)
        return outline if outline.names else read_steps(outline.fields)

    return script_call("load_steps", queue, (("id", job_id), ("token", token)), read)


def save_step_call(
    queue: str,
    job_id: str,
    token: str,
    name: str,
    outcome: bytes | StepError,
    *,
    duration_ms: int,
    is_joint: bool = False,
    changed_types: str = "",
    digest: str = "",
) -> Call[ResultCode]:
    """Stores the result or the error of a step once, and resets the job's failures and recoveries.

    `is_joint`: the step failed together with the one stored before it, so a retry removes both.
    Returns ok, cancelled (the handler should stop), fenced, refused (the job has no room) or full (Redis has none).
    """
    args = (
        ("id", job_id),
        ("token", token),
        ("name", f"{StepKind.RUN}:{name}"),
        ("state", StepState.DONE.value if isinstance(outcome, bytes) else StepState.FAILED.value),
        ("duration_ms", duration_ms),
        ("value", outcome if isinstance(outcome, bytes) else _pack_error(outcome)),
        ("is_joint", int(is_joint)),
        ("changed_types", changed_types),
        ("digest", digest),
    )
    return script_call("save_step", queue, args, read_result_code)


def review_signal_call(
    queue: str, job_id: str, token: str, name: str, value: bytes, rejection: str
) -> Call[ResultCode]:
    """Notes why the task rejects the value of a wait, or without a `rejection` that it accepts the value.

    Returns ok, fenced, or conflict: the wait has another value by now.
    """
    args = (
        ("id", job_id),
        ("token", token),
        ("name", f"{StepKind.SIGNAL}:{name}"),
        ("value", value),
        ("rejection", redact_and_cut(rejection, limits.MAX_MESSAGE_BYTES)),
    )
    return script_call("review_signal", queue, args, read_result_code)


def describe_wait(wait: Wait) -> dict[str, Any]:
    """Returns a wait as `suspend` in steps/lib/suspension.lua takes it."""
    detail: dict[str, Any] = {"name": f"{wait.kind}:{wait.name}", "ms": wait.duration_ms}
    if wait.until_ms is not None:
        detail["until_ms"] = wait.until_ms
    if wait.signal not in ("", wait.name):
        detail["signal"] = f"{StepKind.SIGNAL}:{wait.signal}"
    if wait.value_type:
        detail["value_type"] = truncate(wait.value_type, MAX_NAME_BYTES)
    if wait.value_shape:
        detail["value_shape"] = wait.value_shape
    if wait.question:
        question = redact_and_cut(wait.question, MAX_QUESTION_BYTES)
        detail["question"] = truncate(question, LISTED_QUESTION_BYTES)
        if detail["question"] != question:
            detail["whole_question"] = question
    if wait.pages:
        detail |= {"pages": wait.pages, "size": len(wait.children)}
    elif wait.kind is StepKind.CHILDREN:
        detail |= describe_children(wait.children, wait.dropped)
    return detail


def describe_children(children: Sequence[Child], dropped: Sequence[str]) -> dict[str, Any]:
    """Returns a page of children as `open_page` in steps/lib/suspension.lua takes it."""
    page: dict[str, Any] = {"children": [(child.id, child.queue) for child in children], "dropped": dropped}
    if digests := {child.id: (child.digest, child.parent_digest) for child in children if child.digest}:
        if any(child.key not in (None, position) for position, child in enumerate(children)):
            # A worker of 2.0.0 would match changed jobs by position. It cannot read this entry, and fails instead.
            digests["items"] = "keys", ""
        page["digests"] = msgspec.json.encode(digests).decode()
    if keys := {child.id: (child.key, child.task_name) for child in children if child.key is not None}:
        page["keys"] = msgspec.json.encode(keys).decode()
    return page


def receive_replies_call(queue: str, replies: Sequence[tuple[str, str, bytes]]) -> Call[bool]:
    """Stores outcomes of children in their parents, given as (parent id, child id, outcome with its mark).

    Returns whether the queue has had large values.
    """
    rest: list[Arg] = [word for parent, child, outcome in replies for word in (parent, child, *split_mark(outcome))]
    return replicated(script_call("receive_replies", queue, (), bool, rest), ReplicaWait.IN_CLUSTER)


def signal_job(job_id: str, name: str, value: bytes, *, queue: str | None = None) -> Plan[ResultCode]:
    """Gives a job the JSON value that it waits for, or will wait for: ok, or already_done for the same value again.

    It replaces a value that the task has rejected.
    Raises BadInput, JobNotFound, SignalConflict, SignalTooLate, TooManySignals, StoreFull.
    """
    name = check_step_name(name)
    if len(value) > MAX_VALUE_BYTES:
        raise BadInput([FieldProblem("value", f"must be at most {MAX_VALUE_BYTES:,} bytes, not {len(value):,}")])
    queue = yield from find_queue(job_id, queue)
    answer = yield from retry_if_full(queue, signal_call(queue, job_id, name, value))
    if answer[0] == b"is_wait":
        signal = (answer[1] or b"").decode(errors="replace").partition(":")[2]
        raise BadInput([FieldProblem("name", f"{name!r} is a wait for the signal {signal!r}: send it under that name")])
    return _check_answer(answer, job_id, name, value, "wait")


def decide_step(
    job_id: str, step: int | str, *, approved: bool, by: str = "", reason: str = "", queue: str | None = None
) -> Plan[ResultCode]:
    """Decides an open approval, given by number or name: ok, or already_done for the same decision again.

    Raises BadInput, JobNotFound, StepNotFound, SignalConflict, SignalTooLate.
    """
    selector = step_selector(step)
    problems = _text_problems("by", by, limits.MAX_KEY_BYTES) + _text_problems("reason", reason, MAX_REASON_BYTES)
    if not isinstance(approved, bool):
        problems.append(FieldProblem("approved", "must be True or False"))
    if problems:
        raise BadInput(problems)
    decision = msgspec.json.encode({"approved": approved, "by": by.strip(), "reason": reason.strip()})
    answer = yield from answer_wait_call((yield from find_queue(job_id, queue)), job_id, selector, decision)
    return _check_answer(answer, job_id, step, decision, "approval")


def skip_step(job_id: str, step: int | str, *, queue: str | None = None) -> Plan[ResultCode]:
    """Ends an open wait now: ok or already_done. A sleep is then done, and other waits time out.

    Raises BadInput, JobNotFound, StepNotFound, SignalTooLate.
    """
    selector = step_selector(step)
    answer = yield from answer_wait_call((yield from find_queue(job_id, queue)), job_id, selector, b"")
    return _check_answer(answer, job_id, step, b"", "wait")


def signal_call(queue: str, job_id: str, name: str, value: bytes) -> Call[Answer]:
    """Stores a validated signal with its mark."""
    body, changed_types = split_mark(value)
    args = (("id", job_id), ("name", f"{StepKind.SIGNAL}:{name}"), ("value", body), ("changed_types", changed_types))
    return replicated(script_call("signal_job", queue, args, _read_answer))


def answer_wait_call(queue: str, job_id: str, selector: str, decision: bytes) -> Call[Answer]:
    """Decides an approval, or skips a wait if `decision` is empty."""
    args = (("id", job_id), ("step", selector), ("decision", decision))
    return replicated(script_call("answer_wait", queue, args, _read_answer))


def _read_answer(raw: Sequence[bytes]) -> Answer:
    return raw[0], raw[1] if len(raw) > 1 else None


def _check_answer(answer: Answer, job_id: str, step: int | str, value: bytes, kind: str) -> ResultCode:
    result, earlier = answer
    if earlier is not None and sort_keys(earlier) == sort_keys(value):
        return ResultCode.ALREADY_DONE
    match result:
        case b"not_found":
            raise JobNotFound(job_id)
        case b"no_step":
            raise StepNotFound(job_id, step, kind)
        case b"conflict":
            raise SignalConflict(job_id, step)
        case b"too_late":
            raise SignalTooLate(job_id, step)
        case b"is_approval":
            problem = f"{step!r} is an approval, which takes no signal: approve or reject it, as with `client.decide`"
            raise BadInput([FieldProblem("name", problem)])
        case b"refused":
            raise TooManySignals(job_id)
        case b"full":
            raise StoreFull("Redis is over 70 % full, and has no room for a large signal: send it again later")
    return read_result_code(result)


def _text_problems(field: str, value: object, max_bytes: int) -> list[FieldProblem]:
    if isinstance(value, str) and truncate(value, max_bytes) == value:
        return []
    return [FieldProblem(field, f"must be a text of at most {max_bytes:,} bytes")]


def _pack_error(error: StepError) -> bytes:
    masked = mask_and_cut_error(error.kind, error.message)
    return msgspec.json.encode(StepError(masked.kind, masked.message, truncate(error.frame, limits.GROUP_TEXT_BYTES)))
