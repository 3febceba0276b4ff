"""Makes Linux kill the process group of a child process when the worker ends, also by `os._exit` or SIGKILL."""

import fcntl
import io
import os
import signal
import sys
from contextlib import suppress
from weakref import WeakSet

_guards: WeakSet["GroupGuard"] = WeakSet()


class GroupGuard:
    """A pipe that only the worker holds. Create it under `forks.spawn_lock`. Raises OSError.

    When one end of a pipe closes, Linux signals the owner of the other end (see O_ASYNC in fcntl(2)). Here the owner is
    the group, and the signal is SIGKILL. Linux remembers the group itself, so a reused process id gets no signal.
    """

    def __init__(self) -> None:
        self._ends: tuple[io.FileIO, ...] = ()
        if sys.platform == "linux":
            reader, writer = os.pipe()
            self._ends = (io.FileIO(reader), io.FileIO(writer, "w"))
            _guards.add(self)

    def arm(self, group: int) -> None:
        """Kills the group when the pipe closes. Other systems rely on the child's `exit_without_worker`."""
        if sys.platform == "linux":
            with suppress(AttributeError, OSError):  # a sandbox may lack these calls
                for end in self._ends:  # either can close first
                    fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
                    fcntl.fcntl(end, fcntl.F_SETOWN, -group)
                    fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)

    def close(self) -> None:
        """Closes the pipe in this process."""
        for end in self._ends:
            end.close()


def _close_in_fork() -> None:
    """A fork that outlives the worker would keep the pipes open. Closing its copies sends no signal."""
    for guard in _guards:
        with suppress(OSError):
            guard.close()


os.register_at_fork(after_in_child=_close_in_fork)
