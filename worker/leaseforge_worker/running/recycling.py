"""Decides when a worker process is replaced: after a number of jobs, or above a memory limit.

The old process finishes its running jobs beside its replacement, and the two share one set of slots.
"""

import time
from collections.abc import Callable

import msgspec
import structlog

from leaseforge.observability import log_events
from leaseforge_worker.isolation.child_limits import rss_bytes
from leaseforge_worker.running.slots import Slots

log = structlog.get_logger()

_MIB = 1024 * 1024
_MEASURE_EVERY_S = 0.01
"""Reading the memory use costs as much as a short job."""


class Predecessor(msgspec.Struct, frozen=True):
    """A recycled process that still runs. `oldest_job` has the log fields of its oldest running job, if any."""

    busy_slots: int
    oldest_job: dict[str, str]


class Recycler:
    """Calls `recycle` with the reason when the process has reached a limit and has no predecessor. 0 means no limit.

    A quiet worker is replaced only when it resumes, because its replacement would claim jobs.
    Memory is measured only after a job, so that a limit that is too low does not keep the process from working.
    All methods belong to the event loop.
    """

    def __init__(self, slots: Slots, *, max_jobs: int, max_memory_mb: int, recycle: Callable[[str], None]) -> None:
        self._slots = slots
        self._slot_count = slots.count
        self._recycle = recycle
        self._max_jobs = max_jobs
        self._max_memory_mb = max_memory_mb
        self._measure_at = 0.0
        self._predecessor: Predecessor | None = None
        self._reason = ""
        slots.starts_left = max_jobs or None

    def count_start(self) -> None:
        """Counts an attempt that starts."""
        if self._slots.starts_left:
            self._slots.starts_left -= 1
            if not self._slots.starts_left:
                self._reach_limit(f"it has reached its limit of {self._max_jobs:,} jobs")

    def check_memory(self) -> None:
        """Measures the resident memory. Call it after an attempt."""
        if self._max_memory_mb and not self._reason and (now := time.monotonic()) >= self._measure_at:
            self._measure_at = now + _MEASURE_EVERY_S
            if (used_mb := rss_bytes() / _MIB) > self._max_memory_mb:
                self._reach_limit(f"it uses {used_mb:,.0f} MiB, and its limit is {self._max_memory_mb:,} MiB")

    def set_predecessor(self, predecessor: Predecessor | None) -> None:
        """Uses the slots that the predecessor has freed. None: it has ended."""
        self._predecessor = predecessor
        self.update()

    def _reach_limit(self, reason: str) -> None:
        self._reason = reason
        if self._predecessor is not None and self._predecessor.busy_slots:
            log.warning(log_events.RECYCLING_DELAYED, reason=reason, **self._predecessor.oldest_job)
        self.update()

    def update(self) -> None:
        """Recycles the process if that is due and possible. Call it when a quiet worker resumes."""
        busy_slots = 0 if self._predecessor is None else self._predecessor.busy_slots
        if self._reason:
            # A job of the predecessor may run for hours, so this process works on. An idle one exits in a moment.
            self._slots.starts_left = None if busy_slots else 0
        if self._reason and self._predecessor is None and self._slots.is_accepting:
            self._slots.resize(0)  # a claim that is under way must not start jobs in the slots of the replacement
            self._recycle(self._reason)
        else:
            self._slots.resize(self._slot_count - busy_slots)
