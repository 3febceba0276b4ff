"""Reads the streams that the coroutines of a process follow, with one call for all readers of a queue."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import NamedTuple

from leaseforge.features.streams.calls import Position, StreamPage, read_streams_call, stream_topic
from leaseforge.store.async_store import Store
from leaseforge.store.subscriptions import Waiter

_ROUND_PAUSE_S = 0.005
"""Lets the readers of one round ask again, so that they share the next call too."""
_MAX_CURSORS = 500
"""In one call. Other clients of Redis wait during it."""

type ReadPage = Callable[[Position, float], Awaitable[StreamPage | None]]
"""Returns the page after a position, when the job has news or after this many seconds. None: no such job."""


class _Request(NamedTuple):
    cursor: tuple[str, Position]
    due_at: float
    waiter: Waiter[asyncio.Event]
    reply: asyncio.Future[StreamPage | None]


class StreamFeeds:
    """The followed streams of one store. Their readers open no connections."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._feeds: dict[tuple[asyncio.AbstractEventLoop, str], _QueueFeed] = {}

    @contextmanager
    def open(self, queue: str, job_id: str) -> Iterator[ReadPage]:
        """Yields the function by which one reader gets its pages."""
        key = asyncio.get_running_loop(), queue
        feed = self._feeds[key] = self._feeds.get(key) or _QueueFeed(self._store, queue)
        feed.readers += 1
        try:
            with self._store.subscription.listen(stream_topic(job_id), feed.wakeup) as waiter:
                yield partial(feed.request, waiter, job_id)
        finally:
            feed.readers -= 1
            if not feed.readers:
                del self._feeds[key]
                feed.close()


class _QueueFeed:
    """Answers the readers of one queue. Its task runs while one of them waits."""

    def __init__(self, store: Store, queue: str) -> None:
        self.readers = 0
        self.wakeup = asyncio.Event()
        self._store = store
        self._queue = queue
        self._requests: list[_Request] = []
        self._task: asyncio.Task[None] | None = None

    def request(
        self, waiter: Waiter[asyncio.Event], job_id: str, after: Position, seconds: float
    ) -> asyncio.Future[StreamPage | None]:
        reply = asyncio.get_running_loop().create_future()
        self._requests.append(_Request((job_id, after), time.monotonic() + seconds, waiter, reply))
        self.wakeup.set()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run(), context=Context())
        return reply

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        while requests := [request for request in self._requests if not request.reply.done()]:
            self._requests, now = requests, time.monotonic()
            self.wakeup.clear()
            if due := [request for request in requests if request.waiter.is_notified or request.due_at <= now]:
                await self._answer(due)
                await asyncio.sleep(_ROUND_PAUSE_S)
            else:
                seconds = min(request.due_at for request in requests) - now
                connect = partial(self._store.open_subscriber, read_streams_call(self._queue, ()))
                await self._store.subscription.wait(Waiter(self.wakeup), seconds, connect)
        self._requests = []

    async def _answer(self, due: Sequence[_Request]) -> None:
        cursors = list(dict.fromkeys(request.cursor for request in due))[:_MAX_CURSORS]
        for request in due:
            request.waiter.is_notified = False
        call = read_streams_call(self._queue, cursors, self._store.subscription.subscriber)
        try:
            pages = dict(zip(cursors, await self._store.run(call), strict=False))
        except Exception as error:  # each reader decides what it means
            for request in due:
                if not request.reply.done():
                    request.reply.set_exception(error)
            return
        for request in due:
            if request.cursor not in pages:
                request.waiter.is_notified = True  # it did not fit, and comes first in the next call
            elif not request.reply.done():
                request.reply.set_result(pages[request.cursor])
