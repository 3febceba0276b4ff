"""Memory and CPU limits for one attempt in a child process."""

import math
import resource
import time
from pathlib import Path

from leaseforge.tasks.isolation import Isolation

_MIB = 1024 * 1024
_STATM = Path("/proc/self/statm")


class Limits:
    """Limits this process during one attempt. They are added to what the process uses already, because it is reused.

    Only soft limits are changed, because a process can raise them again.
    """

    def __init__(self, isolation: Isolation) -> None:
        self._isolation = isolation
        self._before: list[tuple[int, tuple[int, int]]] = []

    def set(self) -> None:
        """Sets the limits of the task."""
        memory_mb, cpu_s = self._isolation.memory_mb, self._isolation.cpu_s
        if cpu_s is not None:
            self._limit(resource.RLIMIT_CPU, math.ceil(time.process_time()) + cpu_s)
        if memory_mb is not None and (size := address_space()):
            self._limit(resource.RLIMIT_AS, size + memory_mb * _MIB)

    def restore(self) -> None:
        """Restores the limits that were in force before."""
        while self._before:
            kind, limits = self._before.pop()
            resource.setrlimit(kind, limits)

    def _limit(self, kind: int, maximum: int) -> None:
        soft, hard = before = resource.getrlimit(kind)
        self._before.append((kind, before))
        limits = [maximum, *(limit for limit in (soft, hard) if limit != resource.RLIM_INFINITY)]
        resource.setrlimit(kind, (min(limits), hard))


class MemoryGrowth:
    """Measures the memory that attempts have left behind in this process."""

    def __init__(self) -> None:
        self._size_at_start = address_space()

    def exceeds(self, isolation: Isolation) -> bool:
        """Returns whether the process has grown by more than the memory limit of one attempt."""
        return isolation.memory_mb is not None and address_space() - self._size_at_start > isolation.memory_mb * _MIB


def address_space() -> int:
    """The size of this process's address space in bytes, or 0 if the system does not report it."""
    try:
        return int(_STATM.read_text().split()[0]) * resource.getpagesize()
    except OSError:
        return 0
