"""Incidents in requests, responses and events."""

from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from leaseforge_api.field_types import HiddenFields, Instant, Reason, instant, instant_or_none
from leaseforge_control.incidents.model import IncidentRecord

MAX_MUTE_S = 30 * 86_400


class MuteRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Without `seconds`, the mute lasts until the incident's count has doubled and grown by 10, or it recurs.

    `known` marks expired jobs or retried failures as intended: the mute has no end, and `seconds` is ignored.
    """

    seconds: Annotated[int, Meta(ge=1, le=MAX_MUTE_S)] | None = None
    known: bool = False
    reason: Reason | None = None


class AssignRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """A username. Without `assignee`, the assignment is removed."""

    assignee: Annotated[str, Meta(max_length=256)] | None = None
    reason: Reason | None = None


class IncidentResponse(Struct, frozen=True):
    """An incident. If it worsens or returns, it has the same `key` and a new `id`.

    `subject` is the job type, schedule or Redis server. `cleared_at` is set while the cause is gone.
    """

    id: str
    key: str
    kind: str
    critical: bool
    title: str
    cause: str
    queue: str | None
    worker: str | None
    subject: str | None
    count: int | None
    opened_at: Instant
    cleared_at: Instant | None
    closed_at: Instant | None
    acknowledged_by: str | None
    assignee: str | None
    muted_until: Instant | None
    muted_until_count: int | None
    known_by: str | None
    hidden_fields: HiddenFields | UnsetType = UNSET


def incident_response(record: IncidentRecord) -> IncidentResponse:
    """Describes an incident, without job data."""
    incident = record.incident
    return IncidentResponse(
        id=record.id,
        key=incident.key,
        kind=incident.kind,
        critical=incident.is_critical,
        title=incident.title,
        cause=incident.cause,
        queue=incident.queue or None,
        worker=incident.worker or None,
        subject=incident.subject or None,
        count=incident.count,
        opened_at=instant(record.opened_at),
        cleared_at=instant_or_none(record.cleared_at),
        closed_at=instant_or_none(record.closed_at),
        acknowledged_by=record.acknowledged_by,
        assignee=record.assignee,
        muted_until=instant_or_none(record.muted_until),
        muted_until_count=record.muted_until_count,
        known_by=record.known_by,
    )
