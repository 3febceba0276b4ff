"""Response types for workers."""

from msgspec import UNSET, Struct, UnsetType

from leaseforge.features.workers.model import WorkerInfo
from leaseforge_api.field_types import HiddenFields, Instant, instant


class RunningJob(Struct, frozen=True):
    """A job that a worker reported at its last heartbeat. `fence` is its fencing token."""

    id: str
    queue: str
    type: str
    fence: int
    started_at: Instant


class Worker(Struct, frozen=True):
    """A worker process. `running` has the first 100 of its `running_count` jobs.

    `state` is running, quiet (claims no new jobs), stopping or lost (no heartbeats).
    `recent_completed` and `recent_failed` count its attempts in the last five minutes. They are null if unknown.
    """

    id: str
    host: str
    pid: int
    version: str
    release: str
    queues: list[str]
    types: list[str]
    slots: int
    state: str
    running_count: int
    running: list[RunningJob]
    rss_bytes: int
    longest_renewal_gap_ms: int
    started_at: Instant
    last_seen_at: Instant
    recent_completed: int | None = None
    recent_failed: int | None = None
    hidden_fields: HiddenFields | UnsetType = UNSET


def worker(info: WorkerInfo) -> Worker:
    """Builds the response for a worker."""
    return Worker(
        id=info.id,
        host=info.host,
        pid=info.pid,
        version=info.version,
        release=info.release,
        queues=list(info.queues),
        types=list(info.types),
        slots=info.slots,
        state=info.state,
        running_count=info.running_count,
        running=[RunningJob(job.id, job.queue, job.type, job.fence, instant(job.started_at)) for job in info.running],
        rss_bytes=info.rss_bytes,
        longest_renewal_gap_ms=info.longest_renewal_gap_ms,
        started_at=instant(info.started_at),
        last_seen_at=instant(info.last_seen_at),
        recent_completed=info.attempts.completed if info.attempts else None,
        recent_failed=info.attempts.failed if info.attempts else None,
    )
