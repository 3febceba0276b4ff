"""The types of `@task` for type checkers: the kind of task that each function becomes."""

# mypy: disable-error-code="overload-overlap"
# pyright: reportOverlappingOverload=false, reportInvalidTypeVarUse=false

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, cast, overload

from leaseforge.model.retry_policy import Continue
from leaseforge.tasks.context import Context
from leaseforge.tasks.definition import FunctionTask, In, Payload, Result, Task

if TYPE_CHECKING:
    from leaseforge.tasks.definition import AsyncFunctionTask

P = ParamSpec("P")
Options = ParamSpec("Options")
Out = TypeVar("Out", covariant=True)
Returned = TypeVar("Returned", covariant=True)
Own = TypeVar("Own")
_Async = Coroutine[Any, Any, Result | Continue]


class _Unrelated:
    """Only a parameter without a real annotation accepts this type."""


# Each of the next protocols also has the function's own signature, from `P` to `Returned`. All that match a function
# are then the same type. Otherwise mypy finds the overloads of TaskDecorator ambiguous, and makes the task Any.
class _Function(Protocol[P, Returned, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Out: ...  # type: ignore[overload-cannot-match]


class _TakesPayload(Protocol[P, Returned, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, payload: In, /) -> Out: ...


class _HasDefault(Protocol[P, Returned, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, payload: In = ..., /) -> Out: ...


class _TakesContext(Protocol[P, Returned, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, /) -> Out: ...


# mypy compares related protocols by their type arguments alone, so `async def` needs separate ones.
class _AsyncFunction(Protocol[P, Returned, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> _Async[Out]: ...  # type: ignore[overload-cannot-match]


class _AsyncTakesPayload(Protocol[P, Returned, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, payload: In, /) -> _Async[Out]: ...


class _AsyncHasDefault(Protocol[P, Returned, In, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, payload: In = ..., /) -> _Async[Out]: ...


class _AsyncTakesContext(Protocol[P, Returned, Out]):
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Returned: ...
    @overload
    def __call__(self, ctx: Context, /) -> _Async[Out]: ...


class TaskDecorator(Protocol[Options]):
    """The type of `task`, and of `task(...)`. The first overload that matches applies.

    If the first parameter has no annotation, only its name decides the kind of task. Type checkers cannot see that.
    """

    @overload
    def __call__(self, function: Callable[Concatenate[_Unrelated, ...], Any], /) -> Any: ...
    @overload
    def __call__(self, function: _AsyncHasDefault[P, Own, Payload, Result], /) -> Task[Payload | None, Result]: ...
    @overload
    def __call__(self, function: _AsyncTakesPayload[P, Own, Payload, Result], /) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: _AsyncTakesContext[P, Own, Result], /) -> Task[None, Result]: ...
    @overload
    def __call__(
        self, function: _HasDefault[P, Own, Payload, Result | Continue], /
    ) -> Task[Payload | None, Result]: ...
    @overload
    def __call__(self, function: _TakesPayload[P, Own, Payload, Result | Continue], /) -> Task[Payload, Result]: ...
    @overload
    def __call__(self, function: _TakesContext[P, Own, Result | Continue], /) -> Task[None, Result]: ...
    @overload
    def __call__(self, function: _AsyncFunction[P, Own, Result], /) -> AsyncFunctionTask[P, Result]: ...
    @overload
    def __call__(self, function: _Function[P, Own, Result | Continue], /) -> FunctionTask[P, Result]: ...
    @overload
    def __call__(self, /, *args: Options.args, **options: Options.kwargs) -> TaskDecorator[Options]: ...


def as_task_decorator(function: Callable[Concatenate[Any, Options], Any]) -> TaskDecorator[Options]:
    """Casts `task` to a decorator type that takes the same options as `function`."""
    return cast("TaskDecorator[Options]", function)
