"""Three tasks that take turns. They are spread over the queues in `BENCH_QUEUES`."""

import os
from itertools import cycle

from leaseforge import task


def nothing() -> None:
    """Does nothing."""


_queues = cycle(os.environ["BENCH_QUEUES"].split(","))
first, second, third = (task(name=f"nothing_{number}", queue=next(_queues))(nothing) for number in range(3))
_tasks = cycle((first, second, third))


def enqueue() -> None:
    """Enqueues a job of the next task."""
    next(_tasks).enqueue()


def wait_for_result() -> None:
    """Enqueues a job of the next task, and waits until it has run."""
    next(_tasks).enqueue().result(timeout=30)
