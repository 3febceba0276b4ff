"""Texts that the lists and pages of jobs share."""

from datetime import datetime

from leaseforge.jobs import Job, JobState
from leaseforge_console.filters import duration, relative

TABS = (
    JobState.READY,
    JobState.RUNNING,
    JobState.RETRYING,
    JobState.SCHEDULED,
    JobState.DEAD,
    JobState.COMPLETED,
    JobState.CANCELLED,
    JobState.DELETED,
)


def waiting_in_workers(state: str, claimed_ahead: int) -> str:
    """Returns the note on claimed jobs that wait for a slot, or an empty text."""
    if state != JobState.RUNNING or not claimed_ahead:
        return ""
    return f", with {claimed_ahead:,} claimed ahead that wait for a slot"


def failures(job: Job) -> str:
    """Failures and their budget, as far as the job itself sets one: `2 of 3`."""
    budget = job.options.max_attempts
    return f"{job.failures:,} of {budget:,}" if budget else f"{job.failures:,}"


def told_when(job: Job, now: datetime) -> tuple[str, datetime | None]:
    """What the state makes worth knowing about time, and the instant it is about."""
    ended = _took(job)
    match job.state:
        case JobState.SCHEDULED if job.due_at:
            return f"due {relative(job.due_at, now)}", job.due_at
        case JobState.RETRYING if job.due_at:
            return f"again {relative(job.due_at, now)}", job.due_at
        case JobState.READY if job.ready_at:
            return f"waits {duration((now - job.ready_at).total_seconds())}", job.ready_at
        case JobState.RUNNING if job.started_at:
            return f"runs {duration((now - job.started_at).total_seconds())}", job.started_at
        case JobState.COMPLETED if job.finished_at:
            return f"done {relative(job.finished_at, now)}{ended}", job.finished_at
        case JobState.DEAD if job.finished_at:
            return f"died {relative(job.finished_at, now)}", job.finished_at
        case JobState.CANCELLED if job.finished_at:
            return f"cancelled {relative(job.finished_at, now)}", job.finished_at
        case JobState.DELETED if job.deletion:
            by = f" by {job.deletion.by}" if job.deletion.by else ""
            return f"deleted{by} {relative(job.deletion.at, now)}", job.deletion.at
    return "", None


def _took(job: Job) -> str:
    if job.started_at and job.finished_at and job.finished_at >= job.started_at:
        return f", took {duration((job.finished_at - job.started_at).total_seconds())}"
    return ""
