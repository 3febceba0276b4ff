"""The format of times in responses and audit entries."""

from datetime import UTC, datetime


def instant(at: datetime) -> str:
    """Formats a time in UTC with milliseconds."""
    try:
        at = at.astimezone(UTC)
    except OverflowError:  # the first or last day of the calendar in another time zone
        at = at.replace(tzinfo=UTC)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def instant_or_none(at: datetime | None) -> str | None:
    """Formats a time that may be missing."""
    return None if at is None else instant(at)
