"""Request and response types for queues."""

from datetime import datetime
from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from leaseforge.core.queries.queues import PausedKey, QueueInfo, QueueLimits
from leaseforge.features.statistics.history import Rate
from leaseforge.model.limits import MAX_KEY_BYTES
from leaseforge.model.queue_limits import LIMIT_BOUNDS
from leaseforge_api.field_types import HiddenFields, Instant, Reason, instant_or_none, seconds
from leaseforge_control.diagnosis import Diagnosis
from leaseforge_control.live.snapshot import Snapshot


def _bounds(name: str, *, per: int = 1) -> Meta:
    low, high = (bound if per == 1 else bound / per for bound in LIMIT_BOUNDS[name])
    return Meta(ge=low, le=high)


def _ms(value: float | UnsetType | None) -> int | UnsetType | None:
    return round(value * 1000) if isinstance(value, int | float) else value


class QueuePurgeCutoff(Struct, frozen=True):
    """The moment of a read. A purge with it deletes only jobs that existed then."""

    sequence: Annotated[int, Meta(ge=0, le=2**53)]
    as_of_ms: Annotated[int, Meta(ge=0, le=2**53)]


class RateResponse(Struct, frozen=True):
    """Jobs per second."""

    enqueued: float
    completed: float


class LimitsResponse(Struct, frozen=True):
    """Limits of the queue. Null means no limit, or the default retention."""

    max_running: int | None
    key_limit: int | None
    key_rate_per_second: float | None
    rate_per_second: float | None
    burst: int | None
    keep_seconds: float | None
    keep: int | None
    dead_keep_seconds: float | None
    dead_keep: int | None
    stuck_after_seconds: float | None


class PausedKeyResponse(Struct, frozen=True):
    """A paused key with its `held` jobs. `until` is null if the pause lasts until you resume the key."""

    key: str
    held: int
    until: Instant | None
    at: Instant | None
    by: str | None
    reason: str | None


class DebtResponse(Struct, frozen=True):
    """No job starts for `seconds`, because the rate has not yet covered a job's cost.

    The other fields are null if a worker before 1.2 started that job.
    """

    seconds: float
    job_id: str | None
    type: str | None
    cost: int | None


class ForgiveResponse(Struct, frozen=True):
    """`forgiven` is false if there was no debt."""

    forgiven: bool


class Queue(Struct, frozen=True):
    """A queue with its jobs by state and the wait time of its oldest ready job, null without one.

    `claimed_ahead` jobs wait in a worker for a free slot; they are not part of `running`. `rate` is jobs per second in
    the last full minute. `totals` count events since the queue was created.
    `held` jobs wait because their key is paused or at a limit; they are part of `scheduled`.
    `diagnosis` says why jobs wait; it is null while the queue runs normally.
    """

    name: str
    paused: bool
    paused_until: Instant | None
    paused_at: Instant | None
    paused_by: str | None
    pause_reason: str | None
    paused_keys: list[PausedKeyResponse]
    diagnosis: Diagnosis | None
    debt: DebtResponse | None
    counts: dict[str, int]
    claimed_ahead: int
    held: int
    oldest_ready_seconds: float | None
    rate: RateResponse
    limits: LimitsResponse
    totals: dict[str, int]
    frozen: QueuePurgeCutoff
    hidden_fields: HiddenFields | UnsetType = UNSET


class QueueAction(Struct, frozen=True, forbid_unknown_fields=True):
    """With `key`, the action covers only the jobs with this key. `reason` is for the audit trail."""

    key: Annotated[str, Meta(min_length=1, max_length=MAX_KEY_BYTES, examples=["acme"])] | UnsetType = UNSET
    reason: Reason | None = None


class QueuePauseRequest(QueueAction, frozen=True, forbid_unknown_fields=True):
    """The end of the pause, with a time zone and within a year. Without it, the pause lasts until you resume.

    Everyone who may read the queue sees the `reason`.
    """

    until: Annotated[datetime, Meta(tz=True)] | None = None


class ConfigureRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Settings to change. Null removes a limit, missing fields stay as they are.

    `max_running` limits jobs that run at once on all workers. `rate_per_second` limits claims, with bursts of up to
    `burst` (default: a tenth of the rate). Completed and cancelled jobs are kept for `keep_seconds`, and at most `keep`
    of each. `dead_keep_seconds` and `dead_keep` are the same for dead jobs.
    `key_limit` limits the running jobs of each key. It replaces the limits of the jobs, except a limit of 1.
    `key_rate_per_second` limits the claims of each key. Jobs without a key have neither limit.
    A job that runs longer than `stuck_after_seconds` opens an incident.
    """

    max_running: Annotated[int, _bounds("max_running")] | UnsetType | None = UNSET
    key_limit: Annotated[int, _bounds("key_limit")] | UnsetType | None = UNSET
    key_rate_per_second: Annotated[float, _bounds("key_rate")] | UnsetType | None = UNSET
    rate_per_second: Annotated[float, _bounds("rate")] | UnsetType | None = UNSET
    burst: Annotated[int, _bounds("burst")] | UnsetType | None = UNSET
    keep_seconds: Annotated[float, _bounds("keep_ms", per=1000)] | UnsetType | None = UNSET
    keep: Annotated[int, _bounds("keep")] | UnsetType | None = UNSET
    dead_keep_seconds: Annotated[float, _bounds("dead_keep_ms", per=1000)] | UnsetType | None = UNSET
    dead_keep: Annotated[int, _bounds("dead_keep")] | UnsetType | None = UNSET
    stuck_after_seconds: Annotated[float, _bounds("stuck_after_ms", per=1000)] | UnsetType | None = UNSET
    reason: Reason | None = None

    def changes(self) -> dict[str, float | None]:
        """The changes with the engine's names and units."""
        asked: dict[str, float | UnsetType | None] = {
            "max_running": self.max_running,
            "key_limit": self.key_limit,
            "key_rate": self.key_rate_per_second,
            "rate": self.rate_per_second,
            "burst": self.burst,
            "keep_ms": _ms(self.keep_seconds),
            "keep": self.keep,
            "dead_keep_ms": _ms(self.dead_keep_seconds),
            "dead_keep": self.dead_keep,
            "stuck_after_ms": _ms(self.stuck_after_seconds),
        }
        return {name: value for name, value in asked.items() if not isinstance(value, UnsetType)}


class PurgeRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Which ready jobs to delete: those that existed at `frozen`, a value of the queue. Default: now."""

    frozen: QueuePurgeCutoff | UnsetType = UNSET
    erase: bool = False
    reason: Reason | None = None


class PurgeResponse(Struct, frozen=True):
    """The number of deleted jobs. The bulk action `restore` with `operation:<operation>` restores the `restorable`."""

    removed: Annotated[int, Meta(ge=0)]
    restorable: Annotated[int, Meta(ge=0)]
    operation: str


def _paused_key(paused: PausedKey) -> PausedKeyResponse:
    until, at = instant_or_none(paused.until), instant_or_none(paused.at)
    return PausedKeyResponse(paused.key, paused.held, until, at, paused.by or None, paused.reason or None)


def _debt(info: QueueInfo) -> DebtResponse:
    if job := info.debt_job:
        return DebtResponse(info.rate_wait_s, job.id, job.type, job.cost)
    return DebtResponse(info.rate_wait_s, None, None, None)


def queue(info: QueueInfo, rate: Rate, snapshot: Snapshot) -> Queue:
    """Builds the response for a queue."""
    return Queue(
        name=info.name,
        paused=info.paused,
        paused_until=instant_or_none(info.paused_until),
        paused_at=instant_or_none(info.paused_at),
        paused_by=info.paused_by or None,
        pause_reason=info.pause_reason or None,
        paused_keys=[_paused_key(each) for each in info.paused_keys],
        diagnosis=snapshot.diagnose(info),
        debt=_debt(info) if info.is_in_debt else None,
        counts={str(state): count for state, count in info.counts.items()},
        claimed_ahead=info.claimed_ahead,
        held=info.held,
        oldest_ready_seconds=info.oldest_ready_s,
        rate=RateResponse(rate.enqueued, rate.completed),
        limits=limits_response(info.limits),
        totals=dict(info.totals),
        frozen=QueuePurgeCutoff(info.sequence, info.as_of_ms),
    )


def limits_response(limits: QueueLimits) -> LimitsResponse:
    """Builds the response for a queue's limits."""
    return LimitsResponse(
        max_running=limits.max_running,
        key_limit=limits.key_limit,
        key_rate_per_second=limits.key_rate,
        rate_per_second=limits.rate,
        burst=limits.burst,
        keep_seconds=seconds(limits.keep_ms),
        keep=limits.keep,
        dead_keep_seconds=seconds(limits.dead_keep_ms),
        dead_keep=limits.dead_keep,
        stuck_after_seconds=limits.stuck_after,
    )
