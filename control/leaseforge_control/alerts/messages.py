"""Finds the messages that are due for an alert rule, and records which of them its destination has."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from leaseforge.common.text import plural
from leaseforge_control.alerts.destinations import WEBHOOK
from leaseforge_control.alerts.model import ALERT_FAILING, AlertRule, Message
from leaseforge_control.incidents.model import IncidentRecord, first_id

MAX_UNSENT = 50
_TRACKS_IDS = ("PagerDuty", WEBHOOK)
"""These keep an alert open until its id closes. A chat needs no message for a replaced or missed alert."""
_CLOSED_PATH = "/incidents?state=closed"
_DROPPED = "missed"


def find_due_messages(rule: AlertRule, records: Sequence[IncidentRecord], now: datetime) -> list[Message]:
    """Compares the open incidents with those that the rule has announced.

    Closed ones come first, then critical ones. Last come those that closed before their alert could be sent.
    """
    return [*_find_closed(rule, records), *_find_opened(rule, records, now), *_find_missed(rule, records, now)]


def keep_unsent(rule: AlertRule, records: Sequence[IncidentRecord], now: datetime) -> AlertRule:
    """Stores the opening messages that are due, because their incidents may close before they are sent."""
    muted = {first_id(record.id) for record in records if record.is_muted and not record.cleared_at}
    unsent = {key: message for key, message in rule.unsent.items() if key not in muted}
    for message in _find_opened(rule, records, now):
        key = first_id(message.incident_id)
        unsent[key] = replace(message, due_at=unsent[key].due_at if key in unsent else now)
    still_open = _find_current_ids(records)
    closed = sorted((key for key in unsent if key not in still_open), key=lambda key: unsent[key].is_critical)
    for key in (dropped := closed[:-MAX_UNSENT]):
        del unsent[key]
    return replace(rule, unsent=unsent, dropped=rule.dropped + len(dropped))


def record_sent(rule: AlertRule, message: Message) -> AlertRule:
    """Notes that the destination has the message."""
    key, announced = first_id(message.incident_id), dict(rule.announced)
    if message.event == "closed":
        announced.pop(message.incident_id, None)
        return replace(rule, announced=announced)
    if rule.service not in _TRACKS_IDS:
        announced = {id: title for id, title in announced.items() if first_id(id) != key}
    if rule.service in _TRACKS_IDS or message.due_at is None:
        announced[message.incident_id] = message.title
    unsent = {other: each for other, each in rule.unsent.items() if other != key}
    return replace(rule, announced=announced, unsent=unsent, dropped=0 if key == _DROPPED else rule.dropped)


def list_handovers(rule: AlertRule) -> list[Message]:
    """Returns the closing messages for a destination that the rule leaves. Their incidents may still be open."""
    text = f"The alert rule {rule.name} now sends to another destination."
    return [Message("closed", id, f"Moved: {title}", text, "/incidents") for id, title in rule.announced.items()]


def _find_current_ids(records: Sequence[IncidentRecord]) -> dict[str, str]:
    """The ids of the open incidents, by their first ids. A known one stays for weeks, so it counts as closed."""
    return {first_id(record.id): record.id for record in records if not record.is_known}


def _find_closed(rule: AlertRule, records: Sequence[IncidentRecord]) -> Iterator[Message]:
    """An alert that a newer one replaces closes only after that one is sent."""
    current_ids = _find_current_ids(records)
    for id, title in rule.announced.items():
        current_id = current_ids.get(first_id(id))
        if current_id is None:
            yield Message("closed", id, f"Resolved: {title}", "The incident is closed.", _CLOSED_PATH)
        elif current_id != id and current_id in rule.announced:
            yield Message("closed", id, f"Replaced: {title}", "See the newer alert.", "/incidents")


def _find_opened(rule: AlertRule, records: Sequence[IncidentRecord], now: datetime) -> Iterator[Message]:
    for record in sorted(records, key=lambda record: (not record.incident.is_critical, record.opened_at)):
        incident = record.incident
        is_own_failure = (incident.kind, incident.subject) == (ALERT_FAILING, rule.name)
        is_left_out = record.id in rule.announced or record.is_muted or is_own_failure
        if not is_left_out and rule.filter.matches(incident, now):
            yield _describe(record)


def _find_missed(rule: AlertRule, records: Sequence[IncidentRecord], now: datetime) -> Iterator[Message]:
    """They are warnings, because they are over."""
    if rule.filter.quiet_hours and rule.filter.quiet_hours.delays(now, is_critical=False):
        return
    still_open = _find_current_ids(records)
    for key, message in rule.unsent.items():
        if key not in still_open:
            text = f"{message.text} This alert was due at {message.due_at:%Y-%m-%d %H:%M} UTC. The incident is closed."
            yield replace(message, title=f"Missed: {message.title}", text=text, path=_CLOSED_PATH, is_critical=False)
    if rule.dropped:
        title, id = f"Missed: {plural(rule.dropped, 'more alert')}", f"{_DROPPED}-{now:%Y%m%d%H%M%S}"
        yield Message("opened", id, title, "Their incidents are closed.", _CLOSED_PATH, due_at=now)


def _describe(record: IncidentRecord) -> Message:
    """Leaves out the error messages of jobs and of Postgres, because they may contain job data."""
    incident = record.incident
    cause = "Changes do not reach Postgres." if incident.kind == "journal_failing" else incident.cause
    count = "" if incident.count is None else f"{incident.count:,} {incident.unit}."
    text = " ".join(filter(None, (record.realert_reason, cause, count)))
    return Message("opened", record.id, incident.title, text, incident.action.path, incident.is_critical)
