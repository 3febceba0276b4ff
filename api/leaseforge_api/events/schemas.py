"""The events of `GET /api/events`."""

from enum import StrEnum

from msgspec import Struct

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.bulk.model import BulkAction, BulkOperation, BulkState
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.jobs import Children, Job, Members
from leaseforge_api.bulk.schemas import BulkCountsResponse, OutcomesResponse, operation_response
from leaseforge_api.field_types import Instant, JobStatus, instant, instant_or_none
from leaseforge_api.jobs.schemas import Error, ProgressResponse
from leaseforge_api.queues.schemas import LimitsResponse, limits_response
from leaseforge_auth.access.permissions import Permission


class EventTopic(StrEnum):
    """A topic for `?topics=`."""

    QUEUES = "queues"
    JOBS = "jobs"
    WORKERS = "workers"
    OPERATIONS = "operations"
    INCIDENTS = "incidents"

    @property
    def permission(self) -> Permission:
        """The permission to read this topic, the same as for the list of these items."""
        return _PERMISSIONS[self]


_PERMISSIONS = {
    EventTopic.QUEUES: Permission.QUEUES_READ,
    EventTopic.JOBS: Permission.JOBS_READ,
    EventTopic.WORKERS: Permission.WORKERS_READ,
    EventTopic.OPERATIONS: Permission.JOBS_READ,
    EventTopic.INCIDENTS: Permission.SYSTEM_READ,
}


class StartEvent(Struct, frozen=True):
    """The first event. If not `resumed`, the current state of everything follows: discard older data."""

    topics: list[EventTopic]
    resumed: bool


class QueueEvent(Struct, frozen=True):
    """A queue that has changed. `totals` count since the queue was created."""

    name: str
    paused: bool
    counts: dict[str, int]
    totals: dict[str, int]
    limits: LimitsResponse


class JobEvent(Struct, frozen=True):
    """A job that has died."""

    id: str
    queue: str
    type: str
    status: JobStatus
    attempts: int
    error: Error | None
    reason: str | None
    group: str | None
    finished_at: Instant | None


class FollowedJobEvent(JobEvent, frozen=True):
    """The followed job, after each change."""

    due_at: Instant | None
    started_at: Instant | None
    progress: ProgressResponse | None
    members: Members | None
    children: Children | None
    cancel_requested: bool
    cancel_after_attempt: bool


class WorkerEvent(Struct, frozen=True):
    """A worker that has started, or whose state or number of jobs has changed."""

    id: str
    host: str
    pid: int
    version: str
    queues: list[str]
    slots: int
    state: str
    running_count: int
    started_at: Instant


class OperationEvent(Struct, frozen=True):
    """State and progress of a bulk operation."""

    id: str
    action: BulkAction
    state: BulkState
    created_by: str
    queues: list[str]
    counts: BulkCountsResponse
    outcomes: OutcomesResponse
    error: str | None
    created_at: Instant | None
    ended_at: Instant | None


class GoneEvent(Struct, frozen=True):
    """An item no longer exists. `event` and `key` identify it as in its earlier events."""

    event: str
    key: str


class SyncedEvent(Struct, frozen=True):
    """All changes up to `at` have been sent."""

    at: Instant


class TroubleEvent(Struct, frozen=True):
    """Redis could not be read. The server tries again and the stream continues."""

    detail: str


class EndEvent(Struct, frozen=True):
    """The last event. `reason` is `stopping` (the server), or `not-authenticated` (the token is no longer valid).

    For a followed job also `job-ended` or `job-gone` (it was deleted).
    """

    reason: str


def queue_event(info: QueueInfo) -> QueueEvent:
    """A queue's snapshot as an event."""
    counts = {str(state): count for state, count in info.counts.items()}
    return QueueEvent(info.name, info.paused, counts, dict(info.totals), limits_response(info.limits))


def job_event(job: Job) -> JobEvent:
    """A job as an event, without payload and result."""
    return JobEvent(
        id=job.id,
        queue=job.queue,
        type=job.type,
        status=job.state,
        attempts=job.attempts,
        error=Error(job.error.kind, job.error.message) if job.error else None,
        reason=job.reason,
        group=job.group,
        finished_at=instant_or_none(job.finished_at),
    )


def followed_job_event(job: Job) -> FollowedJobEvent:
    """The followed job as an event, with the fields that change while it runs."""
    known = job_event(job)
    return FollowedJobEvent(
        **{name: getattr(known, name) for name in known.__struct_fields__},
        due_at=instant_or_none(job.due_at),
        started_at=instant_or_none(job.started_at),
        progress=ProgressResponse(job.progress.percent, job.progress.note) if job.progress else None,
        members=job.members,
        children=job.children,
        cancel_requested=job.cancel_requested,
        cancel_after_attempt=job.cancel_after_attempt,
    )


def worker_event(info: WorkerInfo) -> WorkerEvent:
    """A worker as an event, without the values that change at each heartbeat."""
    return WorkerEvent(
        id=info.id,
        host=info.host,
        pid=info.pid,
        version=info.version,
        queues=list(info.queues),
        slots=info.slots,
        state=info.state,
        running_count=info.running_count,
        started_at=instant(info.started_at),
    )


def operation_event(operation: BulkOperation) -> OperationEvent:
    """A bulk operation as an event, without its filter and sample."""
    shown = operation_response(operation)
    return OperationEvent(
        id=shown.id,
        action=shown.action,
        state=shown.state,
        created_by=shown.created_by,
        queues=shown.queues,
        counts=shown.counts,
        outcomes=shown.outcomes,
        error=shown.error,
        created_at=shown.created_at,
        ended_at=shown.ended_at,
    )
