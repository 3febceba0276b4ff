"""Leaves jobs to other workers while this one cannot start them."""

import asyncio

from leaseforge.common.retry_delays import RetryDelays
from leaseforge_worker.running.slots import Slots

FIRST_S = 1.0
LONGEST_S = 5.0


class StartBackoff:
    """Delays the claims of a worker that failed to start a task. It fails at once, so it would take most jobs.

    The delay grows until a task starts. Event loop only.
    """

    def __init__(self, slots: Slots) -> None:
        self.has_failed = False
        """True if no task has started since the last failure."""
        self._slots = slots
        self._delays = RetryDelays(first_s=FIRST_S, longest_s=LONGEST_S)
        self._timer: asyncio.TimerHandle | None = None

    def delay_claims(self) -> None:
        """Starts the next delay, unless one is running. Gives back the jobs that were claimed ahead."""
        self.has_failed = True
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._delays.next_s(), self._end_delay)
            self._slots.set_delayed(True)
        self._slots.give_back_waiting()

    def reset(self) -> None:
        """Ends the backoff, because a task has started."""
        self.has_failed = False
        self._delays.reset()
        self._end_delay()

    def close(self) -> None:
        """Stops the timer."""
        if self._timer is not None:
            self._timer.cancel()

    def _end_delay(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._slots.set_delayed(False)
