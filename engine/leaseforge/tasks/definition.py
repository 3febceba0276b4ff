"""The `Task` that `@task` creates, and how it builds jobs."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from enum import Enum
from functools import cached_property
from typing import Any, Final, Generic, TypeVar, Unpack, cast, overload

from leaseforge import compat
from leaseforge.core.queries.search_fields import check_search_fields, search_tags
from leaseforge.model import payloads
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_options import job_from_options
from leaseforge.model.jobs import JobOptions, NewJob, Options, Out
from leaseforge.model.payloads import to_plain
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import check_job
from leaseforge.tasks.codec import PayloadCodec
from leaseforge.tasks.errors import BadPayload as BadPayload
from leaseforge.tasks.errors import TaskError as TaskError
from leaseforge.tasks.isolation import Isolation
from leaseforge.tasks.middleware import Middleware
from leaseforge.tasks.signatures import payload_parameter, resolve_annotation

In = TypeVar("In")
Payload = TypeVar("Payload")
Result = TypeVar("Result")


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
            parameter = payload_parameter(function)
            self.search: Final = check_search_fields(search)
        except (TypeError, ValueError) as error:
            raise TaskError(f"task '{name}' {error}") from None
        self.takes_payload: Final = parameter is not None
        if self.search and not self.takes_payload:
            raise TaskError(f"task '{name}' has search fields but takes no payload")
        if callable(key) and not self.takes_payload:
            raise TaskError(f"task '{name}' has a key function but takes no payload: use a string as its key")
        self.schedule: Final = schedule
        if schedule is not None:
            self._check_schedule(schedule)
        self.__doc__ = function.__doc__
        self.__module__ = function.__module__
        self.codec: Final = PayloadCodec(self.name, function, parameter, self.search)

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
        if self.codec.has_models:
            job.payload = self.codec.without_unset_fields(payload, whole)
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

    def prepare(self) -> None:
        """Resolves the payload annotation. Raises TaskError if its type does not exist or is not supported.

        The registry calls this. The decorator cannot, because the annotation may name a class further down the module.
        """
        self.codec.prepare()

    @property
    def payload_schema(self) -> bytes:
        """JSON Schema of the payload, or b"" without a usable annotation. Set by `prepare`."""
        return self.codec.schema

    def decode(self, payload: bytes) -> Any:
        """Converts a payload to the type of the annotation: `bytes` unchanged, anything else from JSON.

        Call `prepare` first. Raises BadPayload with the reason and the place in the JSON.
        """
        return self.codec.decode(payload)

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
