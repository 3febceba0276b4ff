"""The names that the first release (c396510e) gave to metrics and log events."""

from typing import Any

from leaseforge.observability import log_events

OLD_CALLS = {"progress": "words"}
"""The old names of the metrics `leaseforge_redis_<call>_seconds`."""
_OLD_EVENTS = {log_events.PROGRESS_REFUSED: "words_refused", log_events.WORKER_STUCK: "worker_worn_out"}


def log_error_with_old_name(log: Any, event: str, **fields: object) -> None:
    """Logs a renamed event under both names, so that old alert rules still fire."""
    log.error(event, **fields)
    log.error(_OLD_EVENTS[event], **fields)
