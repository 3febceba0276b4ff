"""Advice for common mistakes: a typing error, or a name from another queue."""

import difflib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn

FOREIGN_OPTIONS: Mapping[str, str] = {
    "acks_late": "remove it, because a job runs again after a crash",
    "autoretry_for": "use retry_on of @task",
    "bind": "remove it and `self`, and call current_context()",
    "countdown": "use delay",
    "default_retry_delay": "use retry_delay",
    "eta": "use at",
    "ignore_result": "remove it, and return None to store no result",
    # Also the names of Huey and RQ
    **dict.fromkeys(("max_retries", "retries", "retry"), "use max_attempts, which also counts the first attempt"),
    "rate_limit": "use Client.set_limits(queue, rate=...)",
    "retry_backoff": "use retry_delay, which doubles with each failure",
    "retry_backoff_max": "use max_retry_delay",
    "soft_time_limit": "use timeout",
    "task_id": "use id",
    "time_limit": "use timeout, with isolate=True of @task to kill the task",
}
FOREIGN_TASK_ATTRIBUTES: Mapping[str, str] = {
    "apply": "call the task itself, or use leaseforge.testing.run_task",
    "apply_async": "use using(delay=..., at=...).enqueue(...)",
    "delay": "use enqueue(...)",
    "request": "use leaseforge.current_context()",
    "retry": "raise leaseforge.Retry(after=...)",
    "s": "use job(...)",
    "si": "use job(...)",
    # Dramatiq, Procrastinate and Taskiq
    **dict.fromkeys(("send", "defer"), "use enqueue(...)"),
    **dict.fromkeys(("defer_async", "kiq"), "use await aenqueue(...)"),
    "send_with_options": "use using(delay=..., at=...).enqueue(...)",
}
FOREIGN_TASK_ADVICE = "is a Django task: pass task.job(...), or task_job(task, ...)"
FOREIGN_RESULT_ATTRIBUTES: Mapping[str, str] = {
    "get": "use result(timeout=...)",
    "revoke": "use default_client().cancel(job)",
    **dict.fromkeys(("ready", "state", "status"), "use default_client().job(job).state"),
}
JOB_HANDLE_ATTRIBUTES: Mapping[str, str] = {
    "result": "use client.result(job)",
    "aresult": "use await client.result(job) with an AsyncClient",
}


def similar_name(name: str, known: Iterable[str]) -> str | None:
    """Returns the known name that the caller probably meant."""
    return next(iter(difflib.get_close_matches(name, known, n=1)), None)


def explain_missing_attributes(cls: Any, advice: Mapping[str, str]) -> None:
    """Adds advice to the AttributeError for these names. A `__getattr__` would slow down all other attributes."""
    for name, text in advice.items():
        setattr(cls, name, _MissingAttribute(name, text))
    # Mocks with a spec read `dir`, and must refuse these names too.
    cls.__dir__ = lambda self: [name for name in object.__dir__(self) if name not in advice or name in vars(self)]


@dataclass(frozen=True)
class _MissingAttribute:
    name: str
    advice: str

    def __get__(self, instance: object, owner: type) -> NoReturn:
        raise AttributeError(f"{owner.__name__!r} object has no attribute {self.name!r}: {self.advice}")
