"""Runs the loops of a worker: repeats them, waits longer while Redis is away, and ends them."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from leaseforge.model.errors import StoreError
from leaseforge.model.retry_delays import RetryDelays
from leaseforge_worker.running.job import Clock

_CANCEL_AGAIN_S = 0.2


class PeriodicLoop:
    """Runs a function again and again. While Redis is away, the pauses between two runs grow up to `longest_s`."""

    def __init__(self, *, beat: Callable[[], None], clock: Clock, first_s: float, longest_s: float) -> None:
        self._beat = beat
        self._clock = clock
        self._delays = RetryDelays(first_s=first_s, longest_s=longest_s)
        self._requested = asyncio.Event()
        self._due = clock()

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
            self._beat()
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
