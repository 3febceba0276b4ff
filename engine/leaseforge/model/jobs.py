"""Jobs, their states and options, and the result codes of actions on them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Generic, Literal, TypedDict, TypeVar, overload

import msgspec

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.payloads import to_plain

if TYPE_CHECKING:  # `default` needs Python 3.13 at run time
    import typing_extensions

    Out = typing_extensions.TypeVar("Out", covariant=True, default=Any)
else:
    Out = TypeVar("Out", covariant=True)

Seconds = float | timedelta
"""A duration: a number of seconds or a timedelta."""


@overload
def to_ms(duration: Seconds, field: str = ...) -> int: ...
@overload
def to_ms(duration: None, field: str = ...) -> None: ...
def to_ms(duration: object, field: str = "duration") -> int | None:
    """Returns a duration in whole milliseconds. Raises BadInput, which names `field`, if it is not a duration."""
    if duration is None:
        return None
    value = to_plain(duration)
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, int | float) and not isinstance(seconds, bool):
        try:
            return round(seconds * 1000)
        except (ValueError, OverflowError):  # NaN and infinity
            pass
    raise BadInput([FieldProblem(field, f"must be a number of seconds or a timedelta, not {duration!r}")])


def _to_seconds(ms: int | None) -> float | None:
    return None if ms is None else ms / 1000


class ResultCode(StrEnum):
    """Result of an action on a job or queue."""

    OK = "ok"
    CREATED = "created"
    DUPLICATE = "duplicate"
    """An earlier, equal request stored the job. Nothing was stored again."""
    REFUSED = "refused"
    FENCED = "fenced"
    """The caller no longer holds the job's lease. Nothing changed."""
    CANCELLED = "cancelled"
    """The lease was renewed, but an operator cancelled the job."""
    ALREADY_DONE = "already_done"
    """The same request was carried out before. Nothing changed."""
    NOT_FOUND = "not_found"
    PAUSED = "paused"
    EMPTY = "empty"
    CONFLICT = "conflict"
    """The job's state does not allow the action. Nothing changed."""


class JobState(StrEnum):
    """State of a job."""

    SCHEDULED = "scheduled"
    """Waiting for its start time."""
    READY = "ready"
    """Waiting for a worker."""
    RUNNING = "running"
    """Claimed by a worker that holds a lease."""
    RETRYING = "retrying"
    """Waiting for its next attempt after a failure, a crash or a lost lease."""
    COMPLETED = "completed"
    DEAD = "dead"
    """Failed, with no attempts left. Kept until an operator retries or deletes it, or its retention ends."""
    CANCELLED = "cancelled"
    DELETED = "deleted"
    """Deleted by an operator. It can be restored for 24 hours."""


ENDED = (JobState.COMPLETED, JobState.CANCELLED, JobState.DEAD)
"""States of jobs that no worker runs again, unless an operator retries them."""


class Durability(StrEnum):
    """The places where a job must be stored before an enqueue returns."""

    LOCAL = "local"
    """In Redis."""
    REPLICATED = "replicated"
    """In Redis and one replica."""
    JOURNAL = "journal"
    """In Redis and in Postgres. Requires the journal (docs/journal.md)."""


class JobOptions(TypedDict, total=False):
    """Options of one job. They take precedence over the options of `@task`."""

    queue: str
    priority: int
    tags: Sequence[str]
    id: str
    delay: Seconds
    at: datetime
    key: str
    """Jobs with different keys take turns, so that one customer cannot delay the others."""
    key_limit: int
    """At most this many jobs with this key run at once in the queue."""
    unique: str
    """While an unfinished job of the queue has this key, for at most `unique_for`, no second job is stored."""
    unique_for: Seconds
    idempotency_key: str
    """For 24 hours, the same request with this key returns the first job."""
    max_attempts: int
    timeout: Seconds
    retry_delay: Seconds
    max_retry_delay: Seconds
    keep_result: Seconds
    durability: Durability | Literal["local", "replicated", "journal"]
    content_type: str
    created_by: str
    traceparent: str
    tracestate: str


@dataclass(frozen=True, slots=True)
class Options:
    """Timeout and retries of a job or a task. None means the default.

    `max_attempts=0` means no limit.
    """

    max_attempts: int | None = None
    timeout_ms: int | None = None
    backoff_base_ms: int | None = None
    backoff_cap_ms: int | None = None
    keep_result_ms: int | None = None

    @property
    def timeout(self) -> float | None:
        """Time limit of an attempt, in seconds."""
        return _to_seconds(self.timeout_ms)

    @property
    def retry_delay(self) -> float | None:
        """Longest delay after the first failure, in seconds."""
        return _to_seconds(self.backoff_base_ms)

    @property
    def max_retry_delay(self) -> float | None:
        """Longest delay after any failure, in seconds."""
        return _to_seconds(self.backoff_cap_ms)

    @property
    def keep_result(self) -> float | None:
        """Time for which the result is kept, in seconds."""
        return _to_seconds(self.keep_result_ms)

    def encode(self) -> str:
        """Returns the options that are set as compact JSON, or '' if none is set."""
        if self is NO_OPTIONS:
            return ""
        values = {short: value for short, name in _OPTION_NAMES.items() if (value := getattr(self, name)) is not None}
        return msgspec.json.encode(values).decode() if values else ""

    @classmethod
    def decode(cls, text: str | bytes | None) -> "Options":
        """Reads the output of `encode`. Returns empty options if it is damaged."""
        if not text:
            return NO_OPTIONS
        try:
            fields = msgspec.json.decode(text, type=dict[str, object])
            values = {_OPTION_NAMES[short]: value for short, value in fields.items() if short in _OPTION_NAMES}
            return msgspec.convert(values, cls)
        except (msgspec.MsgspecError, ValueError):
            return NO_OPTIONS


_OPTION_NAMES: Mapping[str, str] = {
    "m": "max_attempts",
    "t": "timeout_ms",
    "bb": "backoff_base_ms",
    "bc": "backoff_cap_ms",
    "kr": "keep_result_ms",
}
NO_OPTIONS = Options()


@dataclass(frozen=True, slots=True)
class Parent:
    """The job that enqueued a follow-up."""

    id: str
    queue: str
    type: str


@dataclass(slots=True)  # not frozen: with so many fields, that makes creating a job several times slower
class NewJob(Generic[Out]):
    """A job to enqueue. Create it with `Task.job` or `named_job`, which check every field.

    A request can be repeated safely with the same `id` while the job is kept, or with the same `idempotency_key` for
    24 hours (per queue and creator). `delay_ms` counts from the moment Redis stores the job. `at` is a start time; a
    time in the past means now. While an unfinished job of the queue has the same `unique_key`, for at most
    `unique_ttl_ms`, no other job with this key is stored.
    """

    id: str
    type: str
    payload: bytes
    content_type: str = "application/json"
    queue: str = "default"
    priority: int = 0
    delay_ms: int = 0
    at: datetime | None = None
    idempotency_key: str | None = None
    options: Options = NO_OPTIONS
    tags: tuple[str, ...] = ()
    traceparent: str | None = None
    created_by: str | None = None
    unique_key: str | None = None
    unique_ttl_ms: int = 86_400_000
    tracestate: str | None = None
    durability: Durability = Durability.LOCAL
    key: str | None = None
    key_limit: int | None = None
    search: tuple[str, ...] = ()
    parent: Parent | None = None
    root: str | None = None
    batch: str | None = None
    batch_queue: str | None = None
    task: Any = field(default=None, compare=False, repr=False)
    """The `Task` that created the job, or None. It decodes the result and is not stored."""
    full_payload: bytes | None = field(default=None, compare=False, repr=False)
    """For the idempotency key: the payload with the unset fields of its models, if it has any."""
    sorted_payload: bytes | None = field(default=None, compare=False, repr=False)
    """For the idempotency key: the payload with the items of its sets sorted, if it has any."""
    layout_1_options: str | None = field(default=None, compare=False, repr=False)
    """For the idempotency key: the options as layout 1 encoded them, if the request names a kind of backoff."""
    bulk_position: int | None = field(default=None, compare=False, repr=False)
    """For the idempotency key: the position of the job, if the key covers a whole list."""

    @property
    def delay(self) -> float:
        """Seconds until the job starts."""
        return self.delay_ms / 1000


@dataclass(frozen=True, init=False)
class JobRef(Generic[Out]):
    """An enqueued job. If `created` is False, the request was a duplicate and `id` is the id of the first job."""

    id: str
    queue: str
    created: bool
    task: Any = field(default=None, compare=False, repr=False)
    """The `Task` that decodes the result, or None for a job enqueued by name."""

    def __init__(self, id: str, queue: str, created: bool, task: Any = None) -> None:
        # The generated method of a frozen dataclass is slower: it calls `object.__setattr__` for each field.
        fields = self.__dict__
        fields["id"], fields["queue"], fields["created"], fields["task"] = id, queue, created, task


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
class ErrorGroup:
    """Failures in a queue with the same job type, kind of error and function, and a similar message.

    `message` and `frame` (`module:function:line`) are those of the newest failure. `size` counts the jobs that are dead
    now, `total` all failures, `hourly` those of each of the last 48 hours, oldest first. `releases` has the first
    release with this error and the latest nine. A group is new for 7 days, or until it is marked as known.
    """

    queue: str
    key: str
    type: str
    kind: str
    message: str
    size: int
    first_at: datetime
    last_at: datetime
    frame: str
    total: int
    hourly: tuple[int, ...]
    releases: tuple[str, ...]
    is_new: bool

    @property
    def title(self) -> str:
        """Kind and message in one line."""
        kind = "Crashed its worker" if self.kind == "poison" else self.kind or "Unknown error"
        return f"{kind}: {self.message}" if self.message else kind

    @property
    def is_mixed(self) -> bool:
        """Whether the group collects different errors, because there are too many groups."""
        return self.key in ("other", f"{self.key[:8]}-other")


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
    timeouts, `recoveries` counts lost leases and crashes, both since the last replay. `releases` counts attempts that
    a worker gave back when it stopped. `due_at` is the time at which a scheduled or retrying job becomes ready.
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
    waits_for: Literal["batch", "key"] | None = None
    """Why a scheduled job waits: for the members of its batch, or for a free slot of its key."""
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


class Enqueued(msgspec.Struct, frozen=True, gc=False):
    """Result of enqueueing a job.

    `answer` is created, duplicate (`id` is the id of the earlier job) or refused (the idempotency key was used for a
    different job).
    """

    id: str
    queue: str
    answer: ResultCode
    search: tuple[str, ...] = ()
    """The tags that the request got from search fields."""
