"""A stored schedule and its runs."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from leaseforge.model.job_request import NewJob
from leaseforge.model.schedule import Schedule
from leaseforge.model.states import JobState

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
    """One due time of a schedule, or one "run now". The job's state and times stay after the job is removed."""

    id: str
    """The id of the run, and of its job if it has one."""
    due_at: datetime
    """When the run was due."""
    fired_at: datetime
    """When the run was recorded."""
    outcome: RunOutcome
    """`enqueued`, or why it has no job: `overlap`, `missed` or `skipped`."""
    missed: int
    """The earlier due times that passed without a worker, up to 1,000."""
    is_manual: bool
    """True for "run now"."""
    state: JobState | None
    """The state of its job."""
    started_at: datetime | None
    """When the last attempt of its job started."""
    finished_at: datetime | None
    """When its job ended."""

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
    """A stored schedule."""

    name: str
    """The name of the schedule."""
    queue: str
    """The queue of its jobs."""
    when: Schedule
    """Its times and policies."""
    job: NewJob
    """The template of its jobs."""
    next_run_at: datetime | None
    """The next due time. None while it is paused without an end."""
    paused_until: datetime | None
    """When the pause ends, if it has an end."""
    declared_at: datetime | None
    """The last time that a worker had it in its code."""
    runs: tuple[ScheduleRun, ...]
    """Its last runs, newest first."""
    as_of: datetime
    """When it was read, by the clock of Redis."""
    rev: str = field(repr=False)
    """Identifies this version of the stored schedule."""
    paused_at: datetime | None = None
    """When the pause began."""
    paused_by: str = ""
    """The user who paused it, or ''."""
    pause_reason: str = ""
    """The reason that was given for the pause, or ''."""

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
class UnreadableSchedule:
    """A stored schedule that this process cannot read, for example because it lacks the time zone."""

    name: str
    queue: str
    error: str


@dataclass(frozen=True, slots=True)
class SchedulePage:
    """One page of schedules, and the number on all pages."""

    schedules: list[ScheduleInfo]
    total: int
    unreadable: list[UnreadableSchedule] = field(default_factory=list)
