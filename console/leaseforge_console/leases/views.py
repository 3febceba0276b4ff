"""The list of leases, and what is known about code that must stop."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass
from urllib.parse import urlencode

from leaseforge.features.leases.running import MAX_RUNNING, RunningJob
from leaseforge.features.workers.model import ReportedJob, WorkerInfo
from leaseforge.features.workers.stopping import StopState, ended_stop_state, worst_unstopped
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_console.bulk.selection import SelectionBar
from leaseforge_console.formatting.tables import Pager, offset_pager
from leaseforge_control.jobs.leases import LeaseFilter, LeaseInfo
from leaseforge_control.live.snapshot import Snapshot

PAGE_SIZE = 25
MAX_OPTIONS = 500
MAX_ABANDONED = 10
MAX_RESTARTS = 500
"""Stuck jobs that one click selects."""
_SELECTION = SelectionBar(JobQuery().narrow(state=JobState.RUNNING), None, can_select_all=False)


@dataclass(frozen=True, slots=True)
class LeaseList:
    """The page of `leases` that starts at `offset`. `total` of all `running` jobs match the filter."""

    filter: LeaseFilter
    running: Sequence[RunningJob]
    leases: Sequence[LeaseInfo]
    offset: int
    total: int
    stuck: Sequence[RunningJob]


@dataclass(frozen=True, slots=True)
class Select:
    """A filter. Its options are pairs of value and label."""

    name: str
    label: str
    value: str
    options: Sequence[tuple[str, str]]


@dataclass(frozen=True, slots=True)
class LeasesPage:
    """The page. `abandoned` are attempts without a lease whose code has not stopped."""

    leases: Sequence[LeaseInfo]
    selects: Sequence[Select]
    is_filtered: bool
    pager: Pager
    abandoned: Sequence[tuple[ReportedJob, WorkerInfo]]
    abandoned_count: int
    scan_limit: int | None
    stuck: Sequence[RunningJob]
    claimed_ahead: int
    """Leases whose jobs wait in a worker for a slot. Other pages count them as waiting. 0 with a filter."""
    expired_leases: int
    """Other pages do not count them as running. 0 with a filter."""
    selection: SelectionBar = _SELECTION

    @property
    def late_workers(self) -> list[str]:
        """The names of the workers that have not renewed a lease of this page in time."""
        return list(dict.fromkeys(lease.holder for lease in self.leases if lease.is_late))

    def restart_query(self, identity: Identity) -> JobQuery | None:
        """The query for the stuck jobs that the user may restart, if there are several."""
        ids = [job.id for job in self.stuck if identity.can(Permission.JOBS_WRITE, job.queue)]
        return self.selection.query.narrow(id=ids[:MAX_RESTARTS]) if len(ids) > 1 else None


def build(snapshot: Snapshot, found: LeaseList) -> LeasesPage:
    """Builds the page."""
    chosen, running = found.filter, found.running
    names = {worker.id: f"{worker.host}:{worker.pid}" for worker in snapshot.workers}
    parameters = urlencode({name: value for name, value in asdict(chosen).items() if value})
    path = f"/leases?{parameters}" if parameters else "/leases"
    abandoned = {
        RunningJob(job.id, job.type, worker.id, job.started_ms, job.queue): (job, worker)
        for worker in snapshot.workers
        if worker.exit_status is None
        for job in worker.abandoned
    }
    matches = sorted(chosen.apply(list(abandoned), snapshot.workers), key=lambda job: job.started_ms)
    expired = 0 if parameters else sum(queue.expired_leases for queue in snapshot.queues)
    return LeasesPage(
        leases=found.leases,
        selects=[
            _select("queue", chosen.queue, (job.queue for job in running)),
            _select("type", chosen.type, (job.type for job in running)),
            _select("worker", chosen.worker, (job.worker for job in running), lambda name: names.get(name, name)),
        ],
        is_filtered=bool(parameters),
        pager=offset_pager(path, found.offset, PAGE_SIZE, found.total, "job" if expired else "running job"),
        abandoned=[abandoned[job] for job in matches[:MAX_ABANDONED]],
        abandoned_count=len(matches),
        scan_limit=MAX_RUNNING if len(running) >= MAX_RUNNING else None,
        stuck=found.stuck,
        claimed_ahead=0 if parameters else sum(queue.claimed_ahead for queue in snapshot.queues),
        expired_leases=expired,
    )


def _select(name: str, value: str, values: Iterable[str], label: Callable[[str], str] = str) -> Select:
    offered = {each for each, _ in Counter(values).most_common(MAX_OPTIONS)} | {value}
    options = sorted(((each, label(each)) for each in offered if each), key=lambda option: option[1])
    return Select(name, name.capitalize(), value, [("", f"All {name}s"), *options])


def find_stop_states(job: Job, snapshot: Snapshot) -> dict[int, StopState]:
    """Returns the state of each attempt that was stopped from outside, by its fencing number."""
    workers = {worker.id: worker for worker in snapshot.workers} if job.history else {}
    return {
        attempt.fence: state
        for attempt in job.history
        if (state := ended_stop_state(workers.get(attempt.worker), job.id, attempt))
    }


def find_unstopped(job: Job, snapshot: Snapshot) -> StopState | None:
    """Returns the state of an ended attempt whose code is not known to have stopped, or None."""
    return worst_unstopped(find_stop_states(job, snapshot).values())


def find_unstopped_worker(job: Job, snapshot: Snapshot) -> str:
    """Returns the worker of the latest ended attempt whose code is not known to have stopped, or ''."""
    states = find_stop_states(job, snapshot)
    return next((each.worker for each in reversed(job.history) if worst_unstopped([states.get(each.fence)])), "")
