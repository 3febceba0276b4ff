"""A stored job and its parts. The other values about jobs can be imported from here too."""

from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.job_request import (
    NO_OPTIONS,
    Durability,
    Enqueued,
    JobOptions,
    JobRef,
    NewJob,
    Options,
    Out,
    Parent,
)
from leaseforge.model.states import ENDED, JobState, ResultCode
from leaseforge.model.times import Seconds, to_ms

__all__ = [
    "ENDED",
    "NO_OPTIONS",
    "Attempt",
    "Deletion",
    "Durability",
    "Enqueued",
    "ErrorGroup",
    "Job",
    "JobError",
    "JobOptions",
    "JobRef",
    "JobState",
    "Lease",
    "LogLine",
    "Members",
    "NewJob",
    "Options",
    "Out",
    "Parent",
    "Progress",
    "ResultCode",
    "Seconds",
    "WaitReason",
    "to_ms",
]

WaitReason = Literal["batch", "key", "sleep", "signal", "approval", "children"]


@dataclass(frozen=True, slots=True)
class JobError:
    """Error of a failed attempt: the exception's class, and its message of at most 1 KiB."""

    kind: str
    message: str


@dataclass(frozen=True, slots=True)
class Attempt:
    """An attempt that did not complete.

    `outcome` is failed, timeout, snoozed, crashed, released, restarted, lost or cancelled.
    """

    number: int
    outcome: str
    worker: str
    fence: int
    started_at: datetime
    ended_at: datetime
    error: JobError | None
    traceback: str
    release: str = ""
    abandoned: bool = False
    """True if the worker settled the attempt although its code had not ended."""


@dataclass(frozen=True, slots=True)
class Progress:
    """Progress that a running job reported. `at` is None if a worker of an older release stored it."""

    percent: int
    note: str
    at: datetime | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class LogLine:
    """A line of a job's log. `number` counts from 1 in each attempt; `fence` is the attempt's fencing number."""

    number: int
    at: datetime
    fence: int
    text: str


@dataclass(frozen=True, slots=True)
class Lease:
    """The right of a worker to run a job until `expires_at`. `fence` increases with every claim of the queue."""

    fence: int
    expires_at: datetime


@dataclass(frozen=True, slots=True)
class Members:
    """The members of a batch, counted by outcome.

    `open` counts those that have not ended, and one for each producer that is still adding members. `removed` counts
    those that were deleted before they ended.
    """

    open: int = 0
    completed: int = 0
    dead: int = 0
    cancelled: int = 0
    removed: int = 0


@dataclass(frozen=True, slots=True)
class Deletion:
    """When a job was deleted, by which user and operation. Restoring it returns it to `previous_state`."""

    at: datetime
    by: str | None
    operation: str | None
    previous_state: str


@dataclass(frozen=True, slots=True)
class Job:
    """A stored job.

    `attempts` counts all claims; `attempts_base` is its value at the last replay. `failures` counts errors and
    timeouts, `recoveries` counts lost leases and crashes, both since the last replay or step. `releases` counts
    attempts that a worker gave back when it stopped. `due_at` is the time at which a delayed job becomes ready.
    `group` is the key of its group of dead jobs. `rev` increases with every change. Jobs in lists have no `payload`,
    `result` and `history`. `is_in_journal` means that only the Postgres journal still has the job, without `history`.
    """

    id: str
    queue: str
    type: str
    state: JobState
    priority: int
    attempts: int
    attempts_base: int
    failures: int
    recoveries: int
    replays: int
    releases: int
    options: Options
    created_at: datetime | None
    scheduled_at: datetime | None
    ready_at: datetime | None
    due_at: datetime | None
    started_at: datetime | None
    finished_at: datetime | None
    content_type: str
    payload: bytes | None
    result: bytes | None
    error: JobError | None
    reason: str | None
    worker: str | None
    lease: Lease | None
    tags: tuple[str, ...]
    traceparent: str | None
    created_by: str | None
    rev: int
    history: tuple[Attempt, ...]
    search: tuple[str, ...] = ()
    """Tags from the task's search fields, such as `order:4711`."""
    parent: Parent | None = None
    root: str | None = None
    """For a follow-up: the id of the first job of its family."""
    batch: str | None = None
    batch_queue: str | None = None
    """For a member of a batch: the queue of the job that waits for it."""
    members: Members | None = None
    """For the `then` job of a batch: the counts of its members."""
    waits_for: WaitReason | None = None
    """Why a scheduled job waits: for the members of its batch, for a free slot of its key, or at a step."""
    follow_ups: int = 0
    """Number of follow-ups that the job has enqueued."""
    unique_key: str | None = None
    key: str | None = None
    key_limit: int | None = None
    deletion: Deletion | None = None
    cancel_requested: bool = False
    progress: "Progress | None" = None
    group: str | None = None
    is_in_journal: bool = False
    unique_for: float | None = None
    """The longest time for which the job holds its `unique_key`, in seconds."""
    expires_at: datetime | None = None
    """No attempt starts after this time. The job is then cancelled with the `reason` expired."""
    debounce_until: datetime | None = None
    """For a debounced job: the latest due time that further requests can give it."""
    step: str | None = None
    """Name of the job's open wait, or else of its newest step."""
    earlier_failures: int = 0
    """Failures since the last replay that `failures` no longer counts, because each step starts again at 0."""

    @property
    def has_steps(self) -> bool:
        """True if the job has a finished step or an open wait."""
        return self.step is not None
