"""The `@task` decorator and the `Task` that it creates."""

from __future__ import annotations

import inspect
import math
import re
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from enum import Enum
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final, Generic, Protocol, TypeVar, Unpack, cast, overload

import msgspec

from leaseforge import compat
from leaseforge.core.queries.search_fields import check_search_fields, search_tags
from leaseforge.model import payloads
from leaseforge.model.errors import BadInput, FieldProblem, LeaseforgeError
from leaseforge.model.job_options import job_from_options, named_job
from leaseforge.model.jobs import JobOptions, NewJob, Options, Out, Seconds, to_ms
from leaseforge.model.limits import MAX_TYPE_BYTES
from leaseforge.model.payloads import to_plain
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import check_job
from leaseforge.tasks.isolation import Isolation
from leaseforge.tasks.middleware import Middleware
from leaseforge.tasks.signatures import payload_parameter, resolve_annotation

if TYPE_CHECKING:
    from leaseforge.tasks.context import Context

In = TypeVar("In")
Payload = TypeVar("Payload")
Result = TypeVar("Result")

_TASK_NAME = re.compile(r"[A-Za-z0-9._:/-]+", re.ASCII)


class TaskError(LeaseforgeError):
    """A task is not defined correctly. The message names the task and the reason."""


class BadPayload(LeaseforgeError):
    """The payload does not match the task's annotation. The job fails without retries."""


class PermanentFailure(Exception):
    """Raise this in a task to fail the job without further retries."""


class Task(Generic[In, Out]):
    """A function that runs jobs of one type. Calling the task calls the function, which helps in tests."""

    def __init__(
        self,
        function: Callable[..., Any],
        *,
        name: str,
        options: Options,
        queue: str = "default",
        priority: int = 0,
        key: str | Callable[[Any], str] | None = None,
        key_limit: int | None = None,
        retry_on: tuple[type[Exception], ...] | None = None,
        middleware: Sequence[Middleware] = (),
        isolation: Isolation | None = None,
        search: Sequence[str] = (),
        schedule: Schedule | None = None,
        interrupt: bool = True,
    ) -> None:
        self.function: Final = function
        self.name: Final[str] = to_plain(name)
        self.options: Final = options
        self.queue: Final[str] = to_plain(queue)
        self.priority: Final[int] = to_plain(priority)
        self.key: Final = key
        self.key_limit: Final = key_limit
        self.retry_on: Final = retry_on
        self.middleware: Final = tuple(middleware)
        self.isolation: Final = isolation
        if not isinstance(interrupt, bool):
            raise TaskError(f"task '{name}': interrupt must be True or False, not {interrupt!r}")
        self.interrupt: Final = interrupt
        self.is_async: Final = inspect.iscoroutinefunction(function)
        try:
            self._payload_parameter = payload_parameter(function)
            self.search: Final = check_search_fields(search)
        except (TypeError, ValueError) as error:
            raise TaskError(f"task '{name}' {error}") from None
        self.takes_payload: Final = self._payload_parameter is not None
        if self.search and not self.takes_payload:
            raise TaskError(f"task '{name}' has search fields but takes no payload")
        if callable(key) and not self.takes_payload:
            raise TaskError(f"task '{name}' has a key function but takes no payload: use a string as its key")
        self.schedule: Final = schedule
        if schedule is not None:
            self._check_schedule(schedule)
        self.__doc__ = function.__doc__
        self.__module__ = function.__module__
        self._decode: Callable[[bytes], Any] = _discard_payload
        self._payload_schema = b""
        self._has_models = False
        self._is_prepared = False

    def _check_schedule(self, schedule: object) -> None:
        if not isinstance(schedule, Schedule):
            raise TaskError(f"task '{self.name}': schedule must be a Schedule, such as Schedule('0 3 * * *')")
        if self.takes_payload:
            raise TaskError(f"task '{self.name}' has a schedule but takes a payload: use client.schedule() to give one")
        if schedule.overlap == "queue" and self.key is not None:
            raise TaskError(f"task '{self.name}': leave out key, because overlap='queue' sets it")

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Calls the function directly, without middleware."""
        return self.function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<task {self.name}>"

    def __reduce__(self) -> str:
        """Pickles the task by name, like a function, so that a `JobRef` can go to a cache or another process."""
        return self.function.__qualname__

    @property
    def source(self) -> str:
        """The function's full name for messages, such as 'module.function'."""
        return f"{self.function.__module__}.{self.function.__qualname__}"

    @overload
    def job(self: Task[None, Result], /, **options: Unpack[JobOptions]) -> NewJob[Result]: ...
    @overload
    def job(self, payload: In, /, **options: Unpack[JobOptions]) -> NewJob[Out]: ...
    def job(self, payload: object = None, /, **options: Unpack[JobOptions]) -> NewJob[Any]:
        """Creates a job of this task for `enqueue` or `enqueue_many`. Nothing is stored yet.

        Raises BadInput if an option is invalid or the payload does not match the annotation, or PayloadTooLarge.
        """
        if payload is not None and not self.takes_payload:
            raise BadInput([FieldProblem("payload", f"must be left out: task '{self.name}' takes none")])
        key, key_limit = options.pop("key", None), options.pop("key_limit", None)
        job = job_from_options(self.name, payload, options, self.queue, self.priority)
        self.prepare()
        whole = job.payload
        if self._has_models:
            job.payload = self.without_unset_fields(payload, whole)
            if job.idempotency_key is not None and job.payload != whole:
                job.full_payload = whole
        try:
            decoded = self.decode(job.payload)
        except BadPayload as error:
            raise BadInput([FieldProblem("payload", f"does not match task '{self.name}': {error.__cause__}")]) from None
        if key is None:
            key = self.key(decoded) if callable(self.key) else self.key
        if key_limit is None:
            key_limit = self.key_limit
        if key is not None or key_limit is not None:
            job.key, job.key_limit = key, key_limit
            check_job(job)
        job.task, job.search = self, search_tags(whole, self.search)
        return job

    def without_unset_fields(self, payload: object, whole: bytes) -> bytes:
        """Leaves the unset fields of models out of `whole`, the encoded payload, if the task gets the same values."""
        self.prepare()
        if not self._has_models or isinstance(payload, bytes | bytearray | memoryview | msgspec.Raw):
            return whole
        shorter = payloads.drop_unset_fields(payload, whole)
        if shorter != whole:
            # The values differ where the annotation is not the model: Any, a dict or a base class.
            with suppress(BadPayload, TypeError, ValueError):
                received = payloads.encode_json(self.decode(shorter))
                if received == whole or received == payloads.encode_json(self.decode(whole)):
                    return shorter
        return whole

    def prepare(self) -> None:
        """Resolves the payload annotation. Raises TaskError if its type does not exist or is not supported.

        The registry calls this. The decorator cannot, because the annotation may name a class further down the module.
        """
        if self._payload_parameter is None or self._is_prepared:
            return
        annotation = self._payload_parameter.annotation
        try:
            annotation = resolve_annotation(self.function, annotation)
        except Exception as error:
            raise TaskError(
                f"task '{self.name}': cannot resolve its payload annotation {annotation!r}: {error}"
            ) from error
        try:
            self._decode = payloads.decoder(annotation)
        except (TypeError, NameError) as error:
            raise TaskError(f"task '{self.name}': cannot decode JSON to its payload annotation: {error}") from error
        self._payload_schema = payloads.json_schema(annotation)
        self._has_models = annotation is not bytes and payloads.has_models(annotation)
        known = payloads.field_names(annotation) if self.search else None
        if known is not None and (unknown := [field for field in self.search if field not in known]):
            raise TaskError(
                f"task '{self.name}': search field '{unknown[0]}' is not in its payload, which has {', '.join(known)}"
            )
        self._is_prepared = True

    @property
    def payload_schema(self) -> bytes:
        """JSON Schema of the payload, or b"" without a usable annotation. Set by `prepare`."""
        return self._payload_schema

    def decode(self, payload: bytes) -> Any:
        """Converts a payload to the type of the annotation: `bytes` unchanged, anything else from JSON.

        Call `prepare` first. Raises BadPayload with the reason and the place in the JSON.
        """
        try:
            return self._decode(payload)
        except MemoryError:
            raise
        except Exception as error:  # validators of the payload's class can raise anything
            raise BadPayload(f"{type(error).__name__}: {error}") from error

    def decode_result(self, result: bytes) -> Out:
        """Converts a stored result to the type of the return annotation. Raises TaskError if it does not match."""
        try:
            return cast("Out", self._result_decoder(result))
        except Exception as error:
            raise TaskError(
                f"task '{self.name}': cannot decode the result to its return annotation: {error}"
            ) from error

    @cached_property
    def _result_decoder(self) -> Callable[[bytes], Any]:
        return payloads.result_decoder(
            resolve_annotation(self.function, inspect.signature(self.function).return_annotation)
        )


AnyTask = Task[Any, Any]


def _discard_payload(_payload: bytes) -> None:
    return None


def build_job(
    target: AnyTask | NewJob | str, payload: object, options: JobOptions, *, default_queue: str = "default"
) -> NewJob:
    """Returns a checked job for the arguments of `enqueue`. `default_queue` applies to a task given by name."""
    if target is compat.BY_KEYWORD:
        target = compat.take_job_type(options)
    if isinstance(target, str):
        return job_from_options(target, payload, options, default_queue)
    if isinstance(target, Task):
        return target.job(payload, **options)
    if isinstance(target, Enum):
        return job_from_options(target.value, payload, options, default_queue)
    if not isinstance(target, NewJob):
        raise BadInput(
            [FieldProblem("task", f"must be a function with @task or its name, not {type(target).__name__}")]
        )
    if payload is not None or options:
        raise BadInput([FieldProblem("job", "is complete: pass the payload and options when you create it")])
    return check_job(target)  # the caller may have changed it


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


def check_middleware(owner: str, middleware: Iterable[Middleware]) -> tuple[Middleware, ...]:
    """Returns the middleware as a tuple. Raises TaskError, which names the owner, for other objects."""
    items: list[object] = list(middleware)
    for item in items:
        if not isinstance(item, Middleware):
            hint = f"; write {item.__name__}()" if isinstance(item, type) and issubclass(item, Middleware) else ""
            raise TaskError(f"{owner}: middleware takes instances of Middleware, not {item!r}{hint}")
    return tuple(item for item in items if isinstance(item, Middleware))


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
