"""The `@task` decorator and the checks of its options."""

from __future__ import annotations

import inspect
import math
import re
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, overload

from leaseforge import compat
from leaseforge.model.errors import BadInput
from leaseforge.model.job_options import named_job
from leaseforge.model.jobs import Seconds, to_ms
from leaseforge.model.limits import MAX_TYPE_BYTES
from leaseforge.model.payloads import to_plain
from leaseforge.model.schedule import Schedule
from leaseforge.tasks.definition import AnyTask, Payload, Result, Task
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.isolation import Isolation
from leaseforge.tasks.middleware import Middleware, check_middleware

if TYPE_CHECKING:
    from leaseforge.tasks.context import Context

_TASK_NAME = re.compile(r"[A-Za-z0-9._:/-]+", re.ASCII)


class TaskDecorator(Protocol):
    """The decorator that `task(...)` returns. Coroutines come first, because they match the later overloads too."""

    @overload
    def __call__(
        self, function: Callable[[Context, Payload], Coroutine[Any, Any, Result]], /
    ) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: Callable[[Context], Coroutine[Any, Any, Result]], /) -> Task[None, Result]: ...
    @overload
    def __call__(self, function: Callable[[Context, Payload], Result], /) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: Callable[[Context], Result], /) -> Task[None, Result]: ...


@overload
def task(function: Callable[[Context, Payload], Coroutine[Any, Any, Result]], /) -> Task[Payload, Result]: ...
@overload
def task(function: Callable[[Context], Coroutine[Any, Any, Result]], /) -> Task[None, Result]: ...
@overload
def task(function: Callable[[Context, Payload], Result], /) -> Task[Payload, Result]: ...
@overload
def task(function: Callable[[Context], Result], /) -> Task[None, Result]: ...
@overload
def task(
    *,
    name: str | None = None,
    queue: str = "default",
    priority: int = 0,
    key: str | Callable[[Any], str] | None = None,
    key_limit: int | None = None,
    max_attempts: int | None = None,
    timeout: Seconds | None = None,
    retry_delay: Seconds | None = None,
    max_retry_delay: Seconds | None = None,
    retry_on: type[Exception] | tuple[type[Exception], ...] | None = None,
    keep_result: Seconds | None = None,
    search: Sequence[str] = (),
    schedule: Schedule | None = None,
    middleware: Sequence[Middleware] = (),
    interrupt: bool = True,
    isolate: bool = False,
    memory_mb: int | None = None,
    cpu_time: Seconds | None = None,
) -> TaskDecorator: ...
@compat.accept_old_task_options
def task(
    function: Callable[..., Any] | None = None,
    /,
    *,
    name: str | None = None,
    queue: str = "default",
    priority: int = 0,
    key: str | Callable[[Any], str] | None = None,
    key_limit: int | None = None,
    max_attempts: int | None = None,
    timeout: Seconds | None = None,
    retry_delay: Seconds | None = None,
    max_retry_delay: Seconds | None = None,
    retry_on: type[Exception] | tuple[type[Exception], ...] | None = None,
    keep_result: Seconds | None = None,
    search: Sequence[str] = (),
    schedule: Schedule | None = None,
    middleware: Sequence[Middleware] = (),
    interrupt: bool = True,
    isolate: bool = False,
    memory_mb: int | None = None,
    cpu_time: Seconds | None = None,
) -> AnyTask | TaskDecorator:
    """Registers a function as the task for jobs of type `name` (default: the function's name).

    The function takes `(ctx, payload)` or `(ctx)`. Its return value becomes the job's result. `async def` runs on
    the worker's event loop, `def` in a thread. The payload is decoded from JSON to the type of its annotation; an
    annotation of `bytes` gets the raw payload.

    A job's own options take precedence over the options here. Durations are seconds or timedeltas. `queue` and
    `priority` apply to jobs enqueued with the task object, not by name. `max_attempts=0` means no limit. The delay
    before a retry starts at `retry_delay` and doubles up to `max_retry_delay`. With `retry_on`, other exceptions fail
    the job without a retry. `middleware` runs inside the middleware of the worker, outermost first.

    `key` is a function of the payload, such as `lambda order: order.customer`, or a string. Jobs with different keys
    take turns, and at most `key_limit` jobs of one key run at once. Both apply to jobs enqueued with the task object.

    With `schedule`, the workers of `queue` enqueue the task at these times. It must take no payload.

    `search` names up to 8 fields of the payload. With `search=["order"]`, the query `order:4711` finds the job.
    Everyone who may list jobs sees these values.

    A task that goes on for 2 s after a timeout, a cancellation or a lost lease gets `Interrupted`. With
    `interrupt=False` it does not: its job is settled while the code still runs.

    `isolate=True` runs the task in a child process. Use it for code that can crash, leak memory or hold the GIL. The
    task must be at the top level of an importable module. `memory_mb` limits the memory that an attempt may add
    (Linux only); `cpu_time` limits its processor time, rounded up to whole seconds.

    Raises TaskError if the name, an option or the signature is invalid.
    """

    def register(function: Callable[..., Any]) -> AnyTask:
        task_name = to_plain(name) if name is not None else getattr(function, "__name__", "")
        if not inspect.isroutine(function) and not isinstance(function, partial):
            raise TaskError(f"@task must decorate a function, not {function!r}")
        if not _TASK_NAME.fullmatch(task_name) or len(task_name) > MAX_TYPE_BYTES:
            raise TaskError(f"task name {task_name!r} must be 1 to {MAX_TYPE_BYTES} of A-Z a-z 0-9 . _ : / -")
        _check_not_redefined(task_name, function)
        job_options: dict[str, Any] = {
            "max_attempts": max_attempts,
            "timeout": timeout,
            "retry_delay": retry_delay,
            "max_retry_delay": max_retry_delay,
            "keep_result": keep_result,
            "key": task_name if key is None or callable(key) else key,  # only a string can be checked now
            "key_limit": key_limit,
        }
        try:
            options = named_job(task_name, queue=queue, priority=priority, **job_options).options
            cpu_s = None if cpu_time is None else math.ceil(to_ms(cpu_time, "cpu_time") / 1000)
        except BadInput as error:
            problems = "; ".join(f"{problem.field} {problem.message}" for problem in error.problems)
            raise TaskError(f"task '{task_name}': {problems}") from None
        return Task(
            function,
            name=task_name,
            options=options,
            queue=queue,
            priority=priority,
            key=key,
            key_limit=key_limit,
            search=search,
            schedule=schedule,
            interrupt=interrupt,
            retry_on=_parse_retry_on(task_name, retry_on),
            middleware=check_middleware(f"task '{task_name}'", middleware),
            isolation=_parse_isolation(task_name, isolate=isolate, memory_mb=memory_mb, cpu_s=cpu_s),
        )

    return register if function is None else register(function)


def _parse_retry_on(name: str, retry_on: Any) -> tuple[type[Exception], ...] | None:
    if retry_on is None:
        return None
    classes = retry_on if isinstance(retry_on, tuple) else (retry_on,)
    if not all(isinstance(cls, type) and issubclass(cls, Exception) for cls in classes):
        raise TaskError(f"task '{name}': retry_on must be an exception class or a tuple of them, not {retry_on!r}")
    return classes


def _parse_isolation(name: str, *, isolate: object, memory_mb: int | None, cpu_s: int | None) -> Isolation | None:
    if not isinstance(isolate, bool):
        raise TaskError(f"task '{name}': isolate must be True or False, not {isolate!r}")
    if not isolate:
        if memory_mb is not None or cpu_s is not None:
            raise TaskError(f"task '{name}': memory_mb and cpu_time need isolate=True")
        return None
    isolation = Isolation(memory_mb=to_plain(memory_mb), cpu_s=cpu_s)
    if problems := isolation.problems():
        raise TaskError(f"task '{name}': {'; '.join(problems)}")
    return isolation


def _check_not_redefined(name: str, function: Callable[..., Any]) -> None:
    """Raises TaskError if the module already has a task function of this name: Python would silently drop it."""
    scope = getattr(function, "__globals__", {})
    earlier = scope.get(getattr(function, "__name__", ""))
    if not isinstance(earlier, Task) or getattr(function, "__qualname__", "") != earlier.function.__qualname__:
        return
    lines = [getattr(getattr(f, "__code__", None), "co_firstlineno", 0) for f in (earlier.function, function)]
    if lines[0] != lines[1]:
        raise TaskError(f"task '{name}' is defined twice in {function.__module__} (lines {lines[0]} and {lines[1]})")
