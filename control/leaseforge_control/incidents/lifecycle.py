"""Decides when a stored incident recovers, closes or alerts again."""

from dataclasses import replace
from datetime import datetime, timedelta
from itertools import dropwhile

from leaseforge_control.incidents.model import MAX_EVENTS, Incident, IncidentRecord, first_id

CLOSE_AFTER = timedelta(minutes=5)
CLOSE_FLAPPING_AFTER = timedelta(minutes=30)
CLOSE_KNOWN_AFTER = timedelta(days=40)
"""Longer than a month, so that the mark also lasts for a monthly job."""
FLAPPING_REPEATS = 2
FLAPPING_WINDOW = timedelta(hours=1)
"""An incident that closed within this time counts as a repeat of the next one with its key."""
REPEAT_DELAYS = tuple(timedelta(minutes=minutes) for minutes in (0, 15, 60, 240))
"""The least time between two alerts of an incident that no one has acknowledged, by its number of repeats."""
MIN_GROWTH = 10
_HAS_GROWN = "Its count has at least doubled."
_HAS_RECURRED = "It has happened again."


def advance(record: IncidentRecord, incident: Incident | None, now: datetime) -> IncidentRecord:
    """Applies the latest result of the incident's rule. None means that its cause is gone."""
    before = record
    if record.muted_until and now >= record.muted_until:
        record = replace(record, muted_until=None, due_reason="Its mute has ended.")
    if record.acknowledged_by and not record.acknowledged_until_count:  # a stored acknowledgement can lack it
        record = replace(record, acknowledged_until_count=growth_threshold(record.incident))
    if incident is None:
        return _recover(record, now)
    if _has_reached(incident, record.muted_until_count):
        record = replace(record, muted_until_count=None, due_reason=_HAS_GROWN)
    elif record.muted_until_count and _has_new_event(record.incident, incident):
        record = replace(record, muted_until_count=None, due_reason=_HAS_RECURRED)
    record = replace(
        record,
        incident=incident,
        cleared_at=None,
        was_critical=record.was_critical or before.incident.is_critical,
        # A stored mark can lack `known_kinds`.
        known_kinds=record.known_kinds or (before.incident.error_kinds if record.known_by else ()),
    )
    return record if record.is_known else _realert_if_due(before, record, now)


def realert(record: IncidentRecord, reason: str, now: datetime) -> IncidentRecord:
    """Gives the incident its next id, and so a new alert. It loses its acknowledgement and its mute."""
    number = int(record.id.partition("-")[2] or 1) + 1
    return replace(
        record,
        id=f"{first_id(record.id)}-{number}",
        acknowledged_by=None,
        acknowledged_until_count=None,
        muted_until=None,
        muted_until_count=None,
        realerted_at=now,
        realert_reason=reason,
        due_reason="",
    )


def mark_handled(record: IncidentRecord) -> IncidentRecord:
    """Notes that an operator has seen the incident as it is now. Whatever gets worse from here on alerts at once."""
    threshold = growth_threshold(record.incident) if record.acknowledged_by else None
    return replace(record, acknowledged_until_count=threshold, was_critical=False, repeats=0, due_reason="")


def growth_threshold(incident: Incident) -> int:
    """The count that ends an acknowledgement, or a mute without a time. A small count doubles too easily."""
    count = incident.count or 0
    return max(2 * count, count + MIN_GROWTH)


def _has_reached(incident: Incident, threshold: int | None) -> bool:
    return threshold is not None and (incident.count or 0) >= threshold


def _has_new_event(before: Incident, incident: Incident) -> bool:
    known, events = set(before.events), incident.events
    if len(known) >= MAX_EVENTS and not known.isdisjoint(events):
        # When events leave a full list, older ones that did not fit take their place.
        events = tuple(dropwhile(lambda event: event not in known, events))
    # A stored record can lack `events`.
    return bool(known) and not known.issuperset(events)


def _recover(record: IncidentRecord, now: datetime) -> IncidentRecord:
    cleared_at = record.cleared_at or now
    record = replace(record, incident=record.incident.without_messages(), cleared_at=cleared_at)
    delay = CLOSE_FLAPPING_AFTER if record.repeats >= FLAPPING_REPEATS else CLOSE_AFTER
    # A mute keeps the incident open, so that a cause that comes and goes sends no alerts.
    if now - cleared_at >= (CLOSE_KNOWN_AFTER if record.known_by else delay) and not record.muted_until:
        return replace(record, closed_at=now, muted_until_count=None)
    return record


def _realert_if_due(before: IncidentRecord, record: IncidentRecord, now: datetime) -> IncidentRecord:
    if before.is_known:
        return realert(record, "It is no longer the known problem.", now)
    if record.incident.is_critical and not record.was_critical:
        return realert(record, "It has turned critical.", now)
    if record.is_muted:
        return record
    if before.is_muted:
        return realert(record, record.due_reason, now)
    if _has_reached(record.incident, record.acknowledged_until_count):
        return realert(record, _HAS_GROWN, now)
    has_returned, has_new_event = before.cleared_at is not None, _has_new_event(before.incident, record.incident)
    if has_returned or has_new_event:
        record = replace(record, due_reason="It has returned." if has_returned else _HAS_RECURRED)
    delay = REPEAT_DELAYS[min(record.repeats, len(REPEAT_DELAYS) - 1)]
    # A new event after a recovery is not flapping. For example, someone has dismissed the first lost worker.
    is_throttled = not (has_returned and has_new_event) and now - (record.realerted_at or record.opened_at) < delay
    if record.due_reason and not is_throttled:
        return realert(replace(record, repeats=record.repeats + 1), record.due_reason, now)
    return record
