"""Shares one read among concurrent requests for the same data, without returning stale data.

A request that arrives during a read does not get its result, because the data may have changed since. All such requests
share the next read.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable
from contextvars import Context
from typing import Any

from leaseforge.model.errors import StoreUnavailable


class SharedReads[K: Hashable, V]:
    """Calls `read` for a key at most once at a time.

    `is_alone` returns whether the process handles only one request. Then the read starts at once. Otherwise all
    requests of the same iteration of the event loop share a read.
    """

    def __init__(self, read: Callable[[K], Awaitable[V]], *, is_alone: Callable[[], bool]) -> None:
        self._read = read
        self._is_alone = is_alone
        self._waiting: dict[K, list[asyncio.Future[V]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def get(self, key: K) -> V:
        """Returns or raises the result of a read that starts after this call.

        StoreUnavailable may come from the read before it.
        """
        waiting = self._waiting.get(key)
        if waiting is None and self._is_alone():
            return await self._read_alone(key)
        answer: asyncio.Future[V] = asyncio.get_running_loop().create_future()
        if waiting is None:
            self._waiting[key] = [answer]
            self._serve_later(key)
        else:
            waiting.append(answer)
        try:
            return await answer
        finally:
            del answer  # breaks the reference cycle between the future, its exception and the traceback

    async def _read_alone(self, key: K) -> V:
        self._waiting[key] = []
        try:
            return await self._read(key)
        except StoreUnavailable as error:
            _fail(self._take(key), error)  # their read would fail too
            raise
        finally:
            if self._waiting[key]:
                self._serve_later(key)
            else:
                del self._waiting[key]

    def _serve_later(self, key: K) -> None:
        """Starts the read in the next iteration of the event loop, so that other requests can join it."""
        # An empty context: log fields of one request must not appear for the others.
        task = asyncio.get_running_loop().create_task(self._serve(key), context=Context())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, key: K) -> None:
        """Reads until no request waits for this key."""
        requests: list[asyncio.Future[V]] = []
        try:
            while requests := self._take(key):
                await self._read_for(key, requests)
        finally:
            for answer in (*requests, *self._waiting.pop(key)):
                answer.cancel()  # requests are left only if this task was cancelled

    def _take(self, key: K) -> list[asyncio.Future[V]]:
        """Removes and returns the waiting requests, without cancelled ones."""
        waiting, self._waiting[key] = self._waiting[key], []
        return [answer for answer in waiting if not answer.done()]

    async def _read_for(self, key: K, requests: list[asyncio.Future[V]]) -> None:
        try:
            result = await self._read(key)
        except StoreUnavailable as error:
            _fail([*requests, *self._take(key)], error)
        except Exception as error:
            _fail(requests, error)
        else:
            for answer in requests:
                if not answer.done():
                    answer.set_result(result)
        finally:
            del requests  # see `get`


def _fail(requests: Iterable[asyncio.Future[Any]], error: Exception) -> None:
    for answer in requests:
        if not answer.done():
            answer.set_exception(error)
