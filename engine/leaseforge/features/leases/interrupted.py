"""Reads the jobs that a lost worker held."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.core.queries.jobs import job_call
from leaseforge.features.leases.running import RunningJob, has_expired_lease
from leaseforge.features.workers.leases import lost_jobs
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge.store.call import Pipeline, Plan

MAX_JOBS = 100


@dataclass(frozen=True, slots=True)
class InterruptedJob:
    """A job of a lost worker. `crashes` counts since its last replay. `ran_s` is None if no report named the job."""

    job: Job
    crashes: int
    ran_s: float | None


def list_interrupted_jobs(info: WorkerInfo, running: Sequence[RunningJob], now: datetime) -> Plan[list[InterruptedJob]]:
    """Returns up to 100 jobs of a lost worker, those with the most crashes first. `running` is from `list_running`."""
    held = [(job.queue, job.id) for job in running if job.worker == info.id]
    recovered = [(job.queue, job.id) for job in (yield from lost_jobs(info))]
    ids = list(dict.fromkeys(held + recovered))[:MAX_JOBS]
    jobs = yield from Pipeline([job_call(queue, job_id, content=False) for queue, job_id in ids])
    ran_s = {job.id: max((info.last_seen_at - job.started_at).total_seconds(), 0) for job in info.running}

    def count_crashes(job: Job) -> int:
        """`recoveries` includes a crash only after the job was recovered."""
        is_held = job.state is JobState.RUNNING and job.worker == info.id
        return job.recoveries + (is_held or has_expired_lease(job, now))

    found = [InterruptedJob(job, count_crashes(job), ran_s.get(job.id)) for job in jobs if job]
    return sorted(found, key=lambda entry: -entry.crashes)
