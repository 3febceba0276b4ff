"""Minimal tasks for the benchmarks."""

import time

from leaseforge import Context, task


@task
async def nothing(_ctx: Context, payload: dict[str, int]) -> None:
    """Does nothing."""


@task(max_attempts=3, retry_delay=0.001, max_retry_delay=0.001)
async def fails(_ctx: Context, payload: dict[str, int]) -> None:
    """Always fails."""
    raise ValueError("as it should")


@task
async def timed(_ctx: Context, payload: dict[str, int]) -> int:
    """Returns the time since the job was enqueued, in ns. Works only on the same machine."""
    return time.monotonic_ns() - payload["sent_ns"]
