"""Requests that together have every option of the table. Each door must store them alike."""

from datetime import UTC, datetime, timedelta

from leaseforge.model.jobs import Job
from leaseforge.model.options import OPTIONS

SOON = datetime.now(UTC).replace(microsecond=0) + timedelta(days=2)
_LIMITS = {"max_attempts": 0, "timeout": 2.5, "retry_delay": 0, "max_retry_delay": 90, "keep_result": 3600}
# Some options exclude each other.
REQUESTS = (
    {"queue": "options", "priority": -3, "delay": 300, "expires": 600, "tags": ["a", "b"], "cost": 5, **_LIMITS},
    {"queue": "options", "at": SOON, "expires_at": SOON + timedelta(hours=1), "key": "acme", "ordered": True},
    {"queue": "options", "key": "acme", "key_limit": 2, "unique": "one", "unique_for": 60}
    | {"debounce": 30, "debounce_for": 45},
)
JOURNAL_REQUEST = {"queue": "options", "durability": "journal"}
"""A stored job does not show its durability, but this one is refused."""
JOURNAL_REFUSAL = "the journal is off"


def for_api(options: dict, write_time=datetime.isoformat) -> dict:
    """Returns the options under their names in a request."""
    return {
        OPTIONS[name].api: write_time(value) if isinstance(value, datetime) else value
        for name, value in options.items()
    }


def read_back(job: Job, names) -> dict:
    """Returns these options of a stored job, as a caller gives them."""

    def seconds(start, end):
        return end and start and (end - start).total_seconds()

    wait = seconds(job.created_at, job.due_at)
    stored = {"delay": wait, "debounce": wait, "at": job.due_at, "unique": job.unique_key, "tags": list(job.tags)}
    stored |= {"debounce_for": seconds(job.created_at, job.debounce_until)}
    stored |= {"expires": seconds(job.due_at, job.expires_at)}
    return {
        name: stored[name] if name in stored else getattr(job.options if name in _LIMITS else job, name)
        for name in names
    }
