"""Restarts the background loops of workers, servers and gateways after a crash."""

import asyncio
import time
from collections.abc import Awaitable, Callable

import structlog

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.observability import log_events
from leaseforge.observability.heartbeats import LoopHeartbeats

_LONGEST_PAUSE_S = 10.0

log = structlog.get_logger()


async def supervise(
    name: str,
    run: Callable[[], Awaitable[None]],
    heartbeats: LoopHeartbeats,
    *,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Runs a loop until it returns or is cancelled. Logs a crash and starts the loop again after a delay.

    A loop keeps its state in an object, not in local variables, so that a crash does not lose it.
    """
    pauses = RetryDelays(first_s=0.1, longest_s=_LONGEST_PAUSE_S)
    while True:
        started = time.monotonic()
        try:
            await run()
        except Exception:
            heartbeats.restarting(name)
            log.exception(log_events.LOOP_CRASHED, loop=name)
        else:
            return
        if time.monotonic() - started > _LONGEST_PAUSE_S:
            pauses.reset()
        await sleep(pauses.next_s())
