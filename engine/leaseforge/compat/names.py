"""The classes and functions of the first release that `leaseforge` no longer lists."""

from collections.abc import Iterable
from dataclasses import fields
from typing import Any

from leaseforge.model import jobs
from leaseforge.model.compat import Backoff, convert_backoff
from leaseforge.model.job_options import job_from_options
from leaseforge.tasks import registry
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.isolation import ImportPath, find_import_path, import_object
from leaseforge.tasks.middleware import Middleware, check_middleware


class OldJob(jobs.NewJob[Any]):
    """A job from `new_job`. For these, `enqueue_many` reports a used idempotency key in its result."""

    __slots__ = ()


class RefusedJob(jobs.JobRef[Any]):
    """The result of such a job. `id` is the job that has the key."""

    answer = jobs.ResultCode.REFUSED


def new_job(type: str, payload: object = None, **options: Any) -> jobs.NewJob[Any]:
    """Creates a job, like `named_job`."""
    job = job_from_options(type, payload, options)
    return OldJob(**{field.name: getattr(job, field.name) for field in fields(job)})


class _Alias(type):
    """Makes `isinstance` accept the objects of the base class, which is what the alias creates."""

    def __instancecheck__(cls, value: object) -> bool:
        return isinstance(value, cls.__mro__[1])


class Enqueued(jobs.JobRef[Any], metaclass=_Alias):
    """Creates a JobRef."""

    def __new__(cls, id: str, queue: str, answer: jobs.ResultCode) -> Any:
        """Takes the old arguments."""
        kind = RefusedJob if answer == jobs.ResultCode.REFUSED else jobs.JobRef
        return kind(id, queue, answer == jobs.ResultCode.CREATED)


class Options(jobs.Options, metaclass=_Alias):
    """Creates the options of a job."""

    def __new__(
        cls,
        max_attempts: int | None = None,
        timeout_ms: int | None = None,
        backoff: Backoff | None = None,
        backoff_base_ms: int | None = None,
        backoff_cap_ms: int | None = None,
    ) -> Any:
        """Takes the old arguments."""
        given = jobs.Options(backoff_base_ms=backoff_base_ms, backoff_cap_ms=backoff_cap_ms)
        delays: dict[str, Any] = {"retry_delay": given.retry_delay, "max_retry_delay": given.max_retry_delay}
        delays["backoff"] = backoff
        convert_backoff(delays)
        return jobs.Options(
            max_attempts, timeout_ms, jobs.to_ms(delays["retry_delay"]), jobs.to_ms(delays["max_retry_delay"])
        )

    decode = jobs.Options.decode


class Registry(registry.Registry):
    """Tasks with middleware around them."""

    def __init__(self, tasks: Iterable[AnyTask] = (), *, middleware: Iterable[Middleware] = ()) -> None:
        self.middleware = check_middleware("Registry", middleware)
        self._outer: dict[str, tuple[Middleware, ...]] = {}
        super().__init__(tasks)

    def add(self, added: AnyTask, *, middleware: Iterable[Middleware] = (), with_app_middleware: bool = True) -> None:
        """Adds a task, with `middleware` between the registry's and the task's own."""
        outer = (*self.middleware, *check_middleware(f"task '{added.name}'", middleware))
        super().add(with_middleware(added, outer), with_app_middleware=with_app_middleware)
        self._outer[added.name] = outer

    def around(self, name: str) -> tuple[Middleware, ...]:
        """Returns the middleware of a task, except its own."""
        return self._outer[name]

    whereabouts = registry.Registry.task_references


_copies: dict[tuple[int, ...], AnyTask] = {}
_origins: dict[AnyTask, tuple[AnyTask, tuple[Middleware, ...]]] = {}


def with_middleware(task: AnyTask, middleware: tuple[Middleware, ...]) -> AnyTask:
    """Returns a copy of the task with more middleware outside its own. The same arguments give the same copy."""
    if not middleware:
        return task
    task = task.original
    if task in _origins:
        task, inner = _origins[task]
        middleware = (*middleware, *inner)
    parts = (task, *middleware)
    if (key := tuple(map(id, parts))) not in _copies:
        copy = _copies[key] = task.copy(middleware=(*middleware, *task.middleware))
        _origins[copy] = task, middleware
        # A child process imports an isolated task by name. This name lists the parts, so `__getattr__` can rebuild it.
        if task.isolation is not None and all(paths := [find_import_path(part) for part in parts]):
            globals()[" ".join(map(str, paths)).replace(".", "/")] = copy
    return _copies[key]


def __getattr__(name: str) -> AnyTask:
    if ":" not in name:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    parts: list[Any] = [import_object(ImportPath(*path.split(":"))) for path in name.replace("/", ".").split()]
    return with_middleware(parts[0], tuple(parts[1:]))
