"""Memory and CPU limits for one attempt in a child process, and the limits at which that process is replaced."""

import math
import os
import resource
import sys
import time
from contextlib import suppress
from pathlib import Path

import structlog

from leaseforge.observability import log_events
from leaseforge.tasks.isolation import Isolation

log = structlog.get_logger()

_MIB = 1024 * 1024
_STATM = Path("/proc/self/statm")
_CPUCLOCK_PROF = -8
"""Linux's id of the clock that counts the user and system time of this process. Python has no name for it."""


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
            self._limit(resource.RLIMIT_CPU, math.ceil(_used_cpu_s()) + cpu_s)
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


class ProcessUsage:
    """Counts the attempts of this process, and measures the memory that they leave behind. 0 means no limit."""

    def __init__(self, max_attempts: int, max_rss_bytes: int) -> None:
        self._max_attempts = max_attempts
        self._max_rss_bytes = max_rss_bytes
        self._attempts = 0
        self._size_at_start = address_space()
        self._keeps_fork_server = _has_fork_server()
        self._environment = dict(os.environ)

    def count_attempt(self, isolation: Isolation) -> bool:
        """Returns whether the process must be replaced, as after a limit or more growth than one attempt may use."""
        self._attempts += 1
        if self._max_rss_bytes and (used := rss_bytes()) > self._max_rss_bytes:
            log.warning(log_events.CHILD_RECYCLED, used_kib=used // 1024, limit_kib=self._max_rss_bytes // 1024)
            return True
        if 0 < self._max_attempts <= self._attempts:
            return True
        if _has_fork_server() and not self._keeps_fork_server:
            # It gives the limits and the environment of this attempt to the pools of all later ones.
            self._keeps_fork_server = self._has_lasting_pool(isolation)
            if not self._keeps_fork_server:
                return True
        return isolation.memory_mb is not None and address_space() - self._size_at_start > isolation.memory_mb * _MIB

    def _has_lasting_pool(self, isolation: Isolation) -> bool:
        """Returns whether the attempt has left a pool for later jobs, with no limits or variables from this one."""
        is_plain = isolation.memory_mb is None and isolation.cpu_s is None and os.environ == self._environment
        return is_plain and bool(sys.modules["multiprocessing"].active_children())


def _has_fork_server() -> bool:
    """Returns whether `multiprocessing` has started a process in its default way on Linux."""
    return "multiprocessing.popen_forkserver" in sys.modules


def _used_cpu_s() -> float:
    """The processor time that the system compares with RLIMIT_CPU.

    Linux counts it in timer ticks. On a busy machine, that count drifts away from `time.process_time`.
    """
    if sys.platform == "linux":
        with suppress(OSError):  # a sandbox may lack the clock
            return time.clock_gettime(_CPUCLOCK_PROF)
    return time.process_time()


def address_space() -> int:
    """The size of this process's address space in bytes, or 0 if the system does not report it."""
    try:
        return int(_STATM.read_text().split()[0]) * resource.getpagesize()
    except OSError:
        return 0


def rss_bytes() -> int:
    """Resident memory of this process in bytes. On systems that report only the peak, the peak."""
    try:
        pages = int(_STATM.read_text("ascii").split()[1])
        return pages * resource.getpagesize()
    except OSError, ValueError, IndexError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024
