"""Reads all running jobs, and the time that jobs of their types usually take."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from operator import attrgetter
from typing import Any

import msgspec

from leaseforge.core.queries.jobs import job_call
from leaseforge.core.queries.queues import QueueInfo, read_each
from leaseforge.features.statistics.history import (
    DAY_S,
    BucketSize,
    quantile,
    read_type_fields,
    type_statistics_call,
    without_unfinished_runs,
)
from leaseforge.features.workers.model import ReportedJob
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Pipeline, Plan, script_call

MAX_RUNNING = 50_000
"""A scan ends after about this many jobs."""
STUCK_S = 600
STUCK_FACTOR = 10


class RunningJob(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The facts of a running job that filters and the order need. Its times are on the clock of Redis."""

    id: str
    type: str
    worker: str
    started_ms: float
    queue: str
    lease_ends_ms: float = math.inf

    def running_s(self, now: datetime) -> float:
        """Seconds since the claim."""
        return max(now.timestamp() - self.started_ms / 1000, 0)

    def has_lease(self, now: datetime) -> bool:
        """False once the lease has expired. The job then does not run, but keeps its state until it is recovered."""
        return self.lease_ends_ms / 1000 > now.timestamp()


_decode_jobs = msgspec.json.Decoder(list[RunningJob]).decode


@dataclass(frozen=True, slots=True)
class UsualTime:
    """The median and the p95 of a job type's run time, in seconds."""

    median_s: float
    p95_s: float


@dataclass(frozen=True, slots=True)
class UsualTimes:
    """Run times by queue and job type."""

    times: Mapping[tuple[str, str], UsualTime]

    def of(self, queue: str, job_type: str) -> UsualTime | None:
        """Returns None for a type without a finished run. Statistics count types beyond the first 100 as `other`."""
        return self.times.get((queue, job_type)) or self.times.get((queue, "other"))


def has_expired_lease(job: Job, now: datetime) -> bool:
    """Returns whether a job has the state running only because no worker has recovered it yet."""
    return job.state is JobState.RUNNING and job.lease is not None and job.lease.expires_at <= now


def stuck_after_s(queue: QueueInfo, usual: UsualTime | None) -> float:
    """The run time after which a job is stuck: the queue's setting, or ten times the p95 and at least 10 minutes."""
    return queue.limits.stuck_after or max(STUCK_S, STUCK_FACTOR * usual.p95_s if usual else 0)


def select_stuck(queues: Iterable[QueueInfo], running: Iterable[RunningJob], now: datetime) -> Plan[list[RunningJob]]:
    """Returns the jobs that run for too long, in the same order. Reads nothing unless one may be stuck."""
    by_name = {queue.name: queue for queue in queues}
    shortest_s = {name: stuck_after_s(queue, None) for name, queue in by_name.items()}
    leased = (job for job in running if job.has_lease(now))
    suspects = [job for job in leased if job.running_s(now) >= shortest_s.get(job.queue, math.inf)]
    usual = yield from get_usual_times((job.queue for job in suspects), now)
    return [
        job
        for job in suspects
        if job.running_s(now) >= stuck_after_s(by_name[job.queue], usual.of(job.queue, job.type))
    ]


def list_running(queues: Iterable[QueueInfo], *, started_by: datetime | None = None) -> Plan[list[RunningJob]]:
    """Returns the claimed jobs, also with expired leases, the longest running first. Leaves out damaged queues."""
    by_ms = math.ceil(started_by.timestamp() * 1000) if started_by else 0
    cursors = {queue.name: b"0" for queue in queues if queue.counts[JobState.RUNNING] or queue.claimed_ahead}
    jobs: dict[str, dict[str, RunningJob]] = {name: {} for name in cursors}
    while cursors and sum(map(len, jobs.values())) < MAX_RUNNING:
        names = list(cursors)
        replies = yield from read_each(names, lambda name: scan_call(name, cursors[name], by_ms), lambda *_: (b"0", []))
        for name, (cursor, found) in zip(names, replies, strict=True):
            jobs[name] |= {job.id: job for job in found}
            cursors[name] = cursor
            if cursor == b"0":
                del cursors[name]
    return sorted((job for by_id in jobs.values() for job in by_id.values()), key=attrgetter("started_ms", "id"))


def scan_call(queue: str, cursor: bytes = b"0", started_by_ms: int = 0) -> Call[tuple[bytes, list[RunningJob]]]:
    """Reads the next cursor and some running jobs of a queue."""

    def read(raw: Sequence[Any]) -> tuple[bytes, list[RunningJob]]:
        return raw[0], _decode_jobs(raw[1].decode(errors="replace")) if raw[1] else []

    return script_call("scan_running", queue, (("cursor", cursor), ("started_by", started_by_ms)), read)


def read_running_jobs(listed: Iterable[RunningJob | ReportedJob]) -> Plan[list[Job]]:
    """Reads the records of listed jobs, without payloads. Leaves out those that have ended since."""
    jobs = yield from Pipeline([job_call(job.queue, job.id, content=False) for job in listed])
    return [job for job in jobs if job and job.state is JobState.RUNNING]


def get_usual_times(queues: Iterable[str], now: datetime) -> Plan[UsualTimes]:
    """Reads the run times of successful attempts in the last eight days, so that weekly jobs have one too."""
    names, today = sorted(set(queues)), int(now.timestamp()) // DAY_S
    sums = {name: Counter[str]() for name in names}
    for newest in (today, today - 4):
        call = partial(type_statistics_call, step=BucketSize.DAY, newest=newest, buckets=4)
        for name, (_, fields) in zip(names, (yield from read_each(names, call, lambda *_: (0, {}))), strict=True):
            sums[name].update(fields)
    times = {}
    for name in names:
        for statistics in read_type_fields(without_unfinished_runs(sums[name])):
            median_ms, p95_ms = quantile(statistics.run, 0.5), quantile(statistics.run, 0.95)
            if median_ms is not None and p95_ms is not None:
                times[name, statistics.type] = UsualTime(median_ms / 1000, p95_ms / 1000)
    return UsualTimes(times)
