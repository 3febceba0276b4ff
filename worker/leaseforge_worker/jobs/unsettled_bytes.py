"""Limits the memory of results and follow-ups that wait for Redis. Quick jobs create them faster than it takes them."""

import sys
from collections import Counter

from leaseforge.core.transitions.settle.settlements import Settlement
from leaseforge_worker.jobs.job import ClaimedJob

MAX_BYTES = 32 * 1024 * 1024
"""For all queues together."""
QUEUE_BYTES = 1024 * 1024
"""Each queue may always hold this much, so that the large jobs of others do not stop it."""
_SMALL_BYTES = 4096
"""Smaller settlements are not counted. `Slots` limits their number."""


def settlement_bytes(settlement: Settlement) -> int:
    """Returns the size of a settlement's result, or of its new payload, and of its follow-ups."""
    size = len(settlement.result if settlement.revision is None else settlement.revision.payload or b"")
    return size + sum(len(job.payload) for job in settlement.follow_ups) if settlement.follow_ups else size


class UnsettledBytes:
    """Counts the bytes of ended attempts until Redis has answered their settlement. Event loop only."""

    def __init__(self) -> None:
        self._total = 0
        self._by_job: dict[ClaimedJob, int] = {}
        self._by_queue: Counter[str] = Counter()
        self._last_size: dict[str, int] = {}
        """For each queue whose last attempt had a large settlement."""

    def add(self, job: ClaimedJob, settlement: Settlement) -> bool:
        """Counts an ended attempt. Returns whether a queue may be full."""
        queue, size = job.claim.queue, settlement_bytes(settlement)
        if size >= _SMALL_BYTES:
            self._by_job[job] = self._last_size[queue] = size
            self._by_queue[queue] += size
            self._total += size
        elif self._last_size:
            self._last_size.pop(queue, None)
        return self._total >= MAX_BYTES

    def discard(self, job: ClaimedJob) -> None:
        """Stops counting an attempt."""
        if self._total and (size := self._by_job.pop(job, 0)):
            self._by_queue[job.claim.queue] -= size
            self._total -= size

    def is_full(self, queue: str) -> bool:
        """Returns whether the queue must start no job until Redis has settled some."""
        return self._total >= MAX_BYTES and self._by_queue[queue] >= QUEUE_BYTES

    def full_queues(self) -> list[str]:
        """Returns the queues that must start no job."""
        return list(filter(self.is_full, self._by_queue)) if self._total >= MAX_BYTES else []

    def jobs_that_fit(self, queue: str) -> int:
        """Estimates how many more jobs of the queue can end before it is full."""
        if queue not in self._last_size:
            return sys.maxsize
        return max(0, MAX_BYTES - self._total, QUEUE_BYTES - self._by_queue[queue]) // self._last_size[queue]
