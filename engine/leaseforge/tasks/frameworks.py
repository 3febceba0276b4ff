"""Lets the core use the program's database library without importing it."""

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import cache
from pkgutil import resolve_name
from typing import Any, Protocol

from leaseforge.model.job_request import NewJob
from leaseforge.tasks.enqueuer import JobHandle
lazy from leaseforge.transactions.sender import Relay

_FRAMEWORKS = {
    "django.db": "leaseforge.django.framework:Django",
    "sqlalchemy": "leaseforge.sqlalchemy.framework:SQLAlchemy",
}
"""Each `Framework` takes part as soon as the program has imported this module."""


class StepWatcher(Protocol):
    """Reports the writes of one step to `leaseforge.guards.open_writes`, from its creation until `close`."""

    def close(self) -> None:
        """Called when the step's function has ended."""
        ...

    def has_unsent_changes(self, *, is_parallel: bool) -> bool:
        """Returns whether the step has left changes in memory. `is_parallel`: other steps are running."""
        ...


class Framework:
    """A subclass overrides what its library needs."""

    task_modules: tuple[str, ...] = ()
    """Importing one of them sets the library up and finds its tasks. The first is harmless in any process."""
    no_tasks_advice = ""

    # Jobs that commit with a transaction

    def defer[Result](self, job: NewJob[Result], *, waits_by_default: bool) -> JobHandle[Result] | None:
        """Adds the job of `task.enqueue` to the open transaction. With None, the caller stores it now."""
        return None

    async def call_in_transaction[T](self, function: Callable[[], T]) -> T | None:
        """For a coroutine: calls the function in the thread that can have its transaction. None without one."""
        return None

    def list_relays(self) -> Sequence[tuple[str, Relay]]:
        """Returns the relays of the databases whose left rows a worker sends, each with a name for the log."""
        return ()

    def after_fork(self) -> None:
        """Called in the child process."""

    # Attempts

    def is_set_up(self) -> bool:
        """Returns whether a child process needs the first of `task_modules`."""
        return False

    def prepare(self) -> None:
        """Called in each process that runs tasks, before they do."""

    def wrap[T](self, function: Callable[..., T]) -> Callable[..., T]:
        """Wraps a handler, or another function of the program that runs in a reused thread.

        With the variable `HIDE_IN_TRACEBACKS` in the wrapper's module, a job's traceback starts below it.
        """
        return function

    def wrap_async[T](self, function: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
        """Wraps the handler of an `async def` task."""
        return function

    # Guards

    def watch_step(self) -> StepWatcher | None:
        """Called in the task's thread, before the function of a step."""
        return None

    def identify_row(self, value: Any) -> tuple[object] | None:
        """Returns the primary key if the value is a row of this library. It must not query the database."""
        return None


def list_frameworks() -> list[Framework]:
    """Returns the frameworks whose library the program has imported."""
    return [_load(path) for module, path in _FRAMEWORKS.items() if module in sys.modules]


def wrap_for_thread[T](function: Callable[..., T]) -> Callable[..., T]:
    """Applies `Framework.wrap` of each framework."""
    for framework in list_frameworks():
        function = framework.wrap(function)
    return function


def wrap_for_event_loop[T](function: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
    """Applies `Framework.wrap_async` of each framework."""
    for framework in list_frameworks():
        function = framework.wrap_async(function)
    return function


@cache
def _load(path: str) -> Framework:
    framework: Framework = resolve_name(path)()
    return framework


def _after_fork() -> None:
    for framework in list_frameworks():
        framework.after_fork()


os.register_at_fork(after_in_child=_after_fork)
