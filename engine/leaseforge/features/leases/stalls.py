"""Finds work that neither ends nor fails: stuck jobs, blocked schedules and lines, and stalled batches."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from leaseforge.core.queries.jobs import job_call, list_jobs
from leaseforge.core.queries.queues import QueueInfo, read_each
from leaseforge.features.leases.running import (
    STUCK_S,
    RunningJob,
    UsualTime,
    get_usual_times,
    list_running,
    read_running_jobs,
    select_stuck,
    stuck_after_s,
)
from leaseforge.model import limits
from leaseforge.model.jobs import Job
from leaseforge.model.names import queue_name_problem
from leaseforge.model.records import datetime_or_epoch, int_or_zero, read_members
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Pipeline, Plan, script_call

BLOCKED_RUNS = 3
STALLED_AFTER = timedelta(hours=1)
MAX_FOUND = 20
"""Stalled batches, queues whose ready jobs are checked for them, and blocked schedules of one queue."""
_UNFINISHED = (JobState.READY, JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING)


@dataclass(frozen=True, slots=True)
class StuckJobs:
    """The jobs of one type and queue that run too long, the oldest first. `limit_s` is the queue's setting, if any."""

    oldest: Job
    jobs: Sequence[RunningJob]
    usual: UsualTime | None
    limit_s: float | None


@dataclass(frozen=True, slots=True)
class BlockedSchedule:
    """A schedule whose runs are skipped or wait until `job` ends, or are replaced before they start.

    `overlap` says which: skip, queue or replace. It covers the last 50 runs.
    """

    name: str
    job: Job
    runs: int
    since: datetime
    overlap: str


@dataclass(frozen=True, slots=True)
class BlockedLines:
    """The ordered keys of a queue that do not advance, up to 200. `job` has blocked its key longest.

    `waiting_for_unordered` counts the keys whose first job cannot start, because their unordered jobs are running.
    """

    job: Job
    since: datetime
    keys: int
    held: int
    waiting_for_unordered: int = 0


class LineRow(NamedTuple):
    """One blocked line, as the script's header describes it."""

    job_id: str
    held: int
    since: datetime
    is_first_attempt: bool
    waits_for_unordered: bool


@dataclass(frozen=True, slots=True)
class StalledBatch:
    """A batch whose counts have not changed `since`. `type` is that of its `then` job, and `member` is due."""

    id: str
    queue: str
    type: str
    open: int
    since: datetime
    member: Job


@dataclass(frozen=True, slots=True)
class Stalls:
    """All work that does not move."""

    jobs: Sequence[StuckJobs] = ()
    schedules: Sequence[BlockedSchedule] = ()
    batches: Sequence[StalledBatch] = ()
    lines: Sequence[BlockedLines] = ()


def find_stalls(queues: Sequence[QueueInfo], now: datetime) -> Plan[Stalls]:
    """Checks these queues. The cost depends on the number of running jobs and schedules, not on the backlog."""
    limits_s = [STALLED_AFTER.total_seconds(), *(stuck_after_s(queue, None) for queue in queues)]
    running = yield from list_running(queues, started_by=now - timedelta(seconds=min(limits_s)))
    stuck = yield from _find_stuck_jobs(queues, running, now)
    return Stalls(
        jobs=stuck,
        schedules=(yield from _find_blocked_schedules(queues)),
        batches=(yield from _find_stalled_batches(queues, running, now)),
        lines=(yield from _find_blocked_lines(queues, {each.oldest.id for each in stuck}, now)),
    )


def _find_stuck_jobs(queues: Sequence[QueueInfo], running: list[RunningJob], now: datetime) -> Plan[list[StuckJobs]]:
    by_name = {queue.name: queue for queue in queues}
    stuck: dict[tuple[str, str], list[RunningJob]] = {}
    for job in (yield from select_stuck(queues, running, now)):
        stuck.setdefault((job.queue, job.type), []).append(job)
    usual = yield from get_usual_times((queue for queue, _ in stuck), now)
    oldest = yield from read_running_jobs([jobs[0] for jobs in stuck.values()][: limits.MAX_PAGE])
    return [
        StuckJobs(job, jobs, usual.of(job.queue, job.type), by_name[job.queue].limits.stuck_after)
        for job in oldest
        if (jobs := stuck.get((job.queue, job.type)))
    ]


def _find_blocked_schedules(queues: Sequence[QueueInfo]) -> Plan[list[BlockedSchedule]]:
    # Blocked runs are expected while an operator has paused the queue, or the job's key.
    paused_keys = {(queue.name, paused.key) for queue in queues for paused in queue.paused_keys}
    names = [queue.name for queue in queues if not queue.paused and any(queue.counts[state] for state in _UNFINISHED)]
    replies = yield from read_each(names, blocked_schedules_call, lambda *_: [])
    rows = [(queue, row) for queue, reply in zip(names, replies, strict=True) for row in reply]
    jobs = yield from Pipeline([job_call(queue, job_id, content=False) for queue, (_, job_id, *_) in rows])
    return [
        BlockedSchedule(name, job, runs, since, overlap)
        for (_, (name, _, runs, since, overlap)), job in zip(rows, jobs, strict=True)
        if job and not ((overlap == "queue" or job.waits_for == "key") and (job.queue, job.key) in paused_keys)
    ]


def blocked_schedules_call(queue: str) -> Call[list[tuple[str, str, int, datetime, str]]]:
    """Reads a queue's blocked schedules: the fields of `BlockedSchedule`, with the id of the job."""

    def read(raw: Sequence[Any]) -> list[tuple[str, str, int, datetime, str]]:
        return [
            (name.decode(), job.decode(), runs, datetime_or_epoch(ms), overlap.decode())
            for name, job, runs, ms, overlap in raw
        ]

    args = (("runs", BLOCKED_RUNS), ("limit", MAX_FOUND))
    return script_call("read_blocked_schedules", queue, args, read)


def _find_blocked_lines(queues: Sequence[QueueInfo], stuck_ids: set[str], now: datetime) -> Plan[list[BlockedLines]]:
    """A job in its first attempt counts only if it is stuck, because its type may always take long."""
    ordered = [queue for queue in queues if queue.has_ordered_jobs and queue.held and not queue.paused]
    after_s = {queue.name: queue.limits.stuck_after or STUCK_S for queue in ordered}
    replies = yield from read_each(
        list(after_s), lambda name: blocked_lines_call(name, now - timedelta(seconds=after_s[name])), lambda *_: []
    )
    found = []
    for queue, reply in zip(after_s, replies, strict=True):
        rows = [row for row in reply if not row.is_first_attempt or row.job_id in stuck_ids]
        if rows and (job := (yield from job_call(queue, rows[0].job_id, content=False))):
            held, waiting = sum(row.held for row in rows), sum(row.waits_for_unordered for row in rows)
            found.append(BlockedLines(job, rows[0].since, len(rows), held, waiting))
    return found


def blocked_lines_call(queue: str, blocked_by: datetime) -> Call[list[LineRow]]:
    """Reads the lines that have not advanced since `blocked_by`."""

    def read(raw: Sequence[Any]) -> list[LineRow]:
        return [LineRow(job.decode(), held, datetime_or_epoch(ms), *map(bool, flags)) for job, held, ms, *flags in raw]

    return script_call("read_blocked_lines", queue, (("blocked_by", round(blocked_by.timestamp() * 1000)),), read)


def _find_stalled_batches(
    queues: Sequence[QueueInfo], running: list[RunningJob], now: datetime
) -> Plan[list[StalledBatch]]:
    """Batches have no index, so this starts from the jobs that have been running or ready for long."""
    hour_s = STALLED_AFTER.total_seconds()
    due = yield from read_running_jobs(job for job in running[: limits.MAX_PAGE] if job.running_s(now) >= hour_s)
    for queue in [queue for queue in queues if (queue.oldest_ready_s or 0) >= hour_s][:MAX_FOUND]:
        page = yield from list_jobs(queue.name, JobState.READY, limit=limits.MAX_PAGE)
        due += [job for job in page.items if job.ready_at and now - job.ready_at >= STALLED_AFTER]
    members: dict[tuple[str, str], Job] = {}
    for job in due:
        if job.batch and job.batch_queue and not queue_name_problem(job.batch_queue):
            members.setdefault((job.batch_queue, job.batch), job)
    changes = yield from Pipeline([batch_change_call(*batch) for batch in members])
    return [
        StalledBatch(batch_id, queue, *change, member)
        for ((queue, batch_id), member), change in zip(members.items(), changes, strict=True)
        if change and now - change[2] >= STALLED_AFTER
    ][:MAX_FOUND]


def batch_change_call(queue: str, batch_id: str) -> Call[tuple[str, int, datetime] | None]:
    """Reads the type of a batch's `then` job, its open members and its last change. None if the batch is over."""

    def read(raw: Sequence[Any] | None) -> tuple[str, int, datetime] | None:
        if not raw or not (members := read_members(raw[2])):
            return None
        return (raw[1] or b"").decode(errors="replace"), members.open, datetime_or_epoch(int_or_zero(raw[0]) // 1000)

    return script_call("read_batch_change", queue, (("batch", f"{queue}/{batch_id}"),), read)
