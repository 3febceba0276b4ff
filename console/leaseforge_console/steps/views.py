"""Describes the steps of a job."""

from collections import Counter
from dataclasses import dataclass
from datetime import datetime

from leaseforge.common.redaction import redacted_text
from leaseforge.model.jobs import Job, JobError
from leaseforge.model.states import ENDED, JobState
from leaseforge.model.steps import Step, StepKind, StepState
from leaseforge_console.formatting.filters import plural, relative, state_label
from leaseforge_console.job_detail.history import error_text

_ANSWERS = {StepKind.RUN: "", StepKind.SLEEP: "Slept", StepKind.SIGNAL: "Signal received"}


@dataclass(frozen=True, slots=True)
class StepSummary:
    """The outcome of a step. `tone` is a state class of the stylesheet. An open wait ends now."""

    tone: str
    note: str
    started_at: datetime
    ended_at: datetime


def is_open(job: Job, step: Step, now: datetime) -> bool:
    """Returns true if the job waits at this step, so that an answer can succeed."""
    is_live = job.state not in (*ENDED, JobState.DELETED)
    return is_live and step.state is StepState.WAITING and bool(step.deadline and step.deadline > now)


def needs_correction(job: Job, step: Step) -> bool:
    """Returns true if the job failed because of the value of this signal, so that another one can replace it."""
    return bool(step.rejection) and job.state is JobState.DEAD and job.step == step.name


def describe_step(job: Job, step: Step, now: datetime) -> StepSummary:
    """Says what became of a step."""
    stopped_at = job.finished_at or (job.deletion.at if job.deletion else now)
    end = step.ended_at or min(stopped_at, step.deadline or now)
    return StepSummary(*_describe_outcome(job, step, now), step.started_at, max(end, step.started_at))


def _describe_outcome(job: Job, step: Step, now: datetime) -> tuple[str, str]:
    if (approval := step.approval) is not None:
        text = ("Approved" if approval else "Rejected") + (f" by {approval.by}" if approval.by else "")
        reason = f": {redacted_text(approval.reason)}" if approval.reason else ""
        return "completed" if approval else "cancelled", text + reason
    if step.rejection:
        return "failed", f"The signal does not fit {step.value_type or 'its type'}: {step.rejection}"
    if step.is_skipped:
        return "cancelled", "Skipped by an operator"
    if step.state is StepState.TIMED_OUT:
        return "warn", "Timed out"
    if step.state is StepState.WAITING and not is_open(job, step, now):
        has_ended = job.state in (*ENDED, JobState.DELETED)
        return ("cancelled", f"The job is {state_label(job.state)}") if has_ended else ("waiting", "The wait is over")
    tone = {StepState.WAITING: "scheduled", StepState.DONE: "completed"}.get(step.state, "failed")
    if step.kind is StepKind.CHILDREN:
        counts = Counter(child.state for child in step.children)
        completed, _ = counts.pop("completed", 0), counts.pop("open", 0)
        others = "".join(f", {count:,} {state_label(state)}" for state, count in counts.items())
        return tone, f"{completed:,} of {plural(len(step.children), 'job')} completed{others}"
    if step.state is StepState.WAITING:
        deadline = relative(step.deadline or now, now)
        expected = f"Expects {step.value_type}. " if step.value_type else ""
        return tone, f"Continues {deadline}" if step.kind is StepKind.SLEEP else f"{expected}Times out {deadline}"
    return tone, error_text(JobError(step.error.kind, step.error.message)) if step.error else _ANSWERS.get(
        step.kind, ""
    )
