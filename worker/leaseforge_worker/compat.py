"""Keeps workers of the first release (c396510e) working: their class and their middleware.

`monitoring/compat.py` has the old names of metrics and log events.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from types import ModuleType
from typing import Self

from leaseforge.compat.names import with_middleware
from leaseforge.model.compat import warn
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.middleware import Middleware
from leaseforge.tasks.registry import Registry
from leaseforge_worker.settings import program_settings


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


@cache
def find_worker_class(base: type, name: str) -> type:
    """The `__getattr__` of `leaseforge_worker.worker`, for its old class `Worker`."""
    if name != "Worker":
        raise AttributeError(f"module 'leaseforge_worker.worker' has no attribute {name!r}")

    class Worker(base):  # type: ignore[misc]  # `worker.py` imports this module, so it passes its class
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
