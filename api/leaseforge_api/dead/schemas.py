"""Request and response types for dead jobs."""

from msgspec import UNSET, Struct, UnsetType

from leaseforge.jobs import DeadGroup
from leaseforge_api.field_types import Instant, Reason, instant
from leaseforge_api.jobs.lists import Moment


class DeadGroupShown(Struct, frozen=True):
    """Dead jobs of one queue with the same type, error class and message. Numbers and names in messages may differ.

    `GET /api/dlq?queue=<queue>&group=<key>` lists them.
    """

    queue: str
    key: str
    type: str
    kind: str
    message: str
    size: int
    first_at: Instant
    last_at: Instant


class PurgeDeadRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Which dead jobs to delete: those that died before `frozen`, a value of `GET /api/dlq`. Default: now."""

    frozen: Moment | UnsetType = UNSET
    erase: bool = False
    reason: Reason | None = None


def dead_group_shown(group: DeadGroup) -> DeadGroupShown:
    """Builds the response for a group of dead jobs."""
    return DeadGroupShown(
        queue=group.queue,
        key=group.key,
        type=group.type,
        kind=group.kind,
        message=group.message,
        size=group.size,
        first_at=instant(group.first_at),
        last_at=instant(group.last_at),
    )
