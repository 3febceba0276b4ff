"""Holds ended attempts until the claim loop of their queue sends them to Redis."""

import asyncio
from collections import defaultdict, deque

from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob

_WAKEUPS_PER_BUFFER = 8


class SettlementQueues:
    """The ended attempts of each queue, in the order they ended. Event loop only.

    `Attempts` adds them, and `ClaimLoop` takes them. Redis refuses progress after a settlement, so an attempt with
    unsent progress or output first waits in `awaiting_progress` for `ProgressReporter`.
    """

    def __init__(self, claimed_jobs: ClaimedJobs) -> None:
        self.ended: defaultdict[str, deque[ClaimedJob]] = defaultdict(deque)
        self.wakeups: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)
        """Wakes the claim loop of each queue."""
        self.awaiting_progress: dict[ClaimedJob, None] = {}
        self.progress_due = asyncio.Event()
        self._claimed_jobs = claimed_jobs

    def add(self, job: ClaimedJob, buffered: int = 0) -> None:
        """Takes an ended attempt. Without a settlement another worker has claimed the job, so nothing is sent."""
        if job.settlement is None:
            self._claimed_jobs.discard(job)
        elif (job.progress and job.progress.has_unsent) or (job.stream and job.stream.has_unsent):
            if job.progress is not None:
                job.progress.close()
            self.awaiting_progress[job] = None
            self.progress_due.set()
        else:
            self.settle(job, buffered)

    def settle(self, job: ClaimedJob, buffered: int = 0) -> None:
        """Settles a job with the next call of its claim loop. `buffered` claimed jobs wait for a slot.

        The first attempt wakes the loop. With many buffered jobs, only some later ones do: no call is due for a while.
        """
        queue = job.claim.queue
        ended = self.ended[queue]
        if len(ended) % (1 + buffered // _WAKEUPS_PER_BUFFER) == 0:
            self.wakeups[queue].set()
        ended.append(job)
