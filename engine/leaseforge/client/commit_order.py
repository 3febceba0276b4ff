"""Stores ordered and debounced jobs in the order in which their transactions commit.

A commit releases its row locks before its jobs are stored, so the next transaction could overtake it. Each transaction
therefore adds an entry to Redis before its commit. After it, it waits until the earlier entries for its keys are gone.
It never waits before the commit, where its locks could block the earlier transaction.

An entry has the id of the transaction's last such job in the queue. The script that stores this job removes the entry.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import cast
from zlib import crc32

from leaseforge.client.pending_jobs import COMMIT_RETRY_S, PendingJob, is_pending, retry_until, store_pending
from leaseforge.common.retry_delays import RetryDelays
from leaseforge.core.transitions.enqueue import CommitEntry, update_commits_call
from leaseforge.model.errors import StoreError
from leaseforge.model.jobs import NewJob
from leaseforge.store.sync_store import SyncStore

MAX_WAIT_S = 5.0
"""After this time, the process of the oldest entry counts as dead."""
_TURN_S = 0.5
"""The least time for each further entry, whose transaction may have waited for the dead one too."""
_POLL_S = 0.001
"""The first pause between two reads, and the extra pause for each further entry ahead."""
_Queue = tuple[SyncStore, str]


def needs_order(pending: PendingJob) -> bool:
    """Returns whether it matters that this job reaches Redis before a later one with its key."""
    return pending.store is not None and bool(pending.job.ordered or pending.job.debounce_ms)


class CommitOrder:
    """The place of one transaction among those with the same keys.

    `jobs` are those that need an order. `outer` is the commit whose hook has opened this transaction.
    """

    def __init__(self, jobs: Sequence[PendingJob], outer: CommitOrder | None) -> None:
        self.jobs, self._outer = jobs, outer
        self._by_queue: dict[_Queue, list[NewJob]] = {}
        self._earlier: dict[_Queue, list[CommitEntry]] = {}
        for pending in jobs:
            self._by_queue.setdefault((cast("SyncStore", pending.store), pending.job.queue), []).append(pending.job)

    def announce(self) -> None:
        """Call it before the commit. It reads before it writes, so two transactions never wait for each other."""
        first, *others = self._by_queue
        found = {queue: _update(queue) for queue in others}
        for queue, jobs in self._by_queue.items():
            requests = dict(map(_checksums, jobs))
            entries = _update(queue, added=(jobs[-1].id, requests))
            earlier = entries if queue == first else found[queue]
            self._earlier[queue] = [entry for entry in earlier if _has_conflict(requests, entry)]

    def store(self, jobs: Sequence[PendingJob], deadline: float) -> list[Exception]:
        """Call it after the commit. Works like `store_pending`, after the jobs of earlier commits are stored."""
        # The outer commit waits for its hook, and so for this one. Other commits may wait for it.
        outer, self._outer = self._outer, None
        errors = outer.store(outer.jobs, deadline) if outer else []
        with suppress(StoreError):  # the rows are committed, so the jobs must be stored in any case
            for queue, earlier in self._earlier.items():
                retry_until(deadline, self._by_queue[queue], partial(_wait, queue, earlier))
        errors += store_pending(jobs, deadline)
        if errors and not is_pending(self.jobs[-1].handle):
            self.release()
        return errors

    def release(self) -> None:
        """Removes the entries of jobs that will not be stored. A second call does nothing."""
        queues, self._earlier = self._earlier, {}
        with suppress(StoreError):  # the next transaction removes them
            for queue in queues:
                _update(queue, removed=self._by_queue[queue][-1].id)


def _wait(queue: _Queue, earlier: list[CommitEntry]) -> None:
    """Returns when Redis has none of these entries, and empties the list."""
    deadline, delays = time.monotonic() + MAX_WAIT_S, RetryDelays(first_s=_POLL_S, longest_s=0.01)
    while earlier:
        entries = _update(queue, removed=earlier[0].job_id if time.monotonic() > deadline else "")
        remaining = [entry for entry in earlier if entry in entries]
        if remaining != earlier:
            earlier[:] = remaining
            deadline = max(deadline, time.monotonic() + _TURN_S)
            delays.reset()
        if earlier:
            time.sleep(delays.next_s() + _POLL_S * (len(earlier) - 1))


def _checksums(job: NewJob) -> tuple[int, int]:
    key, request = (job.key, job.id.encode()) if job.ordered else (job.unique_key, job.payload)
    return crc32(str(key).encode()), crc32(request)


def _has_conflict(requests: dict[int, int], entry: CommitEntry) -> bool:
    """The order of two equal requests does not matter. So a transaction has no conflict with its own entry."""
    return any(requests.get(key, request) != request for key, request in entry.requests.items())


def _update(queue: _Queue, *, added: tuple[str, dict[int, int]] | None = None, removed: str = "") -> list[CommitEntry]:
    store, name = queue
    return store.run(update_commits_call(name, added, removed, keep_ms=round(COMMIT_RETRY_S * 1000)))
