"""The types of `@task` for type checkers: the kind of task that each function becomes."""

# mypy: disable-error-code="overload-overlap"
# pyright: reportOverlappingOverload=false, reportInvalidTypeVarUse=false

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, cast, overload

from leaseforge.tasks.context import Context
from leaseforge.tasks.definition import FunctionTask, In, Payload, Result, Task

if TYPE_CHECKING:
    from leaseforge.tasks.definition import AsyncFunctionTask

P = ParamSpec("P")
Options = ParamSpec("Options")
Out = TypeVar("Out", covariant=True)
_Async = Coroutine[Any, Any, Result]


class _Unrelated:
    """Only a parameter without a real annotation accepts this type."""


class _Function(Protocol[P, Out]):
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Out: ...


# Each of the next protocols also has the signature of `_Function`. All that match a function are then the same type.
# Otherwise mypy finds the overloads of TaskDecorator ambiguous, and makes the task Any.
class _TakesPayload(Protocol[P, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Out: ...
    @overload
    def __call__(self, ctx: Context, payload: In, /) -> Out: ...


class _HasDefault(Protocol[P, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Out: ...
    @overload
    def __call__(self, ctx: Context, payload: In = ..., /) -> Out: ...


class _TakesContext(Protocol[P, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Out: ...
    @overload
    def __call__(self, ctx: Context, /) -> Out: ...


class TaskDecorator(Protocol[Options]):
    """The type of `task`, and of `task(...)`. The first overload that matches applies.

    If the first parameter has no annotation, only its name decides the kind of task. Type checkers cannot see that.
    """

    @overload
    def __call__(self, function: Callable[Concatenate[_Unrelated, ...], Any], /) -> Any: ...
    @overload
    def __call__(self, function: _HasDefault[P, Payload, _Async[Result]], /) -> Task[Payload | None, Result]: ...
    @overload
    def __call__(self, function: _TakesPayload[P, Payload, _Async[Result]], /) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: _TakesContext[P, _Async[Result]], /) -> Task[None, Result]: ...
    @overload
    def __call__(self, function: _HasDefault[P, Payload, Result], /) -> Task[Payload | None, Result]: ...
    @overload
    def __call__(self, function: _TakesPayload[P, Payload, Result], /) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: _TakesContext[P, Result], /) -> Task[None, Result]: ...
    @overload
    def __call__(self, function: _Function[P, _Async[Result]], /) -> "AsyncFunctionTask[P, Result]": ...
    @overload
    def __call__(self, function: _Function[P, Result], /) -> FunctionTask[P, Result]: ...
    @overload
    def __call__(self, /, *args: Options.args, **options: Options.kwargs) -> "TaskDecorator[Options]": ...


def as_task_decorator(function: Callable[Concatenate[Any, Options], Any]) -> TaskDecorator[Options]:
    """Casts `task` to a decorator type that takes the same options as `function`."""
    return cast("TaskDecorator[Options]", function)
