"""Calls share one timer, and each has its own timeout."""

import asyncio

import pytest

from leaseforge.store.call_timeouts import CallTimeouts


async def test_only_expired_calls_time_out() -> None:
    timeouts, replied = CallTimeouts(asyncio.get_running_loop()), asyncio.Event()
    await timeouts.wait_for(replied_at_once(), 0.001)
    patient, *hasty = (asyncio.create_task(timeouts.wait_for(replied.wait(), s)) for s in (3600, 0.05, 0))

    await asyncio.wait(hasty)
    replied.set()

    assert [(type(call.exception()), call.cancelling()) for call in hasty] == [(TimeoutError, 0)] * 2
    assert await patient


async def replied_at_once() -> None: ...


async def test_a_cancellation_during_a_timeout_is_not_lost() -> None:
    async def hang() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            call.cancel()

    call = asyncio.create_task(CallTimeouts(asyncio.get_running_loop()).wait_for(hang(), 0))

    with pytest.raises(asyncio.CancelledError):
        await call
