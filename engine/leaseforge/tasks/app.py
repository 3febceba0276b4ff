"""The `App`: the lifespan and the middleware that all tasks of a worker share."""

import inspect
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Final, Generic

from leaseforge.tasks.context import State
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.middleware import Middleware, check_middleware
from leaseforge.tasks.signatures import lenient_signature


class App(Generic[State]):
    """The startup, shutdown and middleware of a worker. A worker has at most one App.

        @asynccontextmanager
        async def resources():
            async with httpx.AsyncClient() as http:
                yield http

        app = App(lifespan=resources, middleware=[Timing()])

    Each process that runs tasks enters `lifespan` before its first job and leaves it after its last one. Tasks get
    the value that it yields as `ctx.state`. `middleware` runs around every task, outermost first. Raises TaskError.
    """

    def __init__(
        self,
        *,
        lifespan: Callable[[], AbstractAsyncContextManager[State]] | None = None,
        middleware: Iterable[Middleware] = (),
    ) -> None:
        if lifespan is not None:
            _check_lifespan(lifespan)
        self.lifespan = lifespan
        """The function that returns the context manager, or None."""
        self.middleware: Final = check_middleware("App", middleware)
        """The middleware of all tasks, outermost first."""


def _check_lifespan(lifespan: object) -> None:
    if not callable(lifespan) or isinstance(lifespan, AbstractAsyncContextManager):
        raise TaskError("App: lifespan takes a function: write lifespan=resources, not lifespan=resources()")
    is_undecorated = inspect.isasyncgenfunction(lifespan) or inspect.iscoroutinefunction(lifespan)
    if is_undecorated or inspect.isgeneratorfunction(inspect.unwrap(lifespan)):
        raise TaskError("App: write the lifespan as an `async def` with one `yield`, under @asynccontextmanager")
    # Other decorators may supply arguments, so only the function directly below one is checked.
    function = getattr(lifespan, "__wrapped__", lifespan)
    try:
        lenient_signature(function, follow_wrapped=False).bind()
    except TypeError:
        raise TaskError("App: the lifespan gets no arguments: remove its parameters") from None
