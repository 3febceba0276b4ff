"""Acts on a cancellation at once, instead of at the next renewal or sweep."""

import asyncio
import random
from collections.abc import Callable, Container, Mapping

from leaseforge.store.async_store import Store
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs

_CHANNEL, _OUTBOX = "workers", "outbox"
"""lib/notify.lua has the same words."""
_SPREAD_S = 0.01
"""The workers of a queue start to forward about this far apart, so that they do not all repeat the same work."""
_CLAIM_REPLY_S = 0.1
"""A message can overtake the reply that brings its job, so the worker looks again after this time."""


class CancelListener:
    """Reads the messages of lib/notify.lua. They are only hints: `renew` and `forward` ask Redis what to cancel.

    `queues` are those of this worker. `consumers` returns the number of workers of each.
    """

    def __init__(
        self,
        *,
        store: Store,
        claimed_jobs: ClaimedJobs,
        queues: Container[str],
        consumers: Callable[[], Mapping[str, int]],
        renew: Callable[[], None],
        forward: Callable[[str], None],
    ) -> None:
        self._store = store
        self._claimed_jobs = claimed_jobs
        self._queues = queues
        self._consumers = consumers
        self._renew = renew
        self._forward = forward
        self._to_forward: set[str] = set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        await self._store.listen(_CHANNEL, self.receive)

    def receive(self, message: str) -> None:
        """Handles one message."""
        queue, *words = message.split(" ")
        if queue not in self._queues:
            return
        loop = asyncio.get_running_loop()
        if _OUTBOX in words and queue not in self._to_forward:
            self._to_forward.add(queue)
            other_workers = self._consumers().get(queue, 1) - 1
            loop.call_later(random.random() * _SPREAD_S * other_workers, self._forward_now, queue)
        if unknown := self._renew_if_claimed(queue, set(words) - {_OUTBOX}):
            loop.call_later(_CLAIM_REPLY_S, self._renew_if_claimed, queue, unknown)

    def _renew_if_claimed(self, queue: str, ids: set[str]) -> set[str]:
        """Returns the ids that this worker has not claimed."""
        unknown = ids.difference(job.claim.id for job in self._claimed_jobs.of(queue))
        if unknown != ids:
            self._renew()
        return unknown

    def _forward_now(self, queue: str) -> None:
        self._to_forward.remove(queue)
        self._forward(queue)
