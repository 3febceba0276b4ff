"""One timer for the deadlines of all running jobs."""

import asyncio
from collections.abc import Callable

from leaseforge_worker.jobs.job import ClaimedJob


class Deadlines:
    """Calls `expired` for each watched job whose deadline (monotonic time) has passed.

    There is one timer, set for the earliest deadline, because a timer for each job costs more than most handlers.
    """

    def __init__(self, *, loop: asyncio.AbstractEventLoop, expired: Callable[[ClaimedJob], None]) -> None:
        self._loop = loop
        self._expired = expired
        self._watched: dict[ClaimedJob, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._due = float("inf")

    def __len__(self) -> int:
        return len(self._watched)

    def watch(self, job: ClaimedJob) -> None:
        """Watches a job, or replaces its deadline."""
        self._watched[job] = None
        if job.stopping.deadline < self._due:
            self._set(job.stopping.deadline, job.clock())

    def forget(self, job: ClaimedJob) -> None:
        """Stops watching a job. The timer stays, because resetting it each time costs more than one useless call."""
        self._watched.pop(job, None)

    def close(self) -> None:
        """Stops the timer."""
        self._watched.clear()
        if self._timer is not None:
            self._timer.cancel()

    def _set(self, due: float, now: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._due = due
        self._timer = self._loop.call_later(max(0.0, due - now), self._sweep)

    def _sweep(self) -> None:
        self._due = float("inf")
        self._timer = None
        for job in [job for job in self._watched if job.stopping.deadline <= job.clock()]:
            self._watched.pop(job, None)
            self._expired(job)
        if self._watched:
            earliest = min(self._watched, key=lambda job: job.stopping.deadline)
            self._set(earliest.stopping.deadline, earliest.clock())
