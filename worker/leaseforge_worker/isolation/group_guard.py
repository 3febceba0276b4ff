"""Makes Linux kill the process group of a child process when that process ends, also by SIGKILL."""

import fcntl
import os
import signal
import sys
from contextlib import suppress

_ends: list[int] = []
"""Plain descriptors, because Python would close file objects before its exit is complete."""


def guard_group() -> None:
    """Opens a pipe that only this process holds. Other systems rely on `exit_without_worker`.

    When one end of a pipe closes, Linux signals the owner of the other end (see O_ASYNC in fcntl(2)). Here the owner is
    the group that this process leads, and the signal is SIGKILL.
    """
    if sys.platform == "linux":
        os.register_at_fork(after_in_child=_close_in_fork)
        with suppress(AttributeError, OSError):  # a sandbox may lack these calls
            _ends.extend(os.pipe())
            for end in _ends:  # either can close first
                fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
                fcntl.fcntl(end, fcntl.F_SETOWN, -os.getpid())
                fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)


def _close_in_fork() -> None:
    """A fork would keep the pipe open. Closing its copies sends no signal."""
    while _ends:
        with suppress(OSError):
            os.close(_ends.pop())
