"""A claimed job with the state of its attempt: progress, log lines, follow-up jobs, and the reason to stop."""

import asyncio
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any

import msgspec

from leaseforge.core.transitions.claim import Claim
from leaseforge.core.transitions.worker import Settlement
from leaseforge.model.errors import AttemptEnded, TooManyFollowUps
from leaseforge.model.jobs import NewJob
from leaseforge.model.limits import MAX_FOLLOW_UP_BYTES, MAX_FOLLOW_UPS, MAX_LOG_LINES
from leaseforge.model.retry_policy import RetryPolicy

if TYPE_CHECKING:
    from leaseforge_worker.tracing import JobTrace


@dataclass(frozen=True, slots=True)
class ProgressUpdate:
    """One update for Redis: log lines, numbered from `first` within the attempt, and the newest progress."""

    first: int
    lines: tuple[str, ...]
    progress: tuple[int, str] | None


class ProgressBuffer:
    """Buffers progress and log lines of one attempt. Any thread writes, the event loop reads.

    Holds at most 200 lines. If more are logged before an update is sent, the oldest are dropped, and one line says how
    many. An update stays the same until it is confirmed, so that sending it again has no effect.
    """

    __slots__ = ("_closed", "_dropped", "_lines", "_lock", "_next", "_progress", "_under_way")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._closed = False
        self._lines: deque[str] = deque()
        self._dropped = 0
        self._progress: tuple[int, str] | None = None
        self._next = 1
        self._under_way: ProgressUpdate | None = None

    @property
    def has_unsent(self) -> bool:
        """True if there is something Redis has not confirmed."""
        return bool(self._under_way or self._lines or self._progress)

    def add_log_line(self, line: str) -> None:
        """Adds a log line."""
        with self._lock:
            if self._closed:
                return
            if len(self._lines) >= MAX_LOG_LINES:
                self._drop_oldest()
            self._lines.append(line)

    def set_progress(self, percent: int, note: str) -> None:
        """Sets the progress. Replaces progress that was not sent yet."""
        with self._lock:
            if not self._closed:
                self._progress = (percent, note)

    def close(self) -> None:
        """Ignores everything that is reported after this call."""
        with self._lock:
            self._closed = True

    def next_update(self) -> ProgressUpdate | None:
        """The update to send now, or None. Returns the same update until `confirm_update` is called."""
        with self._lock:
            if self._under_way is None and self.has_unsent:
                self._under_way = self._compose_update()
            return self._under_way

    def confirm_update(self) -> None:
        """Confirms that Redis has the update."""
        self._under_way = None

    def _compose_update(self) -> ProgressUpdate:
        if self._dropped:
            if len(self._lines) == MAX_LOG_LINES:
                self._drop_oldest()  # makes room for the line below
            self._lines.appendleft(f"({self._dropped:,} lines dropped here: they came too fast)")
        update = ProgressUpdate(self._next, tuple(self._lines), self._progress)
        self._next += len(update.lines)
        self._lines.clear()
        self._dropped = 0
        self._progress = None
        return update

    def _drop_oldest(self) -> None:
        self._lines.popleft()
        self._dropped += 1


class FollowUps:
    """Collects the follow-up jobs of one attempt. Any thread may add one.

    They are stored when the attempt completes: at most 200 jobs with 4 MiB of payloads.
    """

    __slots__ = ("_jobs", "_lock", "_size", "_taken")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._jobs: list[NewJob] = []
        self._size = 0
        self._taken = False

    def add(self, job: NewJob) -> None:
        """Adds a job. Raises TooManyFollowUps or AttemptEnded."""
        with self._lock:
            if self._taken:
                raise AttemptEnded(f"the attempt has ended: {job.type!r} cannot follow it any more")
            if len(self._jobs) >= MAX_FOLLOW_UPS:
                raise TooManyFollowUps(f"an attempt asks for at most {MAX_FOLLOW_UPS} follow-ups")
            if self._size + len(job.payload) > MAX_FOLLOW_UP_BYTES:
                raise TooManyFollowUps(f"the follow-ups of an attempt hold at most {MAX_FOLLOW_UP_BYTES:,} bytes")
            self._jobs.append(job)
            self._size += len(job.payload)

    def take(self) -> tuple[NewJob, ...]:
        """Returns all jobs in the order they were added. No job can be added afterwards."""
        with self._lock:
            self._taken = True
            return tuple(self._jobs)


Clock = Callable[[], float]
Key = tuple[str, str]
"""(id, token). If the same job is claimed twice, the token tells the two claims apart."""
_CREATING_BUFFER = threading.Lock()
"""Several threads of one handler may report its first progress or follow-up at the same time."""


class Stop(StrEnum):
    """The reason to stop an attempt before its handler returns."""

    TIMEOUT = "timeout"
    CANCELLED = "cancelled"
    """An operator cancelled the job."""
    FENCED = "fenced"
    """Another claim has the job. The result of this attempt is ignored."""
    RELEASED = "released"
    """The worker stops and returns the job to its queue."""


class ClaimedJob(msgspec.Struct, eq=False):
    """One claimed job. Written by the event loop, and a few fields by other threads.

    `confirmed_at` is the local monotonic time just before the claim or the last successful renewal was sent. The lease
    lasts at least `lease_s` from there.
    """

    claim: Claim
    confirmed_at: float
    lease_s: float
    clock: Clock = time.monotonic
    waiting_since: float = 0.0
    started_at: float = 0.0
    ended_at: float = 0.0
    deadline: float = 0.0
    entered: bool = False
    """True if a coroutine handler took its first step."""
    isolated: bool = False
    """True if it runs in a child process."""
    ended: bool = False
    abandoned: bool = False
    interrupted: bool = False
    """True if the handler did not stop when asked, and was interrupted. Its result does not count."""
    thread_id: int = 0
    """The thread of a `def` handler."""
    thread_done: bool = False
    thread_calls: dict[Future[Any], list[int]] | None = None
    """The unfinished `to_thread` calls of a coroutine handler, each with its thread once it has started."""
    stop: Stop | None = None
    pending_stop: Stop | None = None
    """Set by the renewal thread, before the event loop sets `stop`."""
    task: asyncio.Task[None] | None = None
    policy: RetryPolicy | None = None
    settlement: Settlement | None = None
    follow_ups: FollowUps | None = None
    progress: ProgressBuffer | None = None
    trace: "JobTrace | None" = None
    """Its spans, if traces are recorded."""

    def __repr__(self) -> str:
        """Leaves out payload and result, which may hold secrets."""
        return f"<ClaimedJob {self.claim.id}>"

    @property
    def key(self) -> Key:
        """Identifies this claim within its queue."""
        return self.claim.id, self.claim.token

    @property
    def facts(self) -> dict[str, str]:
        """The fields of every log line about this job."""
        claim = self.claim
        facts = {"job_id": claim.id, "type": claim.type, "queue": claim.queue}
        return facts if self.trace is None else facts | self.trace.facts

    @property
    def cancelled(self) -> bool:
        """True if the handler has been asked to stop."""
        return self.stop is not None

    @property
    def lease_at_risk(self) -> bool:
        """True if the lease may have expired."""
        return self.clock() - self.confirmed_at >= self.lease_s

    @property
    def needs_renewal_first(self) -> bool:
        """True if more than half of the lease has passed. Such a job starts only after a renewal."""
        return self.clock() - self.confirmed_at > self.lease_s / 2

    @property
    def has_unsent_progress(self) -> bool:
        """True if there is progress that Redis has not confirmed."""
        return self.progress is not None and self.progress.has_unsent

    def follow_up(self, job: NewJob) -> None:
        """See RunState."""
        with _CREATING_BUFFER:
            follow_ups = self.follow_ups = self.follow_ups or FollowUps()
        if self.ended:
            raise AttemptEnded(f"the attempt has ended: {job.type!r} cannot follow it any more")
        follow_ups.add(job)

    def report_progress(self, percent: int, note: str) -> None:
        """See RunState."""
        self._progress_buffer().set_progress(percent, note)

    def add_log_line(self, line: str) -> None:
        """See RunState."""
        self._progress_buffer().add_log_line(line)

    def _progress_buffer(self) -> ProgressBuffer:
        with _CREATING_BUFFER:
            buffer = self.progress = self.progress or ProgressBuffer()
        return buffer


class ClaimedJobs:
    """The jobs that this worker has claimed, by queue. The event loop changes it, the renewal thread reads copies."""

    def __init__(self) -> None:
        self.refused: tuple[ClaimedJob, ...] = ()
        """Jobs whose settlement was refused since the last renewal, because their lease was lost."""
        self._queues: defaultdict[str, dict[Key, ClaimedJob]] = defaultdict(dict)
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[ClaimedJob]:
        for jobs in list(self._queues.values()):
            yield from list(jobs.values())

    def add(self, job: ClaimedJob) -> bool:
        """Adds a job. Returns False if this claim is already known."""
        jobs, key = self._queues[job.claim.queue], job.key
        if key in jobs:
            return False
        jobs[key] = job
        self._count += 1
        return True

    def discard(self, job: ClaimedJob) -> None:
        """Removes a job after its settlement, or after its lease is lost."""
        if self._queues[job.claim.queue].pop(job.key, None) is not None:
            self._count -= 1

    def queues(self) -> list[str]:
        """The queues that may have claimed jobs."""
        return list(self._queues)

    def of(self, queue: str) -> list[ClaimedJob]:
        """A copy of the claimed jobs of one queue. Callable from any thread."""
        jobs = self._queues.get(queue)
        return list(jobs.values()) if jobs else []
