"""Waiting for something to become true, with a deadline instead of a sleep."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar, overload

Value = TypeVar("Value")
PATIENCE_S = 30.0
"""How long a test waits for something that should happen. Only a failing test, or a busy machine, uses it up."""


@overload
async def eventually[Value](
    condition: Callable[[], Awaitable[Value]], *, within_s: float = ..., every_s: float = ...
) -> Value: ...
@overload
async def eventually[Value](
    condition: Callable[[], Value], *, within_s: float = ..., every_s: float = ...
) -> Value: ...
async def eventually(condition: Callable[[], Any], *, within_s: float = PATIENCE_S, every_s: float = 0.02) -> Any:
    """Call the condition (plain or async) until its answer is truthy, and return that answer.

    An AssertionError inside the condition counts as "not yet" and is shown when time is up; other errors pass through.
    """
    deadline = time.monotonic() + within_s
    while True:
        failure: AssertionError | None = None
        try:
            answer = condition()
            value = await answer if inspect.isawaitable(answer) else answer
            if value:
                return value
        except AssertionError as error:
            failure = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not true within {within_s:g} s: {_name(condition)}") from failure
        await asyncio.sleep(every_s)


def eventually_sync[Value](
    condition: Callable[[], Value], *, within_s: float = PATIENCE_S, every_s: float = 0.02
) -> Value:
    """The same for tests without an event loop."""
    deadline = time.monotonic() + within_s
    while True:
        failure: AssertionError | None = None
        try:
            value = condition()
            if value:
                return value
        except AssertionError as error:
            failure = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not true within {within_s:g} s: {_name(condition)}") from failure
        time.sleep(every_s)


def _name(condition: Callable[[], object]) -> str:
    """Where the condition is written, for the failure message."""
    code = getattr(condition, "__code__", None)
    return f"{code.co_filename}:{code.co_firstlineno}" if code else repr(condition)
