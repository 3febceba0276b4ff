"""Lets a client repeat a call with many jobs that a full Redis has interrupted.

Redis recognizes a repeated job by its id. But a full Redis soon removes completed jobs, and would store them again.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple, Self

from msgspec import UnsetType

from leaseforge.core.transitions.enqueue.calls import MakeCall, enqueue_call, enqueue_checked_jobs
from leaseforge.model.errors import StoreFull
from leaseforge.model.job_request import AUTO_DURABILITY, Durability, Enqueued, NewJob
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Plan

REMEMBER_S = 600
MAX_JOBS = 1_000_000
"""Jobs that a client remembers. The oldest are forgotten first."""
MAX_STREAMED_JOBS = 100_000
"""A call that enqueues in parts notes no further parts after this many jobs, because its input may be endless."""


class _Key(NamedTuple):
    queue: str
    id: str
    durability: Durability | UnsetType
    """A repeat that asks for more durability must reach Redis."""


class _Entry(NamedTuple):
    stored_id: str
    expires_at: float


class AcknowledgedJobs:
    """The jobs that Redis acknowledged in calls that then raised StoreFull. Threads can share it."""

    def __init__(self) -> None:
        self._entries: OrderedDict[_Key, _Entry] = OrderedDict()
        self._queues: set[str] = set()
        self._lock = threading.Lock()

    def __reduce__(self) -> tuple[type[Self], tuple[()]]:
        """Programs copy and pickle unused clients, which a lock does not allow. A copy remembers nothing."""
        return type(self), ()

    @contextmanager
    def track_call(self) -> Iterator[TrackedCall]:
        """Remembers the jobs of a call if the block raises StoreFull, and forgets them if it succeeds.

        Any other error changes nothing. It may come from a failover, which can lose acknowledged jobs.
        """
        call = TrackedCall(self)
        try:
            yield call
        except StoreFull:
            self._remember(call.collect_stored_ids())
            raise
        if self._entries:
            self._forget(call.collect_stored_ids())

    def find(self, jobs: Sequence[NewJob]) -> dict[int, Enqueued]:
        """Returns a result for each remembered job, by its position."""
        if not self._entries:
            return {}
        with self._lock:
            self._drop_oldest()
            entries = [self._entries.get(_key(job)) for job in jobs]
        return {
            position: Enqueued(entry.stored_id, job.queue, ResultCode.DUPLICATE)
            for position, (job, entry) in enumerate(zip(jobs, entries, strict=True))
            if entry and job.idempotency_key is None
        }

    def forget_job(self, job_id: str) -> None:
        """The program deletes this job, so a repeat must store it again."""
        durabilities = (AUTO_DURABILITY, *Durability)
        self._forget(_Key(queue, job_id, durability) for queue in self._queues.copy() for durability in durabilities)

    def forget_queues(self, *queues: str) -> None:
        """The program deletes unknown waiting jobs of these queues, or of any if none is named."""
        with self._lock:
            keys = [key for key in self._entries if not queues or key.queue in queues]
        self._forget(keys)

    def _remember(self, stored_ids: dict[_Key, str]) -> None:
        with self._lock:
            expires_at = time.monotonic() + REMEMBER_S
            for key, stored_id in stored_ids.items():
                self._entries[key] = _Entry(stored_id, expires_at)
                self._entries.move_to_end(key)
                self._queues.add(key.queue)
            self._drop_oldest()

    def _forget(self, keys: Iterable[_Key]) -> None:
        with self._lock:
            for key in keys:
                self._entries.pop(key, None)

    def _drop_oldest(self) -> None:
        entries, now = self._entries, time.monotonic()
        while entries and (len(entries) > MAX_JOBS or next(iter(entries.values())).expires_at <= now):
            entries.popitem(last=False)


class TrackedCall:
    """One call of a client. It skips the remembered jobs, and notes those that Redis acknowledges.

    Jobs with an idempotency key are always sent. Redis recognizes them, or stores them again if it has lost them.
    """

    def __init__(self, acknowledged: AcknowledgedJobs) -> None:
        self._acknowledged = acknowledged
        self._stored_ids: dict[_Key, str] = {}
        self._jobs: Sequence[NewJob] = ()
        self._results: dict[int, Enqueued] = {}

    def enqueue_jobs(self, jobs: Sequence[NewJob], make_call: MakeCall = enqueue_call) -> Plan[list[Enqueued]]:
        """Stores jobs as `enqueue_checked_jobs` does. Remembered jobs are duplicates."""
        self.collect_stored_ids()
        self._jobs, self._results = jobs, self._acknowledged.find(jobs)
        return enqueue_checked_jobs(jobs, make_call, results=self._results)

    def collect_stored_ids(self) -> dict[_Key, str]:
        """Returns the ids of the acknowledged jobs. Most calls never need them."""
        if len(self._stored_ids) < MAX_STREAMED_JOBS:
            for position, result in self._results.items():
                if (job := self._jobs[position]).idempotency_key is None:
                    self._stored_ids[_key(job)] = result.id
        return self._stored_ids


def _key(job: NewJob) -> _Key:
    return _Key(job.queue, job.id, job.durability)
