"""Chooses the queue that claims next, by strict order or by weights."""

import random
from collections.abc import Mapping
from itertools import takewhile

from leaseforge_worker.queue_order import QueueSelection


class QueueChooser:
    """Tracks which queues may have work, and chooses among them.

    A queue may have work when it is new, when its wake token came, and while Redis answers that it has more.

    The end of a job can make another one claimable: it frees a limit or a key, or adds a job. So later queues leave its
    room to the call that settles it. They may use all other room, or one line of quick jobs would starve them.
    """

    def __init__(self, selection: QueueSelection) -> None:
        self._is_strict = selection.is_strict
        self._weights = selection.weights or {}
        self._ranks = {name: rank for rank, name in enumerate(selection.names)}
        self._with_work: set[str] = set()
        self._ended: dict[str, int] = {}
        """The jobs of each queue that have ended since its last call left."""
        self._unreachable: set[str] = set()
        """Queues whose last call failed. Their loops try again, and no other queue waits for them."""
        self._served: dict[str, float] = {}
        """The jobs claimed from each queue, divided by its weight."""
        self._position: Mapping[str, float] = self._ranks if self._is_strict else self._served
        """A queue with a lower value comes first."""
        self._level = 0.0
        """The highest `_served` at which a queue has claimed. A queue that was empty starts from here."""

    def add(self, queue: str) -> None:
        """Serves one more queue."""
        # A random start keeps the weights true for processes that run only a few jobs.
        self._served[queue] = self._level + random.expovariate(self._weights.get(queue, 1))

    def next_queue(self) -> str | None:
        """Returns the first queue in strict order that may have work, or the one furthest behind its share."""
        return min(self._with_work, key=self._position.__getitem__) if self._with_work else None

    def rivals_of(self, queue: str) -> list[str]:
        """Returns the reachable queues that count as empty, but could come before `queue`."""
        names = takewhile(queue.__ne__, self._ranks) if self._is_strict else self._served
        known = {queue, *self._with_work, *self._unreachable}
        return [name for name in names if name not in known]

    def can_claim_twice(self, queue: str) -> bool:
        """Returns whether the queue is next, and no other queue waits for its weighted share."""
        return self.next_queue() == queue and (self._is_strict or len(self._with_work) == 1)

    def share_of(self, queue: str, room: int) -> int:
        """Returns how many of `room` jobs the queue may claim now."""
        position, next_queue = self._position, self.next_queue()
        if self._ended:
            room = max(0, room - sum(jobs for name, jobs in self._ended.items() if position[name] < position[queue]))
        if next_queue is None or next_queue == queue:
            return room
        return min(room, self._ended.get(queue, 0)) if position[queue] < position[next_queue] else 0

    def note_work(self, queue: str) -> None:
        """The queue may have work."""
        if queue not in self._unreachable:
            self._with_work.add(queue)
            self._served[queue] = max(self._served[queue], self._level)

    def note_end(self, queue: str) -> None:
        """A job of the queue has ended, and a call will settle it."""
        if queue in self._ended:
            self._ended[queue] += 1
        elif len(self._served) > 1 and queue not in self._unreachable:
            self._ended[queue] = 1
            self._served[queue] = max(self._served[queue], self._level)

    def note_call(self, queue: str) -> None:
        """A call of the queue leaves now."""
        self._ended.pop(queue, None)

    def note_answer(self, queue: str, *, jobs: int, has_more: bool) -> None:
        """Redis has answered a call of the queue. `jobs` counts against its share."""
        self._unreachable.discard(queue)
        if jobs:
            self._level = max(self._level, self._served[queue])
            self._served[queue] += jobs / self._weights.get(queue, 1)
        if has_more:
            self.note_work(queue)
        else:
            self._with_work.discard(queue)

    def note_failure(self, queue: str) -> None:
        """Redis has not answered a call of the queue."""
        self._unreachable.add(queue)
        self._with_work.discard(queue)
        self._ended.pop(queue, None)
