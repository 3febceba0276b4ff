"""Translates Celery's options of a task and of a call."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from leaseforge import JobOptions
from leaseforge.celery import unsupported
from leaseforge.celery.exceptions import as_aware
from leaseforge.celery.settings import Settings

if TYPE_CHECKING:
    from leaseforge.celery.task import Task

OWN_TASK_OPTIONS = frozenset(
    {"key", "key_limit", "unique", "debounce", "debounce_for", "search", "schedule", "middleware", "keep_result"}
    | {"timeout", "interrupt", "isolate", "memory_mb", "cpu_time"}
)
"""Options of `leaseforge.task` that a Celery task takes too."""
BROKER_OPTIONS = frozenset(
    {"retry", "retry_policy", "compression", "connection", "producer", "publisher", "delivery_mode", "add_to_parent"}
    | {"argsrepr", "kwargsrepr", "confirm_timeout", "timeout"}
)
"""They concern only how Celery sends a message. So does its `timeout`."""
STORED_OPTIONS = ("headers", "ignore_result")
"""They go into the payload's field `$leaseforge`."""
_TRANSLATED = frozenset(
    {"countdown", "eta", "expires", "task_id", "time_limit", "soft_time_limit", "queue", "priority"}
)
_CALL_ADVICE = "use headers for your own values"


def task_options(task: "Task", route: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options for `leaseforge.task`. Raises NotSupported."""
    conf = task.app.conf
    unsupported.check_values(f"task '{task.name}'", lambda name: getattr(task, name, None), unsupported.OPTIONS)
    own = {name: getattr(task, name, None) for name in ("queue", "priority", "time_limit", "soft_time_limit")}
    merged = {**route, **{name: value for name, value in own.items() if value is not None}}
    keeps_result = conf.result_backend and not task.ignore_result
    return {
        "queue": conf.task_default_queue,
        "keep_result": (conf.result_expires or None) if keeps_result else None,
        **job_options(conf, merged),
        **task.task_options,
        "name": task.name,
        "context": False,
        # `Task.retry` counts the retries, because each call may give another limit.
        "max_attempts": 0,
        "retry_on": (),
        "retry_timeouts": False,
    }


def job_options(conf: Settings, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the `JobOptions` for the options of `apply_async`. Raises NotSupported."""
    given = {name: value for name, value in options.items() if value is not None and name not in BROKER_OPTIONS}
    translated = {name: value for name, value in given.items() if name not in _TRANSLATED}
    for name in list(translated):
        if name in unsupported.OPTIONS or name not in JobOptions.__annotations__:
            unsupported.check_values("a call", translated.pop, {name: unsupported.OPTIONS.get(name, _CALL_ADVICE)})
    if queue := given.get("queue"):
        translated["queue"] = queue if isinstance(queue, str) else queue.name
    if priority := given.get("priority"):  # with Redis as Celery's broker, 0 is the highest
        translated["priority"] = -priority if str(conf.broker_url).startswith(("redis", "sentinel")) else priority
    if countdown := given.get("countdown"):
        translated["delay"] = max(countdown, 0)
    elif eta := given.get("eta"):
        translated["at"] = _to_time(eta)
    if expires := given.get("expires"):
        translated["expires"] = _to_time(expires)
    if limit := given.get("soft_time_limit") or given.get("time_limit"):
        translated["timeout"] = limit
    if task_id := given.get("task_id"):
        translated["id"] = task_id
    return translated


def _to_time(value: datetime | str | timedelta | float) -> datetime:
    if isinstance(value, datetime | str):
        return as_aware(datetime.fromisoformat(value) if isinstance(value, str) else value)
    return datetime.now(UTC) + (value if isinstance(value, timedelta) else timedelta(seconds=value))
