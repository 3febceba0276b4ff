"""All queues and workers at one moment, as pages show them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.bulk.actions import OpenOperations
from leaseforge.features.workers.model import WorkerInfo, WorkerState, separate_claimed_ahead
from leaseforge.model.states import JobState
from leaseforge_auth.access.queues import Queues, covers
from leaseforge_control.diagnosis import Diagnosis, diagnose, needs_worker
from leaseforge_control.incidents.model import Incident, IncidentRecord
from leaseforge_control.reads.limited_store import has_incident, limit_worker

ALL_QUEUES = "*"
"""In `Snapshot.serving`: the queues that no worker has found yet."""


NO_OPERATIONS = OpenOperations()


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Queues sorted by name, workers by host, and the number of open bulk operations.

    `now` is the clock of Redis if known, so that ages do not depend on this machine's clock. `serving` maps
    each queue to the workers that claim from it. `incident_records` has the stored open incidents by key.
    `IncidentMonitor` adds `incidents`, and for each queue the number of dead jobs with a new error (`new_failures`)
    and of jobs that `expired` in the last hour. The snapshot of a limited caller was cut from `whole`.
    """

    now: datetime
    queues: tuple[QueueInfo, ...]
    workers: tuple[WorkerInfo, ...]
    operations: OpenOperations = NO_OPERATIONS
    serving: Mapping[str, tuple[WorkerInfo, ...]] = field(default_factory=dict)
    incidents: tuple[Incident, ...] = ()
    new_failures: Mapping[str, int] = field(default_factory=dict)
    expired: Mapping[str, int] = field(default_factory=dict)
    incident_records: Mapping[str, IncidentRecord] = field(default_factory=dict)
    whole: Snapshot | None = None

    @classmethod
    def of(
        cls,
        queues: Iterable[QueueInfo],
        workers: Iterable[WorkerInfo],
        operations: OpenOperations = NO_OPERATIONS,
    ) -> Snapshot:
        """Builds a snapshot from unsorted queues and workers."""
        by_name = tuple(sorted(queues, key=lambda queue: queue.name))
        read_at = max((queue.as_of_ms for queue in by_name), default=0)
        now = datetime.fromtimestamp(read_at / 1000, UTC) if read_at else datetime.now(UTC)
        in_order = tuple(sorted(workers, key=lambda worker: (worker.host, worker.pid, worker.id)))
        by_name = tuple(separate_claimed_ahead(by_name, in_order))
        return cls(now, by_name, in_order, operations, _serving(in_order))

    def within(self, queues: Queues, operations: OpenOperations) -> Snapshot:
        """Returns the part that a caller with these queues sees."""
        workers = tuple(limit_worker(queues, worker) for worker in self.workers)
        return Snapshot(
            now=self.now,
            queues=tuple(queue for queue in self.queues if covers(queues, queue.name)),
            workers=workers,
            operations=operations,
            serving=_serving(workers),
            incidents=tuple(incident for incident in self.incidents if has_incident(queues, incident)),
            new_failures={name: count for name, count in self.new_failures.items() if covers(queues, name)},
            expired={name: count for name, count in self.expired.items() if covers(queues, name)},
            incident_records={
                key: record for key, record in self.incident_records.items() if has_incident(queues, record.incident)
            },
            whole=self,
        )

    @property
    def unmuted_incidents(self) -> list[Incident]:
        """The incidents that need attention."""
        muted = {key for key, record in self.incident_records.items() if record.is_muted}
        return [incident for incident in self.incidents if incident.key not in muted]

    @property
    def waiting(self) -> int:
        """Number of the jobs of all queues that are due and have not started."""
        return sum(queue.waiting for queue in self.queues)

    @property
    def running(self) -> int:
        """Number of the jobs of all queues that have a slot and a lease."""
        return sum(queue.running for queue in self.queues)

    @property
    def delayed(self) -> int:
        """Number of the scheduled and retrying jobs of all queues that are not held."""
        return sum(queue.delayed for queue in self.queues)

    @property
    def unserved(self) -> list[QueueInfo]:
        """The queues that need a worker and have none."""
        return [queue for queue in self.queues if needs_worker(queue) and not self.workers_of(queue.name)]

    def total(self, state: JobState, queue: str = "") -> int:
        """Number of jobs in this state, in one queue or in all."""
        return sum(info.counts.get(state, 0) for info in self.queues if queue in ("", info.name))

    @property
    def lost_workers(self) -> list[WorkerInfo]:
        """The workers that have stopped reporting."""
        return [worker for worker in self.workers if worker.state is WorkerState.LOST]

    def workers_of(self, queue: str) -> tuple[WorkerInfo, ...]:
        """Workers that claim from this queue now: quiet, stopping and lost ones do not."""
        return self.serving.get(queue) or self.serving.get(ALL_QUEUES, ())

    def diagnose(self, queue: QueueInfo) -> Diagnosis | None:
        """Says why the jobs of a queue wait. None if it runs normally."""
        whole = self.whole or self  # other queues may fill the slots
        return diagnose(queue, whole.workers_of(queue.name), whole.queues)


def _serving(workers: Sequence[WorkerInfo]) -> Mapping[str, tuple[WorkerInfo, ...]]:
    """Maps each queue to the running workers that claim from it."""
    found: dict[str, list[WorkerInfo]] = {}
    names = {name for worker in workers if worker.state is WorkerState.RUNNING for name in worker.queues}
    for worker in workers:
        if worker.state is WorkerState.RUNNING:
            for name in {*names, ALL_QUEUES} if worker.has_all_queues else dict.fromkeys(worker.queues):
                found.setdefault(name, []).append(worker)
    return {name: tuple(serving) for name, serving in found.items()}
