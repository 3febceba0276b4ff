"""A stored schedule and its runs."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from leaseforge.model.jobs import JobState, NewJob
from leaseforge.model.schedule import Schedule

MAX_SCHEDULES = 1000
"""For each queue."""
MAX_PAYLOAD_BYTES = 65_536
MAX_MISSED = 1000
LATE_AFTER = timedelta(minutes=1)
DECLARE_EVERY = timedelta(minutes=1)
UNDECLARED_AFTER = timedelta(minutes=3)
DELETE_UNDECLARED_AFTER = timedelta(days=7)

RunOutcome = Literal["enqueued", "overlap", "missed", "skipped"]


@dataclass(frozen=True, slots=True)
class ScheduleRun:
    """One due time of a schedule, or one "run now" (`is_manual`).

    Only the outcome `enqueued` has a job. Otherwise the previous job had not ended (`overlap`), no worker was there in
    time (`missed`), or an operator `skipped` the run. `missed` counts the earlier due times that passed without a
    worker, up to 1,000. The job's state and times stay after the job is removed.
    """

    id: str
    due_at: datetime
    fired_at: datetime
    outcome: RunOutcome
    missed: int
    is_manual: bool
    state: JobState | None
    started_at: datetime | None
    finished_at: datetime | None

    @property
    def job_id(self) -> str | None:
        """The id of the run's job, if it has one."""
        return self.id if self.outcome == "enqueued" else None

    @property
    def duration(self) -> float | None:
        """Seconds from the start of the job's last attempt to its end."""
        return (self.finished_at - self.started_at).total_seconds() if self.started_at and self.finished_at else None


@dataclass(frozen=True, slots=True)
class ScheduleInfo:
    """A stored schedule at the Redis time `as_of`. `job` is the template of its jobs; `runs` has the newest first.

    `next_run_at` is None while it is paused without an end. `declared_at` is the last time a worker had it in its code.
    """

    name: str
    queue: str
    when: Schedule
    job: NewJob
    next_run_at: datetime | None
    paused_until: datetime | None
    declared_at: datetime | None
    runs: tuple[ScheduleRun, ...]
    as_of: datetime
    rev: str = field(repr=False)
    paused_at: datetime | None = None
    paused_by: str = ""
    pause_reason: str = ""

    @property
    def source(self) -> Literal["code", "manual"]:
        """`code` for a schedule from `@task(schedule=...)`."""
        return "code" if self.declared_at else "manual"

    @property
    def is_paused(self) -> bool:
        """True during a pause, with or without an end."""
        return self.next_run_at is None or self.paused_until is not None

    @property
    def is_declared(self) -> bool:
        """True if a worker had it in its code in the last 3 minutes. Then only the code can change or delete it."""
        return self.declared_at is not None and self.as_of - self.declared_at < UNDECLARED_AFTER

    @property
    def late_by(self) -> float | None:
        """Seconds for which the next run has waited for a worker, if that is more than a minute."""
        late = self.as_of - (self.next_run_at or self.as_of)
        return late.total_seconds() if late > LATE_AFTER else None


@dataclass(frozen=True, slots=True)
class SchedulePage:
    """One page of schedules, and the number on all pages."""

    schedules: list[ScheduleInfo]
    total: int
