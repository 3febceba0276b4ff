"""The steps of a job on one time axis."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import accumulate, pairwise

from leaseforge.model.jobs import ENDED, Job, JobError, JobState
from leaseforge.model.redaction import redacted_text
from leaseforge.model.steps import Step, StepKind, StepState
from leaseforge_console.filters import duration, plural, state_label, wait_label, when
from leaseforge_console.job_detail.history import error_text
from leaseforge_console.tables import Pager, range_text

PAGE_SIZE = 50
_WAIT_SHARE = 0.4
"""On the axis, a wait is at most this share of the time in which steps ran. A gap gets a quarter of that."""
_ANSWERS = {StepKind.RUN: "", StepKind.SLEEP: "Slept", StepKind.SIGNAL: "Signal received"}


@dataclass(frozen=True, slots=True)
class Bar:
    """A part of the axis, from 0 to 1. `is_cut` marks a wait that is drawn shorter than it was."""

    start: float
    end: float
    is_cut: bool


@dataclass(frozen=True, slots=True)
class StepRow:
    """A step, or without one the attempt after the last step. `tone` is a state class of the stylesheet."""

    step: Step | None
    tone: str
    note: str
    started_at: datetime
    ended_at: datetime

    @property
    def is_wait(self) -> bool:
        """True for a time in which the job used no worker slot."""
        return self.step.kind is not StepKind.RUN if self.step else self.tone == "retrying"

    @property
    def took(self) -> str:
        """The duration so far."""
        return duration((self.ended_at - self.started_at).total_seconds())


@dataclass(frozen=True, slots=True)
class StepList:
    """One page of the steps. `open_wait` can be on another page."""

    rows: list[tuple[StepRow, Bar]]
    total: int
    open_wait: Step | None
    pager: Pager

    @property
    def start(self) -> datetime:
        """The left end of the axis."""
        return min(row.started_at for row, _ in self.rows)

    @property
    def end(self) -> datetime:
        """The right end of the axis."""
        return max(row.ended_at for row, _ in self.rows)


def list_rows(job: Job, steps: Sequence[Step], now: datetime, offset: int | None) -> StepList:
    """Builds the page at `offset`. Without a valid one it shows the newest steps."""
    last = max(len(steps) - PAGE_SIZE, 0)
    start = offset if offset is not None and 0 <= offset < last else last
    rows = [describe_step(job, step, now) for step in steps[start : start + PAGE_SIZE]]
    path = f"/jobs/{job.id}?steps="
    pager = Pager(
        range_text(start, len(rows), len(steps), "step"),
        f"{path}{max(start - PAGE_SIZE, 0)}" if start else None,
        f"{path}{start + PAGE_SIZE}" if start < last else None,
    )
    open_wait = next((step for step in reversed(steps) if is_open(job, step, now)), None)
    if start == last and rows and not open_wait and (attempt := _describe_attempt(job, rows, now)):
        rows.append(attempt)
    return StepList(list(zip(rows, place_bars(rows), strict=True)), len(steps), open_wait, pager)


def is_open(job: Job, step: Step, now: datetime) -> bool:
    """Returns true if the job waits at this step, so that an answer can succeed."""
    is_live = job.state not in (*ENDED, JobState.DELETED)
    return is_live and step.state is StepState.WAITING and bool(step.deadline and step.deadline > now)


def needs_correction(job: Job, step: Step) -> bool:
    """Returns true if the job failed because of the value of this signal, so that another one can replace it."""
    return bool(step.rejection) and job.state is JobState.DEAD and job.step == step.name


def describe_step(job: Job, step: Step, now: datetime) -> StepRow:
    """Says what became of a step."""
    stopped_at = job.finished_at or (job.deletion.at if job.deletion else now)
    end = step.ended_at or min(stopped_at, step.deadline or now)
    return StepRow(step, *_describe_outcome(job, step, now), step.started_at, max(end, step.started_at))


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
        return tone, wait_label(step.kind, step.deadline, now)
    return tone, error_text(JobError(step.error.kind, step.error.message)) if step.error else _ANSWERS.get(
        step.kind, ""
    )


def _describe_attempt(job: Job, rows: Sequence[StepRow], now: datetime) -> StepRow | None:
    """A step has no row until it ends, so this one stands for it."""
    since = max(job.started_at or now, *(row.ended_at for row in rows))
    if job.state is JobState.RUNNING:
        return StepRow(None, "running", f"Running since {when(since, now, 'seconds')}", since, max(now, since))
    if job.state is JobState.RETRYING:
        return StepRow(None, "retrying", error_text(job.error) if job.error else "", since, max(now, since))
    return None


def place_bars(rows: Sequence[StepRow]) -> list[Bar]:
    """Puts the rows on one axis. Waits and gaps are shortened, or a wait of days would hide steps of seconds."""
    times = sorted({time for row in rows for time in (row.started_at, row.ended_at)})
    parts = [
        ((end - start).total_seconds(), {row.is_wait for row in rows if row.started_at <= start < row.ended_at})
        for start, end in pairwise(times)
    ]
    longest_wait = _WAIT_SHARE * sum(length for length, waits in parts if False in waits) or 1
    lengths = [
        length if False in waits else min(length, longest_wait if waits else longest_wait / 4)
        for length, waits in parts
    ]
    places = dict(zip(times, accumulate(lengths, initial=0.0), strict=False))
    total = sum(lengths) or 1
    return [
        Bar(
            places[row.started_at] / total,
            places[row.ended_at] / total,
            row.is_wait and (row.ended_at - row.started_at).total_seconds() > longest_wait,
        )
        for row in rows
    ]
