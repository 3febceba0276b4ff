"""Request and response types for leases."""

from typing import Annotated

from msgspec import Meta, Struct

from leaseforge.features.workers.stacks import StackStatus
from leaseforge.features.workers.stopping import StopState
from leaseforge_api.field_types import Instant, instant_or_none
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_control.jobs.leases import LeaseInfo


class RestartRequest(ActionRequest, frozen=True, forbid_unknown_fields=True):
    """With `attempt`, the request fails with 409 if another attempt runs by now."""

    attempt: Annotated[int, Meta(ge=1, le=2**31)] | None = None


class LeaseProgress(Struct, frozen=True):
    """The last progress of the attempt. `at` is null if no time is stored with it."""

    percent: int
    note: str
    at: Instant | None


class RunningLease(Struct, frozen=True):
    """A running job. `usual_seconds` and `p95_seconds` are the median and the p95 of its type in the last week.

    `stuck` follows the rule of the incident `job_stuck`. `stop_state` is `stopping` after a cancellation or a timeout.
    `expired` is true if the lease has ended, and no worker has recovered the job yet.
    """

    job_id: str
    queue: str
    type: str
    worker: str | None
    attempt: int
    started_at: Instant | None
    running_seconds: float
    usual_seconds: float | None
    p95_seconds: float | None
    stuck: bool
    progress: LeaseProgress | None
    expires_at: Instant | None
    expired: bool
    stop_state: StopState | None


class StackResponse(Struct, frozen=True):
    """The stack of a running job, innermost frame last. Unless `status` is `ok`, `message` says why it is missing."""

    status: StackStatus
    stack: str | None
    message: str | None
    captured_at: Instant | None


def lease_response(lease: LeaseInfo) -> RunningLease:
    """Builds the response for a lease."""
    job, usual, progress = lease.job, lease.usual, lease.progress
    return RunningLease(
        job_id=job.id,
        queue=job.queue,
        type=job.type,
        worker=job.worker,
        attempt=job.attempts,
        started_at=instant_or_none(job.started_at),
        running_seconds=round(lease.running_s, 3),
        usual_seconds=round(usual.median_s, 3) if usual else None,
        p95_seconds=round(usual.p95_s, 3) if usual else None,
        stuck=lease.is_stuck,
        progress=LeaseProgress(progress.percent, progress.note, instant_or_none(progress.at)) if progress else None,
        expires_at=instant_or_none(job.lease.expires_at if job.lease else None),
        expired=lease.is_expired,
        stop_state=lease.stop_state,
    )
