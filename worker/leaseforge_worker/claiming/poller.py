"""Polls for the wake tokens of empty queues while the worker claims from another one."""

import asyncio
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.model.errors import StoreError
from leaseforge.store.async_store import Store
from leaseforge_worker.monitoring.clock import Clock
from leaseforge_worker.running.slots import Slots

FRESH_S = 0.005
"""A queue that was seen without work counts as empty for this long."""
FRESH_BEHIND_BATCHES_S = 0.02
"""The same while whole batches are claimed ahead. A new job waits for those, so more polls would gain little."""
FRESH_PER_RIVAL_S = 0.0001
"""A poll reads each queue, so with many queues it must be rarer."""
FRESH_PER_CLUSTER_RIVAL_S = 0.002
"""The same in a cluster, where a poll sends two commands for each queue."""
PATIENCE_S = 0.1
"""Claims wait this long for a poll. So a cluster node that hangs does not stop the queues of other nodes."""
RECENT_ROUND_TRIPS = 3
_YOUNG_WAIT_S = 0.02
_LONGEST_PAUSE_S = 2.0


class TokenPoller:
    """Takes the tokens of the queues that a claim would pass over.

    `wake` is called with each queue that had one, and with the number of its ready jobs.
    It takes them only while the worker has room, so a full worker keeps no token from an idle one.
    A queue was *seen* when Redis last answered a poll, a wait or a call for it.
    """

    def __init__(self, *, store: Store, slots: Slots, wake: Callable[[str, int], None], clock: Clock) -> None:
        self._store = store
        self._slots = slots
        self._wake = wake
        self._clock = clock
        self._seen_at: dict[str, float] = {}
        self._watched_since: dict[str, float] = {}
        self._asked: list[str] = []
        """The queues of the poll under way."""
        self._due = asyncio.Event()
        self._answered = asyncio.Event()
        self._asked_at = 0.0
        self._passed: set[str] = set()
        """The queues that have claimed during that poll."""

    def note_claim(self, queue: str) -> bool:
        """A claim from `queue` leaves now. Returns whether it needs a poll, and starts one."""
        if is_due := self._request_poll_if_due(queue) is not None:
            self._passed.add(queue)
        return is_due

    async def wait_for_poll(self, queue: str) -> None:
        """Waits for a poll before a claim from `queue`, unless one claim may leave during the poll.

        Short jobs would leave their slots idle too often. And if the last answer is recent, each poll could find
        another job of a trickle, so that the claim never leaves.
        """
        if (age_s := self._request_poll_if_due(queue)) is None:
            return
        is_recent = age_s < RECENT_ROUND_TRIPS * self._slots.round_trip_s
        if queue not in self._passed and (is_recent or self._slots.has_short_jobs(queue)):
            return
        if (left_s := self._asked_at + PATIENCE_S - self._clock()) > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(left_s):
                    await self._answered.wait()

    def note_seen(self, *queues: str, at: float) -> None:
        """Redis has answered for these queues. The request left at this time."""
        self._seen_at.update(dict.fromkeys(queues, at))

    @contextmanager
    def watching(self, queues: Sequence[str]) -> Iterator[None]:
        """The worker blocks on the tokens of these queues, so they need no poll."""
        self._watched_since.update(dict.fromkeys(queues, self._clock()))
        try:
            yield
            now = self._clock()
            self.note_seen(*(queue for queue in queues if self._is_watched(queue, now)), at=now)
        finally:
            for queue in queues:
                self._watched_since.pop(queue, None)

    async def run(self) -> None:
        """Sends one poll at a time, until cancelled."""
        delays = RetryDelays(first_s=0.05, longest_s=_LONGEST_PAUSE_S)
        while True:
            await self._due.wait()
            try:
                self._answer(await self._store.take_wake_tokens(self._asked))
                delays.reset()
            except StoreError:
                # Any of the tokens may have been taken. If Redis is away, the calls of these queues report that.
                self._answer(dict.fromkeys(self._asked, 1))
                await asyncio.sleep(delays.next_s())
            self._asked = []
            self._due.clear()

    def _request_poll_if_due(self, queue: str) -> float | None:
        """Starts a poll if a claim from `queue` needs one, and returns the age of the oldest answer. Otherwise None."""
        if not (rivals := self._slots.passed_over_by(queue)):
            return None
        now = self._clock()
        fresh_s = FRESH_BEHIND_BATCHES_S if self._slots.claims_batches_ahead(queue) else FRESH_S
        per_rival_s = FRESH_PER_CLUSTER_RIVAL_S if self._store.address.kind == "cluster" else FRESH_PER_RIVAL_S
        unwatched = [name for name in rivals if not self._is_watched(name, now)]
        age_s = now - min((self._seen_at.get(name, -math.inf) for name in unwatched), default=now)
        if age_s <= max(fresh_s, per_rival_s * len(rivals)):
            return None
        if not self._asked:
            self._asked, self._asked_at = unwatched, now
            self._answered.clear()
            self._due.set()
        return age_s

    def _is_watched(self, queue: str, now: float) -> bool:
        """A young wait proves nothing: its answer may be on the way, with the token of another queue."""
        return now - self._watched_since.get(queue, now) > _YOUNG_WAIT_S + self._slots.round_trip_s

    def _answer(self, found: Mapping[str, int]) -> None:
        self.note_seen(*self._asked, at=self._asked_at)
        self._passed.clear()
        for queue, jobs in found.items():
            self._wake(queue, jobs)
        self._answered.set()
