"""Keeps a form from changing or ending a pause that it did not show. Queues, keys and schedules share this."""

from dataclasses import dataclass
from datetime import datetime

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.schedules.model import ScheduleInfo
from leaseforge_console.web import edits

_CHANGED = "Someone set or changed this pause in the meantime. Confirm again to {verb} it."
_ENDED = "The pause ended in the meantime. Confirm again to start a new one."


@dataclass(frozen=True, slots=True)
class Pause:
    """The pause of a queue, a key or a schedule. `at` is None if the pause has no stored note."""

    by: str
    at: datetime | None
    until: datetime | None
    reason: str


def find_queue_pause(info: QueueInfo, key: str | None) -> Pause | None:
    """Returns the pause of the queue, or of one of its keys."""
    if key is None:
        return Pause(info.paused_by, info.paused_at, info.paused_until, info.pause_reason) if info.paused else None
    paused = info.find_pause(key)
    return Pause(paused.by, paused.at, paused.until, paused.reason) if paused else None


def find_schedule_pause(info: ScheduleInfo) -> Pause | None:
    """Returns the pause of a schedule."""
    return Pause(info.paused_by, info.paused_at, info.paused_until, info.pause_reason) if info.is_paused else None


def identify(pause: Pause | None) -> str:
    """Returns the field `seen` of a form that shows this pause, or no pause."""
    return edits.identify(pause)


def check_pause(seen: str, stored: Pause | None, user: str, until: datetime | None, reason: str) -> str:
    """Returns the second question of a form that pauses, or "". A form that is sent twice gets none."""
    if not edits.is_outdated(seen, identify(stored)):
        return ""
    if stored is None:
        return _ENDED
    is_repeated = (stored.by, stored.until, stored.reason) == (user, until, reason.strip())
    return "" if is_repeated else _CHANGED.format(verb="replace")


def check_resume(seen: str, stored: Pause | None) -> str:
    """Returns the second question of a form that resumes, or ""."""
    return _CHANGED.format(verb="end") if stored and edits.is_outdated(seen, identify(stored)) else ""
