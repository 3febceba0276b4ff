"""Requests and responses for steps."""

from typing import Annotated

from msgspec import UNSET, Meta, Raw, Struct, UnsetType

from leaseforge.common.redaction import redacted_text
from leaseforge.model.steps import OpenApproval, Step, StepError, StepKind, StepState
from leaseforge_api.field_types import Instant, Reason, instant, instant_or_none
from leaseforge_api.jobs.schemas import Error, json_or_base64
from leaseforge_control.masking import shown


class SignalRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The name of the signal, and the JSON value of at most 8 MiB that the task gets. Default: null."""

    name: Annotated[str, Meta(examples=["picked up"])]
    value: Annotated[Raw | UnsetType, Meta(examples=[{"parcel": "JD0146"}])] = UNSET
    reason: Reason | None = None


class DecisionRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The answer to an approval. The task and the audit trail get the reason."""

    approved: bool
    reason: Reason | None = None


class DecisionResponse(Struct, frozen=True):
    """The answer to an approval, and the user who gave it."""

    approved: bool
    by: str
    reason: str


class ChildResponse(Struct, frozen=True):
    """A job that a step has started. `status` is open, completed, dead, cancelled, deleted or refused."""

    id: str
    queue: str
    status: str
    error: Error | None


class StepResponse(Struct, frozen=True):
    """A finished step or an open wait. A job never uses a `number` twice.

    `skipped`: an operator ended the wait. `unused`: the task no longer reaches the step. `value` is the masked result
    or signal, or the list of the children's results. It is missing in lists, and for callers who may not read results.
    A wait for a signal has the name of its `signal` and the expected `value_type`. `rejection` says why its value does
    not fit: send another signal, and retry the job.
    """

    number: int
    name: str
    kind: StepKind
    status: StepState
    started_at: Instant
    ended_at: Instant | None
    deadline: Instant | None
    question: str | None
    decision: DecisionResponse | None
    error: Error | None
    children: list[ChildResponse]
    skipped: bool
    unused: bool
    signal: str | None
    value_type: str | None
    rejection: str | None
    value: Raw | UnsetType = UNSET
    value_base64: str | UnsetType = UNSET


class ApprovalResponse(Struct, frozen=True):
    """A job that waits for a person. Decide with `job_id` and the `number` of its step."""

    job_id: str
    queue: str
    type: str
    step: StepResponse


def step_response(step: Step, value: bytes | None = None) -> StepResponse:
    """Builds the response for a step, and masks its value."""
    approval = step.approval
    return StepResponse(
        number=step.number,
        name=step.name,
        kind=step.kind,
        status=step.state,
        started_at=instant(step.started_at),
        ended_at=instant_or_none(step.ended_at),
        deadline=instant_or_none(step.deadline),
        question=step.question or None,
        decision=(
            None
            if approval is None
            else DecisionResponse(approval.approved, approval.by, redacted_text(approval.reason))
        ),
        error=_error(step.error),
        children=[ChildResponse(child.id, child.queue, child.state, _error(child.error)) for child in step.children],
        skipped=step.is_skipped,
        unused=step.is_unused,
        signal=step.signal or None,
        value_type=step.value_type or None,
        rejection=step.rejection or None,
        **json_or_base64("value", shown(value)),
    )


def approval_response(approval: OpenApproval) -> ApprovalResponse:
    """Builds the response for an open approval."""
    return ApprovalResponse(approval.job_id, approval.queue, approval.job_type, step_response(approval.step))


def _error(error: StepError | None) -> Error | None:
    return Error(error.kind, error.message) if error else None
