"""Request and response types for dead jobs."""

from msgspec import UNSET, Struct, UnsetType

from leaseforge.model.error_group import ErrorGroup
from leaseforge_api.field_types import Instant, Reason, instant
from leaseforge_api.jobs.lists import DeadPurgeCutoff


class ErrorGroupResponse(Struct, frozen=True):
    """Failures in one queue with the same job type, error class and function, and a similar message.

    `size` counts its dead jobs, which `GET /api/dlq?queue=<queue>&group=<key>` lists. `total` counts all failures,
    `hourly` those of each of the last 48 hours, oldest first.
    """

    queue: str
    key: str
    type: str
    kind: str
    message: str
    size: int
    first_at: Instant
    last_at: Instant
    frame: str
    total: int
    hourly: tuple[int, ...]
    releases: tuple[str, ...]
    is_new: bool
    is_mixed: bool


class MarkKnownRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The error group to mark: `queue` and `key` of `GET /api/dlq/groups`. `known: false` removes the mark."""

    queue: str
    group: str
    known: bool = True
    reason: Reason | None = None


class PurgeDeadRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Which dead jobs to delete: those that died before `frozen`, a value of `GET /api/dlq`. Default: now."""

    frozen: DeadPurgeCutoff | UnsetType = UNSET
    erase: bool = False
    reason: Reason | None = None


def error_group_response(group: ErrorGroup) -> ErrorGroupResponse:
    """Builds the response for an error group."""
    return ErrorGroupResponse(
        queue=group.queue,
        key=group.key,
        type=group.type,
        kind=group.kind,
        message=group.message,
        size=group.size,
        first_at=instant(group.first_at),
        last_at=instant(group.last_at),
        frame=group.frame,
        total=group.total,
        hourly=group.hourly,
        releases=group.releases,
        is_new=group.is_new,
        is_mixed=group.is_mixed,
    )
