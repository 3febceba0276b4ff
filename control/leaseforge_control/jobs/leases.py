"""Reads a page of leases, for the API and the console."""

from collections.abc import Sequence
from dataclasses import dataclass

from leaseforge.features.leases.running import (
    RunningJob,
    UsualTime,
    get_usual_times,
    has_expired_lease,
    read_running_jobs,
    stuck_after_s,
)
from leaseforge.features.workers.model import WorkerInfo, WorkerState
from leaseforge.features.workers.stopping import StopState, running_stop_state
from leaseforge.model.jobs import Job, Progress
from leaseforge.store.call import Plan
from leaseforge_control.live.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class LeaseFilter:
    """An empty value matches all. `worker` is an id, a host, or `host:pid`."""

    queue: str = ""
    type: str = ""
    worker: str = ""

    def apply(self, running: Sequence[RunningJob], workers: Sequence[WorkerInfo]) -> list[RunningJob]:
        """Returns the matching jobs in the same order."""
        ids = {self.worker, *(each.id for each in workers if self.worker in (each.host, f"{each.host}:{each.pid}"))}
        return [
            job
            for job in running
            if self.queue in ("", job.queue) and self.type in ("", job.type) and (not self.worker or job.worker in ids)
        ]


@dataclass(frozen=True, slots=True)
class LeaseInfo:
    """A running job. `worker` is None if it is not registered. `left_s` is negative once the lease has expired."""

    job: Job
    worker: WorkerInfo | None
    running_s: float
    usual: UsualTime | None
    is_stuck: bool
    left_s: float | None = None
    is_worker_unresponsive: bool = False

    @property
    def holder(self) -> str:
        """`host:pid` of the worker, or else its id."""
        return f"{self.worker.host}:{self.worker.pid}" if self.worker else self.job.worker or "unknown worker"

    @property
    def is_expired(self) -> bool:
        """True if the lease has ended, and no worker has recovered the job yet."""
        return self.left_s is not None and self.left_s <= 0

    @property
    def is_late(self) -> bool:
        """True if the worker has not renewed the lease in time."""
        if self.worker and self.is_worker_unresponsive and self.left_s is not None:
            return self.left_s < _late_after_s(self.worker)
        return self.is_expired

    @property
    def progress(self) -> Progress | None:
        """The progress of this attempt. The record may still have that of an earlier one."""
        progress, started_at = self.job.progress, self.job.started_at
        return None if progress and progress.at and started_at and progress.at < started_at else progress

    @property
    def stop_state(self) -> StopState | None:
        """STOPPING after a cancellation or a timeout, otherwise None."""
        if self.is_expired:
            return None
        job = self.job
        fence = job.lease.fence if job.lease else 0
        return running_stop_state(self.worker, job.id, fence, cancel_requested=job.cancel_requested)


def _late_after_s(worker: WorkerInfo) -> float:
    """Half of the worker's lease. It renews its leases, and then reports, after each third."""
    return worker.ttl_ms / 2000


def find_unresponsive_workers(snapshot: Snapshot) -> set[str]:
    """Returns the ids of the workers that have missed a renewal or have crashed."""
    return {
        worker.id
        for worker in snapshot.workers
        if worker.state is WorkerState.LOST
        or (snapshot.now - worker.last_seen_at).total_seconds() > _late_after_s(worker)
    }


def read_leases(listed: Sequence[RunningJob], snapshot: Snapshot) -> Plan[list[LeaseInfo]]:
    """Reads the details of listed jobs. Leaves out those that have ended since."""
    return (yield from describe_leases((yield from read_running_jobs(listed)), snapshot))


def describe_leases(jobs: Sequence[Job], snapshot: Snapshot) -> Plan[list[LeaseInfo]]:
    """Compares running jobs with the usual run times of their types."""
    usual_times = yield from get_usual_times((job.queue for job in jobs), snapshot.now)
    workers = {worker.id: worker for worker in snapshot.workers}
    queues = {queue.name: queue for queue in snapshot.queues}
    unresponsive = find_unresponsive_workers(snapshot)
    leases = []
    for job in jobs:
        usual = usual_times.of(job.queue, job.type)
        running_s = max((snapshot.now - (job.started_at or snapshot.now)).total_seconds(), 0)
        is_too_long = job.queue in queues and running_s >= stuck_after_s(queues[job.queue], usual)
        is_stuck = is_too_long and not has_expired_lease(job, snapshot.now)
        left_s = (job.lease.expires_at - snapshot.now).total_seconds() if job.lease else None
        worker = workers.get(job.worker or "")
        leases.append(LeaseInfo(job, worker, running_s, usual, is_stuck, left_s, job.worker in unresponsive))
    return leases
