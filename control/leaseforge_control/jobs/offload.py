"""Runs work on large payloads in a thread, so that it does not block the event loop."""

import asyncio
from collections.abc import Callable

from leaseforge.model.jobs import Job

_SMALL_BYTES = 16 * 1024
"""Masking takes up to 1.5 µs per byte, so 25 ms for this size."""


async def run_sized[**P, T](size: int, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Runs `work` directly if `size` is small, else in a thread."""
    if size <= _SMALL_BYTES:
        return work(*args, **kwargs)
    return await asyncio.to_thread(work, *args, **kwargs)


def content_size(job: Job) -> int:
    """Size of a job's payload and result in bytes."""
    return len(job.payload or b"") + len(job.result or b"") + len(job.task_state or b"")
