"""The store methods that the loops of a worker use. Each call raises StoreError if it fails."""

from collections.abc import Sequence
from typing import Protocol, TypeVar

from leaseforge.store.call import Call, Plan

T = TypeVar("T")


class LoopStore(Protocol):
    """The store of the event loop."""

    @property
    def concurrent_waits(self) -> int:
        """The number of `wait` calls that share the queues."""
        ...

    async def run(self, work: Call[T] | Plan[T], /) -> T:
        """Runs a call or a plan."""
        ...

    async def run_many(self, calls: Sequence[Call[T]], /) -> list[T]:
        """Runs several calls in one round trip."""
        ...

    async def wait(self, queues: Sequence[str], *, timeout_s: float) -> str | None:
        """Takes the first wake token of any of the queues. Returns the queue's name, or None after the timeout."""
        ...


class ThreadStore(Protocol):
    """The store of the threads that must work while a task blocks the event loop."""

    def run(self, call: Call[T], /) -> T:
        """Runs a call."""
        ...
