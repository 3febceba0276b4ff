"""Stores ordered and debounced jobs in the order in which their transactions commit.

A commit releases its row locks before its jobs are stored, so the next transaction could overtake it. Each transaction
therefore adds an entry to Redis before its commit. After it, it waits until the earlier entries for its keys are gone.
It never waits before the commit, where its locks could block the earlier transaction.
"""

import os
import time
import uuid
from collections.abc import Sequence
from contextlib import suppress
from typing import cast
from zlib import crc32

import msgspec

from leaseforge.client.pending_jobs import COMMIT_RETRY_S, PendingJob, is_pending
from leaseforge.common.retry_delays import RetryDelays
from leaseforge.core.transitions.enqueue import update_commits_call
from leaseforge.model.errors import StoreError
from leaseforge.model.jobs import NewJob
from leaseforge.store.sync_store import SyncStore

MAX_WAIT_S = 5.0
"""After this time, the process of the oldest entry counts as dead."""
_TURN_S = 0.5
"""The least time for each further entry, whose transaction may have waited for the dead one too."""
_RUN_ID = uuid.uuid4().hex
_Queue = tuple[SyncStore, str]


class _Entry(msgspec.Struct, array_like=True):
    owner: str
    first_job: str
    requests: dict[int, int]
    """The checksum of each key, and that of its last request. The order of two equal requests does not matter."""

    def must_follow(self, other: "_Entry") -> bool:
        """A hook may commit on the same connection, and must not wait for the commit that runs it."""
        has_conflict = any(self.requests.get(key, request) != request for key, request in other.requests.items())
        return has_conflict and other.owner != self.owner


def needs_order(pending: PendingJob) -> bool:
    """Returns whether it matters that this job reaches Redis before a later one with its key."""
    return pending.store is not None and bool(pending.job.ordered or pending.job.debounce_ms)


class CommitOrder:
    """The place of one transaction among those with the same keys. Its `jobs` are those that need an order."""

    def __init__(self, connection: object, jobs: Sequence[PendingJob]) -> None:
        self._last = jobs[-1]
        self._entries: dict[_Queue, _Entry] = {}
        self._earlier: dict[_Queue, list[bytes]] = {}
        owner = f"{_RUN_ID}.{os.getpid()}.{id(connection)}"
        for pending in jobs:
            queue = cast("SyncStore", pending.store), pending.job.queue
            entry = self._entries.setdefault(queue, _Entry(owner, pending.job.id, {}))
            key, request = _describe(pending.job)
            entry.requests[key] = request

    def announce(self) -> None:
        """Call it before the commit. It reads before it writes, so two transactions never wait for each other."""
        first, *others = self._entries
        found = {queue: _update(queue) for queue in others}
        for queue, entry in self._entries.items():
            entries = _update(queue, added=msgspec.json.encode(entry))
            earlier = entries if queue == first else found[queue]
            self._earlier[queue] = [each for each in earlier if entry.must_follow(_decode(each))]

    def wait(self) -> None:
        """Call it after the commit, before the jobs are stored."""
        deadline, delays = time.monotonic() + MAX_WAIT_S, RetryDelays(first_s=0.001, longest_s=0.01)
        with suppress(StoreError):  # the rows are committed, so the jobs must be stored in any case
            for queue, earlier in self._earlier.items():
                while earlier:
                    remaining = set(_update(queue, removed=earlier[:1] if time.monotonic() > deadline else ()))
                    if remaining.issuperset(earlier):
                        time.sleep(delays.next_s())
                    else:
                        earlier[:] = [entry for entry in earlier if entry in remaining]
                        deadline = max(deadline, time.monotonic() + _TURN_S)

    def release_if_stored(self) -> None:
        """Lets later transactions go on while the remaining hooks of this one run."""
        if not is_pending(self._last.handle):
            self.release()

    def release(self) -> None:
        """Removes the entries. A second call does nothing."""
        queues, self._earlier = self._earlier, {}
        with suppress(StoreError):  # the next transaction removes them
            for queue in queues:
                _update(queue, removed=[msgspec.json.encode(self._entries[queue])])


def _describe(job: NewJob) -> tuple[int, int]:
    key, request = (job.key, job.id.encode()) if job.ordered else (job.unique_key, job.payload)
    return crc32(str(key).encode()), crc32(request)


def _decode(entry: bytes) -> _Entry:
    return msgspec.json.decode(entry, type=_Entry)


def _update(queue: _Queue, *, added: bytes = b"", removed: Sequence[bytes] = ()) -> list[bytes]:
    store, name = queue
    return store.run(update_commits_call(name, added, removed, keep_ms=round(COMMIT_RETRY_S * 1000)))
