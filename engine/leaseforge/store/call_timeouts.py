"""One timer for the timeouts of all calls of a store."""

import asyncio
import math
from collections.abc import Awaitable
from contextvars import Context
from typing import Any, TypeVar, cast

T = TypeVar("T")


class CallTimeouts:
    """Works like `asyncio.timeout`, without setting and cancelling a timer for each call. Calls must not be nested."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._deadlines: dict[asyncio.Task[Any], float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._due = math.inf

    async def wait_for(self, call: Awaitable[T], timeout_s: float) -> T:
        """Returns the result of the call, or cancels it after `timeout_s` and raises TimeoutError."""
        task = cast("asyncio.Task[Any]", asyncio.current_task(self._loop))
        cancellations = task.cancelling()
        deadline = self._deadlines[task] = self._loop.time() + timeout_s
        if deadline < self._due:
            self._set_timer(deadline)
        try:
            try:
                return await call
            finally:
                if has_expired := self._deadlines.pop(task, None) is None:
                    task.uncancel()
        except asyncio.CancelledError as error:
            if has_expired and task.cancelling() <= cancellations:
                raise TimeoutError from error
            raise
        finally:
            # Breaks a reference cycle: a failed task keeps its error, whose traceback has this frame.
            del task

    def _set_timer(self, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._due = due
        self._timer = self._loop.call_at(due, self._cancel_expired, context=Context())

    def _cancel_expired(self) -> None:
        now, self._due = max(self._due, self._loop.time()), math.inf
        for task in [task for task, deadline in self._deadlines.items() if deadline <= now]:
            del self._deadlines[task]
            task.cancel()
        if self._deadlines:
            self._set_timer(min(self._deadlines.values()))
