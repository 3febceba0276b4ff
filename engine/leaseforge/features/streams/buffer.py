"""Buffers the values that one attempt emits."""

import threading
from collections import deque

from leaseforge.features.streams.calls import Batch
from leaseforge.model.streams import MAX_STREAM_BYTES, encode_event

_BATCH_BYTES = 32 * 1024
"""Half of what a stream keeps while Redis is short of memory. A larger value is a batch by itself."""


class StreamBuffer:
    """The unsent events of an attempt, numbered from 1. Any thread writes, the event loop reads.

    Beyond `max_bytes` it drops the oldest events. Readers see that in the numbers.
    A batch stays the same until it is confirmed, so that sending it again has no effect.
    """

    def __init__(self, max_bytes: float = MAX_STREAM_BYTES) -> None:
        self.added = 0
        """The number of the newest event."""
        self.confirmed = 0
        """The number of the newest event that Redis has answered."""
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._events: deque[bytes] = deque()
        self._bytes = 0
        self._started: set[str] = set()
        self._under_way: deque[Batch] = deque()

    @property
    def has_unsent(self) -> bool:
        """True if there is an event that Redis has not answered."""
        return self.confirmed < self.added

    def add(self, step: str, value: bytes | None) -> None:
        """Adds a value to the part of a step, which starts with its first one. With None, the part starts again."""
        with self._lock:
            if value is None or step not in self._started:
                self._started.add(step)
                self._append(encode_event(step))
            if value is not None:
                self._append(encode_event(step, value))

    def next_batches(self) -> list[Batch]:
        """Returns the batches to send now, in their order."""
        with self._lock:
            if not self._under_way:
                while self._events:
                    self._under_way.append(self._take_batch())
            return list(self._under_way)

    def confirm(self, batch: Batch) -> None:
        """Notes that Redis has answered a batch. Several callers may have sent it."""
        if self._under_way and batch is self._under_way[0]:
            self.confirmed = self._under_way.popleft().last

    def clear(self) -> None:
        """Drops all unsent events."""
        with self._lock:
            self._events.clear()
            self._under_way.clear()
            self._bytes, self.confirmed = 0, self.added

    def _take_batch(self) -> Batch:
        events = [self._events.popleft()]
        size = len(events[0])
        while self._events and size + len(self._events[0]) <= _BATCH_BYTES:
            events.append(self._events.popleft())
            size += len(events[-1])
        self._bytes -= size
        return Batch(self.added - len(self._events), b"[%b]" % b",".join(events))

    def _append(self, event: bytes) -> None:
        self._events.append(event)
        self.added += 1
        self._bytes += len(event)
        while self._bytes > self._max_bytes:
            self._bytes -= len(self._events.popleft())
