"""The parts of Celery that have no translation, each with its replacement."""

from collections.abc import Callable, Mapping
from typing import NoReturn

from leaseforge import TaskError

_CHAIN = "call the tasks from one task, with leaseforge.Steps().call(name, task.s(...).job())"
_CHORD = "call the tasks from one task, with leaseforge.Steps().map(name, [task.s(...).job(), ...])"
_MIDDLEWARE = "use leaseforge.App(middleware=...), or the hooks of a base class, such as on_failure"
_LIFESPAN = "use leaseforge.App(lifespan=...)"
_QUEUE = "name a queue"
_RATE = "give the tasks a queue, and limit it with leaseforge.Client().set_limits(queue, rate=...)"
_JSON = "pass JSON values, and ids in place of objects"
_RETRIES = "use max_retries, autoretry_for and retry_backoff"
_INSPECT = "use the console, or jobs() and queues() of leaseforge.Client"

NAMES = {
    **dict.fromkeys(("chain", "link", "replace"), _CHAIN),
    **dict.fromkeys(("chord", "chunks", "map", "starmap", "xmap", "xstarmap"), _CHORD),
    **dict.fromkeys(("bootsteps", "steps"), _LIFESPAN),
    **dict.fromkeys(("inspect", "ping", "events", "backend"), _INSPECT),
    **dict.fromkeys(("on_configure", "on_after_configure", "on_after_finalize"), "call your function directly"),
    **dict.fromkeys(("start", "worker_main"), "run `leaseforge worker`, or use leaseforge.Worker([app])"),
    **dict.fromkeys(("save", "restore"), "store the ids of the results, or use leaseforge.Client().batch"),
    **dict.fromkeys(("connection", "broker_connection", "connection_for_read", "connection_for_write"), _INSPECT),
    **dict.fromkeys(("connection_or_acquire", "producer_or_acquire", "amqp", "pool"), _INSPECT),
    **dict.fromkeys(("solar", "BaseSchedule"), "use crontab or an interval, and let the task decide whether to work"),
    "WorkerLostError": "remove it, because a job runs again after a crash",
    "link_error": "use on_failure of a base class",
    "purge": "use leaseforge.Client().purge(queue)",
    "rate_limit": _RATE,
}
SIGNALS = {
    **{f"task_{name}": _MIDDLEWARE for name in ("prerun", "postrun", "success", "failure", "retry", "received")},
    **{f"task_{name}": _INSPECT for name in ("revoked", "rejected", "unknown", "internal_error")},
    **{f"{name}_task_publish": "override apply_async in a base class" for name in ("before", "after")},
    **{f"worker_{name}": _LIFESPAN for name in ("init", "ready", "shutting_down", "shutdown")},
    **{f"worker_process_{name}": _LIFESPAN for name in ("init", "shutdown")},
    **dict.fromkeys(("celeryd_init", "celeryd_after_setup", "beat_init", "import_modules"), _LIFESPAN),
    **dict.fromkeys(
        ("setup_logging", "after_setup_logger", "after_setup_task_logger"),
        "configure logging in your module: the worker keeps it",
    ),
    "heartbeat_sent": "use the worker's /health",
}
OPTIONS = {
    **{name: NAMES[name] for name in ("link", "link_error", "rate_limit")},
    **dict.fromkeys(("exchange", "routing_key"), _QUEUE),
    **dict.fromkeys(("max_attempts", "retry_on", "retry_delay", "max_retry_delay"), _RETRIES),
    **dict.fromkeys(("Request", "Strategy"), _MIDDLEWARE),
    "serializer": _JSON,
    "pydantic": "use leaseforge.task, which decodes models by their annotations",
    "MessageGroupId": "use key",
    "shadow": "use tags",
}
SETTINGS = {
    **dict.fromkeys(("task_serializer", "result_serializer"), _JSON),
    "task_default_rate_limit": _RATE,
    "task_annotations": "set the options on the tasks, or in a base class",
    "task_inherit_parent_priority": "pass priority to apply_async",
    "beat_scheduler": "use beat_schedule, or create schedules in the console or with leaseforge.Client().schedule",
    "beat_cron_starting_deadline": 'use leaseforge.Schedule(missed="skip") as the schedule of the entry',
    "worker_concurrency": "set LEASEFORGE_WORKER_CONCURRENCY",
    "worker_max_tasks_per_child": "set LEASEFORGE_WORKER_MAX_JOBS",
    "worker_max_memory_per_child": "set LEASEFORGE_WORKER_MAX_MEMORY_MB",
    "worker_pool": "remove it: tasks run in threads, or with isolate=True in processes",
}
_HARMLESS = ("json", "threads", "celery.beat:PersistentScheduler")


class NotSupported(TaskError):
    """The program uses a part of Celery that has no translation. The message names it and its replacement."""


def refusal(name: str, advice: str | None = None) -> NotSupported:
    """Returns the error for one feature."""
    return NotSupported(f"leaseforge.celery does not support {name}: {advice or NAMES[name]}")


def check_values(owner: str, get_value: Callable[[str], object], refused: Mapping[str, str]) -> None:
    """Raises NotSupported with all refused options or settings that are in use."""
    problems = [
        str(refusal(f"{name}={value!r} in {owner}", advice))
        for name, advice in refused.items()
        if (value := get_value(name)) and value not in _HARMLESS
    ]
    if problems:
        raise NotSupported("\n".join(problems))


def refuse_names(owner: str, refused: Mapping[str, str] = NAMES) -> Callable[..., NoReturn]:
    """Returns a `__getattr__` for a module or a class."""

    def refuse(*arguments: str) -> NoReturn:
        name = arguments[-1]
        if name in refused:
            raise refusal(name, refused[name])
        raise AttributeError(f"{owner} has no attribute {name!r}")

    return refuse
