"""Looks for the wake tokens of empty queues while the worker claims from another one."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from leaseforge.model.errors import StoreError
from leaseforge.model.retry_delays import RetryDelays
from leaseforge.store.async_store import Store
from leaseforge_worker.monitoring.clock import Clock
from leaseforge_worker.running.slots import Slots

FRESH_S = 0.005
"""A queue that was seen without work counts as empty for this long."""
FRESH_BEHIND_BATCHES_S = 0.02
"""The same while whole batches are claimed ahead. A new job waits for those, so more looks would gain little."""
FRESH_PER_RIVAL_S = 0.0001
"""A look reads each queue, so with many queues it must be rarer."""
FRESH_PER_CLUSTER_RIVAL_S = 0.002
"""The same in a cluster, where a look sends one command for each queue."""
PATIENCE_S = 0.1
"""Claims wait this long for a look. So a cluster node that hangs does not stop the queues of other nodes."""
_ROUND_TRIP_S = 0.02
"""A younger wait proves nothing: its answer may be on the way."""
_LONGEST_PAUSE_S = 2.0


class Lookout:
    """Takes the tokens of the queues that a claim would pass over. `wake` is called with each queue that had one.

    It takes them only while the worker has room, so a full worker keeps no token from an idle one.
    A queue was *seen* when Redis last answered a look, a wait or a call for it.
    """

    def __init__(self, *, store: Store, slots: Slots, wake: Callable[[str], None], clock: Clock) -> None:
        self._store = store
        self._slots = slots
        self._wake = wake
        self._clock = clock
        self._seen_at: dict[str, float] = {}
        self._watched_since: dict[str, float] = {}
        self._asked: list[str] = []
        """The queues of the look under way."""
        self._due = asyncio.Event()
        self._answered = asyncio.Event()
        self._patient_until = 0.0

    def start(self, queue: str) -> bool:
        """Returns whether a claim from `queue` would pass over a queue that was not seen lately, and starts a look."""
        if not (rivals := self._slots.passed_over_by(queue)):
            return False
        now = self._clock()
        fresh_s = FRESH_BEHIND_BATCHES_S if self._slots.claims_batches_ahead(queue) else FRESH_S
        per_rival_s = FRESH_PER_CLUSTER_RIVAL_S if self._store.address.kind == "cluster" else FRESH_PER_RIVAL_S
        fresh_s = max(fresh_s, per_rival_s * len(rivals))
        unwatched = [name for name in rivals if self._watched_since.get(name, now) > now - _ROUND_TRIP_S]
        if all(self._seen_at.get(name, 0.0) >= now - fresh_s for name in unwatched):
            return False
        if not self._asked:
            self._asked, self._patient_until = unwatched, now + PATIENCE_S
            self._answered.clear()
            self._due.set()
        return True

    async def look(self, queue: str) -> None:
        """Like `start`, and waits for the answer."""
        if self.start(queue) and (left_s := self._patient_until - self._clock()) > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(left_s):
                    await self._answered.wait()

    def note_seen(self, *queues: str) -> None:
        """Redis has just answered for these queues."""
        self._seen_at.update(dict.fromkeys(queues, self._clock()))

    @contextmanager
    def watching(self, queues: Sequence[str]) -> Iterator[None]:
        """The worker blocks on the tokens of these queues, so they need no look."""
        self._watched_since.update(dict.fromkeys(queues, self._clock()))
        try:
            yield
            self.note_seen(*queues)
        finally:
            for queue in queues:
                self._watched_since.pop(queue, None)

    async def run(self) -> None:
        """Sends one look at a time, until cancelled."""
        delays = RetryDelays(first_s=0.05, longest_s=_LONGEST_PAUSE_S)
        while True:
            await self._due.wait()
            try:
                self._answer(await self._store.take_wake_tokens(self._asked))
                delays.reset()
            except StoreError:
                # Any of the tokens may have been taken. If Redis is away, the calls of these queues report that.
                self._answer(self._asked)
                await asyncio.sleep(delays.next_s())
            self._asked = []
            self._due.clear()

    def _answer(self, found: Sequence[str]) -> None:
        self.note_seen(*self._asked)
        for queue in found:
            self._wake(queue)
        self._answered.set()
