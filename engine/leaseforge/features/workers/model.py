"""Types for workers: their reports, states and commands."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum

import msgspec

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.model import limits
from leaseforge.model.records import datetime_or_epoch
from leaseforge.model.states import JobState


class WorkerState(StrEnum):
    """The state of a worker."""

    RUNNING = "running"
    QUIET = "quiet"
    """Claims no new jobs and finishes the running ones."""
    STOPPING = "stopping"
    """Claims no new jobs and exits when the running ones have ended."""
    LOST = "lost"
    """Its reports stopped without deregistration. Its jobs are recovered when their leases expire."""


class Command(StrEnum):
    """A command of an operator to a worker."""

    QUIET = "quiet"
    """Claim no new jobs."""
    RESUME = "resume"
    """Claim jobs again after quiet."""
    STOP = "stop"
    """Finish the running jobs and exit."""


class ReportedJob(msgspec.Struct, frozen=True, array_like=True):
    """A running job in a worker's report. `started_ms` is Unix time by the worker's clock.

    `stop` says why the worker stops the attempt: timeout, cancelled, fenced or released. Otherwise it is ''.
    """

    id: str
    queue: str
    type: str
    fence: int
    started_ms: int
    stop: str = ""

    @property
    def started_at(self) -> datetime:
        """`started_ms` as a datetime. Converted on demand, because most reported jobs are never shown."""
        return datetime_or_epoch(self.started_ms)


class TypeAttempts(msgspec.Struct, frozen=True, array_like=True):
    """A worker's recent attempts of one job type. `streak` counts the completions since its last failure."""

    queue: str
    type: str
    completed: int
    failed: int
    streak: int = 0


class RecentAttempts(msgspec.Struct, frozen=True):
    """A worker's attempts in the last five minutes. Snoozes and retries without an exception do not count.

    `types` has at most 50 entries, those with the most failures first. The totals include all types.
    """

    completed: int = 0
    failed: int = 0
    types: tuple[TypeAttempts, ...] = ()


class WorkerReport(msgspec.Struct, frozen=True):
    """The state that a worker reports each time it renews its leases.

    `running` names the first 100 jobs, `running_count` counts all. Without another report within `ttl_ms` the worker is
    lost. After a crash, the parent process adds `exit_status` (128 + the number for a signal) and `last_log`.
    `abandoned` names the first 100 attempts that were settled although their code still runs. `signatures` is
    the digest under which the worker publishes the argument names of its tasks.
    """

    id: str
    host: str
    pid: int
    version: str
    queues: tuple[str, ...]
    types: tuple[str, ...]
    slots: int
    state: WorkerState
    rss_bytes: int
    started_ms: int
    ttl_ms: int
    longest_renewal_gap_ms: int = 0
    running_count: int = 0
    running: tuple[ReportedJob, ...] = ()
    running_by_queue: dict[str, int] = {}
    release: str = ""
    exit_status: int | None = None
    last_log: str = ""
    abandoned: tuple[ReportedJob, ...] = ()
    abandoned_count: int = 0
    signatures: str = ""
    has_all_queues: bool = False
    """True if it also takes queues that are newer than this report."""
    quiet_until_ms: int = 0
    """When a quiet worker resumes, as Unix time. 0 if it waits for a command."""
    attempts: RecentAttempts | None = None
    """None if the stored report has no `attempts`."""
    has_strict_order: bool = False
    """True if it claims from a queue only while the earlier ones in `queues` are empty."""


@dataclass(frozen=True, slots=True)
class Registered:
    """The reply to a report: the pending command ('' for none) and the number of live workers of each queue.

    Each reply repeats the command until the worker confirms its `command_id`.
    """

    command_id: str
    command: str
    consumers: dict[str, int]
    is_new: bool = False
    """Redis did not know this worker: it has just started, was silent for long, or Redis lost its data."""
    stack_requests: tuple[str, ...] = ()
    """The ids of the jobs whose stacks operators want to see."""

    @property
    def until_ms(self) -> int:
        """When a quiet command ends, as Unix time. 0 if it has no end."""
        end = self.command_id.partition("@")[2]
        return int(end) if end.isdecimal() else 0


class WorkerInfo(WorkerReport, frozen=True, kw_only=True):
    """A worker's last report, and when Redis got it. `state` is lost if the report has expired.

    `wanted` is the command that it has not confirmed yet. Only `get_worker` reads it, lists do not.
    """

    last_seen_at: datetime
    wanted: Command | None = None

    @property
    def started_at(self) -> datetime:
        """`started_ms` as a datetime."""
        return datetime_or_epoch(self.started_ms)

    @property
    def quiet_until(self) -> datetime | None:
        """When the worker resumes by itself, if it is quiet."""
        has_end = self.quiet_until_ms and self.state is WorkerState.QUIET
        return datetime_or_epoch(self.quiet_until_ms) if has_end else None


def separate_claimed_ahead(queues: Sequence[QueueInfo], workers: Iterable[WorkerInfo]) -> list[QueueInfo]:
    """Splits claimed jobs into running ones, which have a slot in their worker, and waiting ones. Needs all queues.

    The workers' last reports say which queues' jobs use the slots. A slot that was free then counts as used if
    there are further claimed jobs. Jobs of a queue without live workers count as running until their leases expire.
    """
    live = [worker for worker in workers if worker.state is not WorkerState.LOST]
    served = {name for worker in live for name in worker.queues}
    ahead = {queue.name: queue.running for queue in queues if queue.name in served}

    def start(name: str, limit: int) -> int:
        started = min(ahead.get(name, 0), limit)
        if started:
            ahead[name] -= started
        return started

    free = [worker.slots for worker in live]
    for index, worker in enumerate(live):
        for name, count in worker.running_by_queue.items():
            free[index] -= start(name, min(count, free[index]))
    for index, worker in enumerate(live):
        for name in sorted({name for name, count in ahead.items() if count}.intersection(worker.queues)):
            free[index] -= start(name, free[index])
    return [_without(queue, ahead[queue.name]) if ahead.get(queue.name) else queue for queue in queues]


def _without(queue: QueueInfo, ahead: int) -> QueueInfo:
    running = queue.counts[JobState.RUNNING] - ahead
    return replace(queue, counts={**queue.counts, JobState.RUNNING: running}, claimed_ahead=ahead)


def is_worker_id(text: object) -> bool:
    """Returns whether `text` is a valid worker id."""
    if not isinstance(text, str) or not text:
        return False
    try:
        return len(text.encode()) <= limits.MAX_KEY_BYTES
    except UnicodeEncodeError:
        return False
