"""Keeps a store to a few connections, without letting slow calls hold up all others."""

import asyncio
from collections.abc import Awaitable, Callable

PATIENCE_S = 0.5


class ConnectionLimit:
    """Lets `usual` calls run at once. Each call that has waited for half a second adds a connection, up to `most`.

    A waiting call also adds one if most connections were in use for that long, as with many busy queues at a distance.

    Connections stay open, and small Redis plans allow few. So as soon as no call runs, `close_idle` closes them and the
    usual limit applies again.
    """

    def __init__(self, usual: int, most: int, close_idle: Callable[[], Awaitable[None]]) -> None:
        self._usual = self._size = usual
        self._most = most
        self._close_idle = close_idle
        self._free = asyncio.Semaphore(usual)
        self._calls = 0
        """Calls that run or wait."""
        self._had_room_at = 0.0

    async def __aenter__(self) -> None:
        loop, timer = asyncio.get_running_loop(), None
        if self._free.locked():
            timer = loop.call_later(PATIENCE_S, self._grow)
            if loop.time() - self._had_room_at > PATIENCE_S:
                self._had_room_at = loop.time()
                self._grow()
        elif self._calls <= self._size / 2:
            self._had_room_at = loop.time()
        self._calls += 1
        try:
            await self._free.acquire()
        except BaseException:
            self._calls -= 1
            raise
        finally:
            if timer is not None:
                timer.cancel()

    async def __aexit__(self, *_: object) -> None:
        self._calls -= 1
        self._free.release()
        if self._size > self._usual and not self._calls:
            await self._shrink()

    def _grow(self) -> None:
        if self._size < self._most:
            self._size += 1
            self._free.release()

    async def _shrink(self) -> None:
        """New calls wait meanwhile, or they could take a connection that is being closed."""
        self._size, self._free = self._usual, asyncio.Semaphore(0)
        self._had_room_at = asyncio.get_running_loop().time()
        try:
            await self._close_idle()
        finally:
            for _ in range(self._usual):
                self._free.release()
