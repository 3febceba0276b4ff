"""Runs work on large payloads in a thread, so that it does not block the event loop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial

from leaseforge.model.jobs import Job

_SMALL_BYTES = 16 * 1024
"""Masking takes up to 1.5 µs per byte, so 25 ms for this size."""
_LARGE_BYTES = 2 * 1024 * 1024
"""Decoded JSON can need 15 times its size. Four results of 8 MiB at once would exceed the shipped memory limit."""
_LARGE_WORK = ThreadPoolExecutor(max_workers=1, thread_name_prefix="leaseforge-large-values")


async def run_sized[**P, T](size: int, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Runs `work` directly if `size` is small, else in a thread. Large work runs one at a time."""
    if size <= _SMALL_BYTES:
        return work(*args, **kwargs)
    executor = _LARGE_WORK if size > _LARGE_BYTES else None
    call = partial(work, *args, **kwargs)
    return await asyncio.get_running_loop().run_in_executor(executor, copy_context().run, call)


def content_size(job: Job) -> int:
    """Size of a job's payload and result in bytes."""
    return len(job.payload or b"") + len(job.result or b"") + len(job.task_state or b"")
