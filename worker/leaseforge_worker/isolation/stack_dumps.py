"""Reads the stack of a child process that cannot answer a message, because its handler holds the GIL."""

import io
import os
import signal
import threading
import time
from collections.abc import Callable
from itertools import takewhile
from typing import Final

DUMP_SIGNAL: Final = signal.SIGWINCH
"""Makes a child process write its stacks without the GIL. The process has no terminal that would send it."""
_DUMP_S = 0.2
_MAX_DUMP_BYTES = 256 * 1024


class StackDumps:
    """One pipe for all child processes, because a worker may open only a limited number of files. Raises OSError."""

    def __init__(self) -> None:
        reader, writer = os.pipe()
        os.set_blocking(reader, False)
        os.set_blocking(writer, False)  # a full pipe must not stop a handler
        self._reader = io.FileIO(reader)
        self.writer: Final = io.FileIO(writer, "w")
        self._lock = threading.Lock()

    def read_stack(self, send_signal: Callable[[int], None]) -> str:
        """Returns the stack of the main thread of the process that gets the signal, or ''. Not for the event loop."""
        with self._lock:
            self._read()  # an earlier dump may have come late
            send_signal(DUMP_SIGNAL)
            time.sleep(_DUMP_S)
            dump = self._read()
        # The main thread comes last, with its innermost frame first.
        frames = [line for line in dump.rpartition("(most recent call first):")[2].splitlines() if line]
        own = list(takewhile(lambda line: "child_main.py" not in line, frames))
        return "\n".join(["Child process, holding the GIL (most recent call last):", *reversed(own), ""]) if own else ""

    def _read(self) -> str:
        return "" if self._reader.closed else (self._reader.read(_MAX_DUMP_BYTES) or b"").decode(errors="replace")

    def close(self) -> None:
        """Closes the pipe in the worker."""
        with self._lock:
            self._reader.close()
            self.writer.close()
