"""Follows the stream of a job. A notification reports news at once; polling finds lost notifications."""

import math
import time
from collections.abc import AsyncGenerator, Callable, Iterator
from functools import partial
from typing import Any

from leaseforge.client.plans import check_timeout, id_and_queue
from leaseforge.client.results import LONGEST_PAUSE_S, read_when_stored, retry_until
from leaseforge.common.times import Seconds
from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.core.queries.moves import follow_job
from leaseforge.features.streams.calls import StreamPage, read_streams_call, stream_topic
from leaseforge.features.streams.cursor import StreamCursor
from leaseforge.model.errors import JobNotFound, StoreAccessDenied, StoreUnavailable
from leaseforge.model.job_request import JobOrId
from leaseforge.model.states import ENDED
from leaseforge.model.streams import StreamEvent
from leaseforge.store.call import Plan, Watch
lazy from leaseforge.features.streams.feeds import StreamFeeds
lazy from leaseforge.store.async_store import Store

FIRST_PAUSE_S = 0.1
"""Longer than the time between two writes of a worker. Pauses without news double."""


class StreamFollower:
    """Follows one job through its attempts and queues. With `created_by`, a job of another creator is not found."""

    def __init__(
        self, job: JobOrId, cursor: StreamCursor, timeout: Seconds | None = None, created_by: str | None = None
    ) -> None:
        self._id, self._queue = id_and_queue(job)
        self._cursor = cursor
        self._created_by = created_by
        self._timeout_s = math.inf if timeout is None else check_timeout(timeout)
        self._restart_wait()

    def follow(self, run: Callable[[Plan[Any]], Any]) -> Iterator[StreamEvent]:
        """Yields the events in this thread. Raises TimeoutError or JobNotFound."""
        queue = run(self._find_queue())
        while not self._cursor.has_ended:
            is_last_read = time.monotonic() >= self._deadline
            [page] = run(retry_until(self._deadline, partial(self._watch, queue)))
            if page is None:
                queue = run(self._find_queue(left=queue))
            elif events := self._accept(page, is_last_read=is_last_read):
                yield from events
                self._restart_wait()

    async def follow_async(self, store: Store, feeds: StreamFeeds) -> AsyncGenerator[list[StreamEvent]]:
        """Yields the events of each read, also if there are none: about once a second. Raises like `follow`."""
        queue = None
        while not self._cursor.has_ended:
            queue = await store.run(self._find_queue(left=queue))
            with feeds.open(queue, self._id) as read_page:
                pause_s = 0.0
                while not self._cursor.has_ended:
                    try:
                        page = await read_page(self._cursor.position, pause_s)
                    except StoreUnavailable as error:
                        if isinstance(error, StoreAccessDenied) or not time.monotonic() < self._deadline < math.inf:
                            raise
                        pause_s = self._next_pause_s()
                        continue
                    if page is None:
                        break
                    events = self._accept(page, is_last_read=time.monotonic() >= self._deadline)
                    yield events
                    if events:
                        self._restart_wait()
                    pause_s = 0.0 if page.has_more else self._next_pause_s()

    def _find_queue(self, left: str | None = None) -> Plan[str]:
        """`left` is a queue from which the job has gone. A job with its id there is another one."""
        find = partial(follow_job, get_job_summary, self._id, self._queue, self._deadline - time.monotonic())
        job = yield from read_when_stored(self._id, self._deadline, find)
        if job.queue == left:
            raise JobNotFound(self._id)
        self._queue = job.queue
        return job.queue

    def _watch(self, queue: str) -> Plan[list[StreamPage | None]]:
        after = self._cursor.position

        def has_news(pages: list[StreamPage | None]) -> bool:
            [page] = pages
            return page is None or bool(page.entries) or page.last > after or page.state in ENDED

        call_for = partial(read_streams_call, queue, [(self._id, after)])
        return (yield from Watch(stream_topic(self._id), call_for, has_news, self._next_pause_s()))

    def _accept(self, page: StreamPage, *, is_last_read: bool) -> list[StreamEvent]:
        if self._created_by not in (None, page.created_by):  # its id was used again
            raise JobNotFound(self._id)
        events = self._cursor.advance(page)
        if is_last_read and not events and not page.has_more:
            raise TimeoutError(f"job {self._id} is {page.state}, and has emitted nothing for {self._timeout_s:g} s")
        return events

    def _restart_wait(self) -> None:
        """The time that the caller spends on an event does not count."""
        self._deadline = time.monotonic() + self._timeout_s
        self._pause_s = FIRST_PAUSE_S

    def _next_pause_s(self) -> float:
        pause_s, self._pause_s = self._pause_s, min(2 * self._pause_s, LONGEST_PAUSE_S)
        return min(pause_s, self._deadline - time.monotonic())
