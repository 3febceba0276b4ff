"""Tells whether the code of a cancelled, timed-out or lost attempt has stopped."""

from collections.abc import Collection
from enum import StrEnum

from leaseforge.features.workers.model import WorkerInfo, WorkerState
from leaseforge.features.workers.queries import get_worker
from leaseforge.model.errors import WorkerNotFound
from leaseforge.model.jobs import Attempt, Job
from leaseforge.store.call import Plan

_ENDED_BY_ITSELF = ("failed", "snoozed", "continued", "crashed")
_ENDED_BY_ITS_WORKER = ("timeout", "cancelled", "released")


class StopState(StrEnum):
    """The state of the code of an attempt that must stop."""

    STOPPING = "stopping"
    STOPPED = "stopped"
    MAY_STILL_RUN = "may_still_run"


def running_stop_state(
    worker: WorkerInfo | None, job_id: str, fence: int, *, cancel_requested: bool
) -> StopState | None:
    """Returns STOPPING if a running job was cancelled or its worker stops it, otherwise None."""
    reported = worker.running if worker else ()
    is_stopping = cancel_requested or any(job.stop and (job.id, job.fence) == (job_id, fence) for job in reported)
    return StopState.STOPPING if is_stopping else None


def ended_stop_state(worker: WorkerInfo | None, job_id: str, attempt: Attempt) -> StopState | None:
    """The state of an attempt in a job's history, or None if the attempt ended by itself.

    `worker` is the worker of the attempt, or None if it is no longer registered.
    """
    if attempt.outcome in _ENDED_BY_ITSELF:
        return None
    if worker is None or worker.exit_status is not None:
        return StopState.STOPPED
    if attempt.outcome in _ENDED_BY_ITS_WORKER and not attempt.abandoned:
        return StopState.STOPPED
    claim = (job_id, attempt.fence)
    if worker.state is WorkerState.LOST or any((job.id, job.fence) == claim for job in worker.abandoned):
        return StopState.MAY_STILL_RUN
    if any((job.id, job.fence) == claim for job in worker.running):
        return StopState.MAY_STILL_RUN if attempt.abandoned else StopState.STOPPING
    # Only a complete report from after the end of the attempt proves that its code has ended.
    is_complete = len(worker.running) == worker.running_count and len(worker.abandoned) == worker.abandoned_count
    return StopState.STOPPED if is_complete and worker.last_seen_at > attempt.ended_at else StopState.MAY_STILL_RUN


def get_stop_state(job_id: str, attempt: Attempt) -> Plan[StopState | None]:
    """Reads the worker of the attempt, and returns its `ended_stop_state`."""
    if attempt.outcome in _ENDED_BY_ITSELF:
        return None
    try:
        worker = yield from get_worker(attempt.worker)
    except WorkerNotFound:
        return ended_stop_state(None, job_id, attempt)
    return ended_stop_state(worker, job_id, attempt)


def worst_unstopped(states: Collection[StopState | None]) -> StopState | None:
    """Returns the worst of these states, or None if all code has stopped."""
    return next((state for state in (StopState.MAY_STILL_RUN, StopState.STOPPING) if state in states), None)


def get_unstopped(job: Job) -> Plan[StopState | None]:
    """Returns the state of an ended attempt whose code is not known to have stopped, or None."""
    states = []
    for attempt in job.history:
        state = yield from get_stop_state(job.id, attempt)
        states.append(state)
    return worst_unstopped(states)
