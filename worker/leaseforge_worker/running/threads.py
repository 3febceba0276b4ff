"""Runs `def` handlers in threads, one for each slot."""

import asyncio
import contextvars
import threading
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

from leaseforge.observability.logging import current_job
from leaseforge_worker.running.job import ClaimedJob

Deliver = Callable[[ClaimedJob, Any, BaseException | None], None]
_Work = tuple[ClaimedJob, Callable[[], Any]]


class HandlerThreads:
    """Runs handlers in threads. Calls `deliver` on the event loop with the result or the error.

    Python cannot stop a thread. After a timeout the thread is abandoned: a new thread takes its place, and the old one
    ends when its handler returns. All threads are daemons, so that a handler that never returns cannot keep the
    process alive.
    """

    def __init__(self, *, size: int, loop: asyncio.AbstractEventLoop, deliver: Deliver) -> None:
        self._size = size
        self._loop = loop
        self._deliver = deliver
        self._work: SimpleQueue[_Work | None] = SimpleQueue()
        self._done: deque[tuple[ClaimedJob, Any, BaseException | None]] = deque()
        self._lock = threading.Lock()
        self._signalled = False
        self._busy = 0
        self._started = 0
        self._serial = 0

    def submit(self, job: ClaimedJob, function: Callable[[], Any]) -> None:
        """Runs `function` in a thread with its own context variables. Event loop only. At most `size` at once."""
        self._busy += 1
        if self._started < min(self._busy, self._size):
            self._started += 1
            self._serial += 1
            threading.Thread(target=self._run, name=f"handler-{self._serial}", daemon=True).start()
        self._work.put((job, function))

    def abandon(self, job: ClaimedJob) -> bool:
        """Abandons the thread that runs this job. Returns False if its handler has already ended."""
        with self._lock:
            if job.thread_done:
                return False
            job.abandoned = True
        self._busy -= 1
        self._started -= 1
        return True

    def close(self) -> None:
        """Ends idle threads. Busy threads end when their handler returns, or with the process."""
        for _ in range(self._serial):
            self._work.put(None)

    def _run(self) -> None:
        while (work := self._work.get()) is not None:
            job, function = work
            result: Any = None
            error: BaseException | None = None
            variables = contextvars.Context()
            variables.run(current_job.set, job.claim)
            try:
                result = variables.run(function)
            except BaseException as raised:  # a handler may raise anything, even SystemExit
                error = raised
            with self._lock:
                job.thread_done = True
                abandoned = job.abandoned
            self._report(job, result, error)
            if abandoned:
                return
            del work, job, function, variables, result, error  # free the memory while waiting for the next job

    def _report(self, job: ClaimedJob, result: Any, error: BaseException | None) -> None:
        """Hands the result to the event loop. Wakes it once for several results."""
        self._done.append((job, result, error))
        with self._lock:
            if self._signalled:
                return
            self._signalled = True
        try:
            self._loop.call_soon_threadsafe(self._collect)
        except RuntimeError:  # the loop is closed: the process ends and the job is recovered elsewhere
            return

    def _collect(self) -> None:
        with self._lock:
            self._signalled = False
        while self._done:
            job, result, error = self._done.popleft()
            if not job.abandoned:
                self._busy -= 1
            self._deliver(job, result, error)
