"""Keeps workers of the first release (c396510e) working: their classes, middleware, metrics and log events."""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from types import ModuleType
from typing import Any, Self

from leaseforge.compat import warn
from leaseforge.compat.names import with_middleware
from leaseforge.observability import log_events
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.middleware import Middleware
from leaseforge.tasks.registry import Registry

OLD_CALLS = {"progress": "words"}
"""The old names of the metrics `leaseforge_redis_<call>_seconds`."""
_OLD_EVENTS = {log_events.PROGRESS_REFUSED: "words_refused", log_events.WORKER_STUCK: "worker_worn_out"}


def middleware_of(module: ModuleType) -> list[Middleware]:
    """Returns the middleware objects at the top of a module."""
    return [value for value in vars(module).values() if isinstance(value, Middleware)]


def apply_module_middleware(tasks: Sequence[AnyTask], modules: Iterable[ModuleType]) -> list[AnyTask]:
    """Puts the middleware of the modules around all tasks, unless a task names it. For workers without an App."""
    named = {id(layer) for task in tasks for layer in task.middleware}
    shared = {id(layer): layer for module in modules for layer in middleware_of(module) if id(layer) not in named}
    if shared:
        names = ", ".join(type(layer).__name__ for layer in shared.values())
        warn(f"Middleware at the top of a module ({names})", "App(middleware=[...])", FutureWarning)
    return [with_middleware(task, tuple(shared.values())) for task in tasks]


def log_error_with_old_name(log: Any, event: str, **fields: object) -> None:
    """Logs a renamed event under both names, so that old alert rules still fire."""
    log.error(event, **fields)
    log.error(_OLD_EVENTS[event], **fields)


@cache
def find_worker_class(name: str) -> type:
    """The `__getattr__` of `leaseforge_worker.worker`, for its old class `Worker`."""
    if name != "Worker":
        raise AttributeError(f"module 'leaseforge_worker.worker' has no attribute {name!r}")
    from leaseforge_worker.settings import program_settings  # the loader does not need a whole worker
    from leaseforge_worker.worker import BaseWorker

    class Worker(BaseWorker):
        @classmethod
        def of(
            cls,
            tasks: Iterable[AnyTask],
            *,
            redis_url: str,
            queues: str | Sequence[str] | Mapping[str, int] | None = None,
            concurrency: int | None = None,
            lease_s: float | None = None,
            drain_s: float | None = None,
            metrics_address: str | None = None,
        ) -> Self:
            settings = program_settings(
                redis_url=redis_url,
                queues=queues,
                concurrency=concurrency,
                lease_s=lease_s,
                drain_s=drain_s,
                metrics_address=metrics_address or "off",
            )
            return cls(settings, Registry(tasks))

    warn("leaseforge_worker.worker.Worker", "leaseforge.Worker, with lease= and drain= in seconds")
    return Worker
