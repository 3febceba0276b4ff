"""Reads the leases of the jobs that a worker reported, and the jobs whose leases it lost."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from leaseforge.features.workers.model import ReportedJob, WorkerInfo
from leaseforge.model.jobs import Progress
from leaseforge.model.keys import lost_key, queue_key
from leaseforge.model.names import is_job_id, queue_name_problem
from leaseforge.model.records import datetime_or_none, fence_of_token, int_or_zero, read_progress
from leaseforge.model.states import ENDED, JobState
from leaseforge.store.call import Call, Pipeline, Plan, script_call


@dataclass(frozen=True, slots=True)
class Lease:
    """The lease of a running job. `left` is negative if it has expired and the job is not yet recovered."""

    fence: int
    expires_at: datetime
    left: timedelta
    attempts: int
    progress: Progress | None
    cancel_requested: bool
    parts: int = 0


@dataclass(frozen=True, slots=True)
class ReportedJobLease:
    """A job in a worker's report. `lease` is None if the job has ended or another worker has claimed it."""

    job: ReportedJob
    lease: Lease | None


def get_reported_leases(info: WorkerInfo) -> Plan[tuple[ReportedJobLease, ...]]:
    """The jobs in the worker's last report, at most 100, in the same order."""
    by_queue: dict[str, list[str]] = {}
    for job in info.running:
        # A report may contain invalid names. Such jobs are shown without a lease.
        if queue_name_problem(job.queue) is None and is_job_id(job.id):
            by_queue.setdefault(job.queue, []).append(job.id)
    replies = yield from Pipeline([leases_call(queue, ids) for queue, ids in by_queue.items()])
    leases = {
        (queue, job_id): lease
        for (queue, ids), reply in zip(by_queue.items(), replies, strict=True)
        for job_id, lease in zip(ids, reply, strict=True)
        if lease is not None
    }
    return tuple(
        ReportedJobLease(job, _lease_of_same_claim(job, leases.get((job.queue, job.id)))) for job in info.running
    )


@dataclass(frozen=True, slots=True)
class LostJob:
    """A job that was recovered from a worker, its current state, and its last worker. An erased job has no state."""

    id: str
    queue: str
    type: str
    state: str
    worker: str = ""

    @property
    def is_unfinished(self) -> bool:
        """True if the job runs, or will run again."""
        return self.state not in ("", *ENDED, JobState.DELETED)


def lost_jobs(info: WorkerInfo) -> Plan[tuple[LostJob, ...]]:
    """The jobs whose leases the worker lost within the last hour, at most 100 of each of its queues."""
    queues = [name for name in info.queues if queue_name_problem(name) is None]
    replies = yield from Pipeline([lost_call(queue, info.id) for queue in queues])
    return tuple(job for jobs in replies for job in jobs if job.state)


def lost_call(queue: str, worker_id: str) -> Call[list[LostJob]]:
    """The lost jobs of one queue."""
    return _listed_jobs_call(queue, lost_key(queue, worker_id))


def crashed_call(queue: str) -> Call[list[LostJob]]:
    """The jobs of a queue that recently crashed for at least the second time, newest first."""
    return _listed_jobs_call(queue, queue_key(queue, "crashed"))


def _listed_jobs_call(queue: str, key: str) -> Call[list[LostJob]]:
    def read(raw: Sequence[Any]) -> list[LostJob]:
        return [LostJob(job_id, queue, *rest) for job_id, *rest in map(_decode_row, raw)]

    return script_call("read_lost", queue, (), read, lost=key)


def _decode_row(row: Sequence[bytes]) -> list[str]:
    return [value.decode("utf-8", "replace") for value in row]


def leases_call(queue: str, ids: Sequence[str]) -> Call[list[Lease | None]]:
    """The leases of several jobs of a queue; None for jobs that do not run."""

    def read(raw: Sequence[Any]) -> list[Lease | None]:
        now = datetime_or_none(raw[0])
        return [_lease(now, row) if row and now else None for row in raw[1]]

    return script_call("read_leases", queue, (), read, ids)


def _lease(now: datetime, row: Sequence[bytes | None]) -> Lease | None:
    token, expiry, attempts, progress, cancel, parts = ((value or b"").decode("utf-8", "replace") for value in row)
    expires_at = datetime_or_none(expiry)
    if expires_at is None or not token:
        return None
    return Lease(
        fence=fence_of_token(token),
        expires_at=expires_at,
        left=expires_at - now,
        attempts=int_or_zero(attempts),
        progress=read_progress(progress),
        cancel_requested=cancel == "1",
        parts=int_or_zero(parts),
    )


def _lease_of_same_claim(job: ReportedJob, lease: Lease | None) -> Lease | None:
    return lease if lease is not None and lease.fence == job.fence else None
