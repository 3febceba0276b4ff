"""Starts the background loops of a server, restarts them after a crash, and stops them."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.loop_supervisor import supervise

Loop = Callable[[], Awaitable[None]]


@asynccontextmanager
async def running_loops(
    stop: asyncio.Event, heartbeats: LoopHeartbeats, *, awaited: Mapping[str, Loop], cancelled: Mapping[str, Loop]
) -> AsyncIterator[None]:
    """Runs loops by name inside the block.

    Leaving the block sets `stop`, cancels the loops in `cancelled`, and waits until those in `awaited` return.
    """

    async def sleep(seconds: float) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), seconds)

    async def run_unless_stopped(loop: Loop) -> None:
        if not stop.is_set():
            await loop()

    async with asyncio.TaskGroup() as group:
        tasks = {
            name: group.create_task(supervise(name, partial(run_unless_stopped, loop), heartbeats, sleep=sleep))
            for name, loop in {**awaited, **cancelled}.items()
        }
        try:
            yield
        finally:
            stop.set()
            for name in cancelled:
                tasks[name].cancel()
