"""Repeats a loop of the worker, backs off while Redis is unavailable, and ends loops."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.model.errors import StoreError
from leaseforge_worker.monitoring.monitor import Monitor

_CANCEL_AGAIN_S = 0.2


class PeriodicLoop:
    """Runs a function again and again. While Redis is away, the pauses between two runs grow up to `longest_s`."""

    def __init__(
        self, name: str, monitor: Monitor, *, first_s: float, longest_s: float, requested: asyncio.Event | None = None
    ) -> None:
        self._name = name
        self._heartbeats = monitor.heartbeats
        self._clock = monitor.clock
        self._delays = RetryDelays(first_s=first_s, longest_s=longest_s)
        self._requested = requested or asyncio.Event()
        self._due = monitor.clock()

    def request_round(self) -> None:
        """Starts the next round at once."""
        self._requested.set()

    def start_round(self) -> bool:
        """Called at the start of a round. Clears earlier requests and returns whether the scheduled time has come."""
        self._requested.clear()
        return self._due <= self._clock()

    def schedule_in(self, seconds: float) -> None:
        """Schedules the next round in `seconds`, or earlier on request."""
        self._due = self._clock() + seconds

    async def run(self, run_once: Callable[[], Awaitable[None]]) -> None:
        """Runs rounds until it is cancelled."""
        while True:
            self._heartbeats.beat(self._name)
            try:
                await run_once()
            except StoreError:
                await asyncio.sleep(self._delays.next_s())
                continue
            self._delays.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(0.0, self._due - self._clock())):
                    await self._requested.wait()


async def end_tasks(tasks: Sequence[asyncio.Task[None]]) -> None:
    """Cancels tasks until all have ended. Some need several attempts, because a library may suppress a cancellation."""
    left = set(tasks)
    while left:
        for task in left:
            task.cancel()
        _, left = await asyncio.wait(left, timeout=_CANCEL_AGAIN_S)
