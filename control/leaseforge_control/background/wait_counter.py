"""Counts the jobs that wait at a step. Large queues are counted in the background, and only while a page asks."""

import asyncio
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime

import structlog

from leaseforge.features.waits.queries import WaitGroup, count_waits
from leaseforge.model.errors import LeaseforgeError, WrongKeyType
from leaseforge.model.states import JobState
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_control.live.snapshot import Snapshot

MAX_AT_ONCE = 1000
"""Scheduled jobs that a page reads itself. Each queue counts as at least `_QUEUE_COST` jobs."""
_QUEUE_COST = 50
EVERY_S = 10.0
PAUSE_FACTOR = 20
"""A queue is counted again after at least this many times the time that the passes over all queues take."""
FIRST_PASS_S = 0.1
"""A page waits this long for the first pass over a queue."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class WaitCounts:
    """Groups of waits. `counted_at` is the start of the oldest pass. `uncounted` queues have had no pass yet."""

    groups: tuple[WaitGroup, ...]
    counted_at: datetime
    uncounted: tuple[str, ...] = ()
    held: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """The number of held jobs by queue and type."""


class WaitCounter:
    """Keeps the last count of each queue. The application's lifespan calls `run`."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._counts: dict[str, WaitCounts] = {}
        self._due_at: dict[str, float] = {}
        self._took_s: dict[str, float] = {}
        self._requested: dict[str, datetime] = {}
        self._has_requests = asyncio.Event()
        self._is_idle = asyncio.Event()

    async def read(self, snapshot: Snapshot, queue: str = "") -> WaitCounts:
        """Returns the counts of one queue or of all queues, and requests a pass for those that are outdated."""
        self._forget_deleted_queues(snapshot)
        sizes = {info.name: info.counts[JobState.SCHEDULED] for info in snapshot.queues if queue in ("", info.name)}
        parts, large, budget = [], [], MAX_AT_ONCE
        for name in sorted(filter(sizes.get, sizes), key=sizes.__getitem__):
            budget -= max(sizes[name], _QUEUE_COST)
            if budget >= 0:
                self._counts[name] = await self._count(name, snapshot.now)
                parts.append(self._counts[name])
            else:
                large.append(name)
        if any(name not in self._counts for name in self._request(large, snapshot.now)):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_idle.wait(), FIRST_PASS_S)
        parts += [self._counts[name] for name in large if name in self._counts]
        return WaitCounts(
            tuple(group for part in parts for group in part.groups),
            min((part.counted_at for part in parts if part.groups), default=snapshot.now),
            tuple(name for name in large if name not in self._counts),
            {key: count for part in parts for key, count in part.held.items()},
        )

    def last_total(self, snapshot: Snapshot) -> int:
        """Returns the number of all waits from the last counts, and requests a pass for those that are outdated."""
        self._forget_deleted_queues(snapshot)
        sizes = {
            info.name: size for info in snapshot.queues if (size := info.counts[JobState.SCHEDULED] - info.held) > 0
        }
        self._request(sizes, snapshot.now)
        counted = sizes.keys() & self._counts.keys()
        return sum(min(sum(group.count for group in self._counts[name].groups), sizes[name]) for name in counted)

    def expire(self) -> None:
        """Makes the next read request a pass, because a user has just answered waits."""
        self._due_at.clear()

    async def run(self) -> None:
        """Counts the requested queues, one at a time, until it is cancelled."""
        while True:
            while self._requested:
                name, now = next(iter(self._requested.items()))
                started_at = self._due_at[name] = time.monotonic()
                try:
                    self._counts[name] = await self._count(name, now)
                except LeaseforgeError as error:
                    log.warning(log_events.WAITS_LATE, queue=name, error=str(error))
                finally:
                    del self._requested[name]
                self._took_s[name] = time.monotonic() - started_at
                if name in self._due_at:  # otherwise it expired during the pass
                    self._due_at[name] = started_at + max(EVERY_S, PAUSE_FACTOR * sum(self._took_s.values()))
            self._has_requests.clear()
            self._is_idle.set()
            await self._has_requests.wait()

    def _forget_deleted_queues(self, snapshot: Snapshot) -> None:
        """Their passes would go on delaying the others, and a new queue of the same name would get their counts."""
        for name in {*self._took_s, *self._counts} - {info.name for info in (snapshot.whole or snapshot).queues}:
            for by_queue in (self._counts, self._due_at, self._took_s):
                by_queue.pop(name, None)

    def _request(self, queues: Iterable[str], now: datetime) -> list[str]:
        """Returns the queues for which it has requested a pass."""
        due = [name for name in queues if name not in self._requested and time.monotonic() >= self._due_at.get(name, 0)]
        if due:
            self._requested |= dict.fromkeys(due, now)
            self._is_idle.clear()
            self._has_requests.set()
        return due

    async def _count(self, queue: str, now: datetime) -> WaitCounts:
        try:
            groups, held = await self._store.run(count_waits(queue))
        except WrongKeyType:  # one damaged key must not break every page
            return WaitCounts((), now)
        return WaitCounts(tuple(groups), now, held={(queue, job_type): count for job_type, count in held.items()})
