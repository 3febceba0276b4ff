"""Sends errors to Sentry if the program uses its SDK. Leaseforge never imports the SDK first.

Since version 3 the SDK ignores Python's logging by default, so a log record is not enough.
"""

import importlib
import sys
from collections.abc import Mapping
from contextvars import Context
from typing import Any

import msgspec

MAX_SCOPE_BYTES = 1024 * 1024
"""Sentry refuses larger events."""
_SCOPE_FIELDS = ("user", "tags", "extra", "contexts", "breadcrumbs", "fingerprint", "level", "transaction")


def is_active() -> bool:
    """Returns whether the program has called `sentry_sdk.init` with version 2 or later."""
    get_client = getattr(sys.modules.get("sentry_sdk"), "get_client", None)
    return get_client is not None and bool(get_client().is_active())


def ignore_loggers(*names: str) -> None:
    """Keeps Sentry from making events of these loggers' records, because `capture` reports the same errors."""
    if is_active():
        integration = importlib.import_module("sentry_sdk.integrations.logging")
        ignore = getattr(integration, "ignore_logger_for_events", integration.ignore_logger)  # new in version 3
        for name in names:
            ignore(name)


def job_tags(job_id: str, job_type: str, queue: str) -> dict[str, str]:
    """Returns the tags of all events about a job."""
    return {"job_id": job_id, "job_type": job_type, "queue": queue}


def fork_scopes(source: Context, tags: Mapping[str, str]) -> None:
    """Gives the current context variables copies of the scopes in `source`, without breadcrumbs and in a new trace."""
    if source.copy().run(is_active):
        scope_class = sys.modules["sentry_sdk"].Scope
        isolation = source.copy().run(scope_class.get_isolation_scope).fork()
        current = source.copy().run(scope_class.get_current_scope).fork()
        for scope in (isolation, current):
            scope.clear_breadcrumbs()
        isolation.set_new_propagation_context()
        for key, value in tags.items():
            isolation.set_tag(key, value)
        scope_class.set_isolation_scope(isolation)
        scope_class.set_current_scope(current)


def export_scope() -> bytes:
    """Returns what the current scopes add to an event, for another process. Empty if it cannot be sent."""
    if not is_active():
        return b""
    scope_class = sys.modules["sentry_sdk"].Scope
    try:
        scope = scope_class.get_isolation_scope().fork()
        scope.update_from_scope(scope_class.get_current_scope())
        event = scope.apply_to_event({}, {})
        data = msgspec.json.encode({key: event[key] for key in _SCOPE_FIELDS if key in event}, enc_hook=repr)
    except Exception:  # a task may put anything into its scope
        return b""
    return data if len(data) <= MAX_SCOPE_BYTES else b""


def import_scope(data: bytes) -> None:
    """Adds the result of `export_scope` to the events of the current scope."""

    def add_fields(event: dict[str, Any], _hint: object) -> dict[str, Any]:
        for key, value in msgspec.json.decode(data).items():
            event[key] = (event.get(key) or {}) | value if isinstance(value, dict) else value
        return event

    if is_active():
        sys.modules["sentry_sdk"].Scope.get_isolation_scope().add_event_processor(add_fields)


def capture(error: BaseException, tags: Mapping[str, str]) -> None:
    """Sends one event."""
    if is_active():
        sys.modules["sentry_sdk"].capture_exception(error, tags=tags)


def flush(timeout_s: float) -> None:
    """Waits until the events are sent."""
    if is_active():
        sys.modules["sentry_sdk"].flush(timeout_s)
