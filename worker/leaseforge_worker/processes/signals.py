"""Receives stop signals, and sends signals to child processes."""

import asyncio
import contextlib
import os
import signal
import time

from leaseforge_worker.monitoring.clock import Clock

SIGNALS = (signal.SIGTERM, signal.SIGINT)
ECHO_S = 0.5
"""Programs such as make, uv or an init pass on a signal that the whole process group already got."""


class StopSignals:
    """Recognises a second stop signal. Safe in signal handlers, which may interrupt each other."""

    def __init__(self, clock: Clock = time.monotonic) -> None:
        self._clock = clock
        self._arrived: dict[str, tuple[int, float]] = {}

    def is_second(self, number: int) -> bool:
        """Returns whether to exit at once: for a second signal, but not for a copy of the first within 0.5 s."""
        arrival = (number, self._clock())
        first = self._arrived.setdefault("first", arrival)  # atomic
        if first is arrival:
            return False
        return number != first[0] or arrival[1] - first[1] > ECHO_S


def signal_child(process: asyncio.subprocess.Process, number: signal.Signals) -> None:
    """Sends a signal if the process still runs.

    Does not use `process.send_signal`: it may reap the child, and asyncio then reports exit status 255
    (python/cpython#87744).
    """
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)
