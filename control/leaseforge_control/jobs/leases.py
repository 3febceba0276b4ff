"""Reads a page of leases, for the API and the console."""

from collections.abc import Sequence
from dataclasses import dataclass

from leaseforge.features.leases.running import RunningJob, UsualTime, get_usual_times, read_running_jobs, stuck_after_s
from leaseforge.features.workers.model import WorkerInfo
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
    """A running job. `worker` is None if it is not registered."""

    job: Job
    worker: WorkerInfo | None
    running_s: float
    usual: UsualTime | None
    is_stuck: bool

    @property
    def progress(self) -> Progress | None:
        """The progress of this attempt. The record may still have that of an earlier one."""
        progress, started_at = self.job.progress, self.job.started_at
        return None if progress and progress.at and started_at and progress.at < started_at else progress

    @property
    def stop_state(self) -> StopState | None:
        """STOPPING after a cancellation or a timeout, otherwise None."""
        job = self.job
        fence = job.lease.fence if job.lease else 0
        return running_stop_state(self.worker, job.id, fence, cancel_requested=job.cancel_requested)


def read_leases(listed: Sequence[RunningJob], snapshot: Snapshot) -> Plan[list[LeaseInfo]]:
    """Reads the details of listed jobs. Leaves out those that have ended since."""
    return (yield from describe_leases((yield from read_running_jobs(listed)), snapshot))


def describe_leases(jobs: Sequence[Job], snapshot: Snapshot) -> Plan[list[LeaseInfo]]:
    """Compares running jobs with the usual run times of their types."""
    usual_times = yield from get_usual_times((job.queue for job in jobs), snapshot.now)
    workers = {worker.id: worker for worker in snapshot.workers}
    queues = {queue.name: queue for queue in snapshot.queues}
    leases = []
    for job in jobs:
        usual = usual_times.of(job.queue, job.type)
        running_s = max((snapshot.now - (job.started_at or snapshot.now)).total_seconds(), 0)
        is_stuck = job.queue in queues and running_s >= stuck_after_s(queues[job.queue], usual)
        leases.append(LeaseInfo(job, workers.get(job.worker or ""), running_s, usual, is_stuck))
    return leases
