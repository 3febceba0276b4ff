"""Decodes records that the server stores as JSON. One damaged record must not hide the others."""

from functools import lru_cache

import msgspec
import structlog

from leaseforge.observability import log_events

log = structlog.get_logger()


def decode_record[T](stored: bytes, model: type[T]) -> T | None:
    """Returns the record, or None if it is empty or damaged."""
    try:
        return msgspec.json.decode(stored, type=model) if stored else None
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        _log_once(model.__name__, str(error), hash(stored))
        return None


@lru_cache(1024)
def _log_once(kind: str, error: str, _record_hash: int) -> None:
    log.warning(log_events.RECORD_DAMAGED, kind=kind, error=error)
