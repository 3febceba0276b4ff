"""Sends errors to Sentry if the program uses its SDK. Leaseforge never imports the SDK first.

Since version 3 the SDK ignores Python's logging by default, so a log record is not enough.
"""

import importlib
import sys
from collections.abc import Mapping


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


def capture(error: BaseException, tags: Mapping[str, str]) -> None:
    """Sends one event."""
    if is_active():
        sys.modules["sentry_sdk"].capture_exception(error, tags=tags)


def flush(timeout_s: float) -> None:
    """Waits until the events are sent."""
    if is_active():
        sys.modules["sentry_sdk"].flush(timeout_s)
