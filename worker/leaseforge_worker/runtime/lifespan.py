"""Runs the lifespan of an App, in a worker or in one of its child processes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import NoReturn

import structlog

from leaseforge.model.errors import LifespanFailed
from leaseforge.observability import log_events
from leaseforge.tasks.app import App
from leaseforge.tasks.context import NO_STATE
from leaseforge_worker.jobs.outcomes import failure_from

log = structlog.get_logger()

SHUTDOWN_S = 5.0
"""Time limit for the code after the `yield` of a lifespan."""


@asynccontextmanager
async def run_lifespan(app: App) -> AsyncIterator[object]:
    """Yields the value for `ctx.state`. Raises LifespanFailed.

    Errors of the worker are not passed into the lifespan, so the code after its `yield` always runs.
    """
    stack = AsyncExitStack()
    try:
        state = NO_STATE if app.lifespan is None else await stack.enter_async_context(app.lifespan())
    except Exception as error:
        _fail("startup", error)
    try:
        yield state
    finally:
        try:
            async with asyncio.timeout(SHUTDOWN_S):
                await stack.aclose()
        except Exception as error:
            _fail("shutdown", error)


def _fail(phase: str, error: Exception) -> NoReturn:
    log.error(log_events.LIFESPAN_FAILED, phase=phase, exc_info=error)
    failure = failure_from(error).cut()
    reason = f"{failure.kind}: {failure.message}" if failure.message else failure.kind
    raise LifespanFailed(f"the lifespan of the App failed at {phase}: {reason}") from error
