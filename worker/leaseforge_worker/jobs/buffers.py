"""Buffers for the progress, log lines and follow-up jobs of an attempt."""

import threading
from collections import deque
from dataclasses import dataclass, field

from leaseforge.model.errors import AttemptEnded, TooManyFollowUps
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_FOLLOW_UP_BYTES, MAX_FOLLOW_UPS, MAX_LOG_LINES


@dataclass(frozen=True, slots=True)
class ProgressUpdate:
    """One update for Redis: log lines, numbered from `first` within the attempt, and the newest progress."""

    first: int
    lines: tuple[str, ...]
    progress: tuple[int, str] | None
    values: dict[str, bytes] = field(default_factory=dict)
    """By the name of their field: see `RunState.report_value`."""


class ProgressBuffer:
    """Buffers progress and log lines of one attempt. Any thread writes, the event loop reads.

    Holds at most 200 lines. If more are logged before an update is sent, the oldest are dropped, and one line says how
    many. An update stays the same until it is confirmed, so that sending it again has no effect.
    """

    __slots__ = ("_closed", "_dropped", "_lines", "_lock", "_next", "_progress", "_under_way", "_values")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._closed = False
        self._lines: deque[str] = deque()
        self._dropped = 0
        self._progress: tuple[int, str] | None = None
        self._values: dict[str, bytes] = {}
        self._next = 1
        self._under_way: ProgressUpdate | None = None

    @property
    def has_unsent(self) -> bool:
        """True if there is something Redis has not confirmed."""
        return bool(self._under_way or self._lines or self._progress or self._values)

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

    def set_value(self, name: str, value: bytes) -> None:
        """Sets a reported value. Replaces one that was not sent yet."""
        with self._lock:
            if not self._closed:
                self._values[name] = value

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
            self._next += self._dropped  # the numbers still show the loss when Redis has trimmed that line
        update = ProgressUpdate(self._next, tuple(self._lines), self._progress, self._values)
        self._next += len(update.lines)
        self._lines.clear()
        self._dropped = 0
        self._progress, self._values = None, {}
        return update

    def _drop_oldest(self) -> None:
        self._lines.popleft()
        self._dropped += 1


class FollowUps:
    """Collects the follow-up jobs of one attempt. Any thread may add one.

    They are stored when the attempt completes or continues: at most 200 jobs with 4 MiB of payloads.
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
