"""Decides when a worker process is replaced: after a number of jobs, or above a memory limit."""

import os
import resource
import sys
import time
from collections.abc import Callable
from pathlib import Path

_MIB = 1024 * 1024
_MEASURE_EVERY_S = 0.01
"""Reading the memory use costs as much as a short job."""


class RecyclingLimits:
    """Counts the jobs of a process and measures its resident memory. 0 means no limit.

    Memory is measured only after a job, so that a limit that is too low does not keep the process from working.
    """

    def __init__(self, *, max_jobs: int, max_memory_mb: int, recycle: Callable[[str], None]) -> None:
        self._recycle = recycle
        self._max_jobs = max_jobs
        self._max_memory_mb = max_memory_mb
        self._jobs = 0
        self._measure_at = 0.0

    def count_job(self) -> None:
        """Counts an ended attempt. Calls `recycle` with the reason if the process must be replaced now."""
        self._jobs += 1
        if self._jobs == self._max_jobs:
            self._recycle(f"it has reached its limit of {self._max_jobs:,} jobs")
        elif self._max_memory_mb and (now := time.monotonic()) >= self._measure_at:
            self._measure_at = now + _MEASURE_EVERY_S
            if (used_mb := rss_bytes() / _MIB) > self._max_memory_mb:
                self._recycle(f"it uses {used_mb:,.0f} MiB, and its limit is {self._max_memory_mb:,} MiB")


def rss_bytes() -> int:
    """Resident memory of this process in bytes. On systems that report only the peak, the peak."""
    try:
        pages = int(Path("/proc/self/statm").read_text("ascii").split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE")
    except (OSError, ValueError, IndexError):
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024
