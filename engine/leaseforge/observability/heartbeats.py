"""Heartbeats of background loops."""

import time
from collections.abc import Callable

DOWN_AFTER_S = 60.0
"""A loop that keeps crashing for this long is down."""
RECOVERED_AFTER_S = 30.0
"""A loop that runs this long without a crash has recovered."""


class LoopHeartbeats:
    """Records the last heartbeat of each background loop, so that health checks notice a loop that hangs."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._beats: dict[str, float] = {}
        self._outages: dict[str, tuple[float, float]] = {}
        """Times of the first and the last crash of each loop's latest series of crashes."""
        self.crashes: dict[str, int] = {}

    def beat(self, loop: str) -> None:
        """Records a heartbeat."""
        self._beats[loop] = self._clock()

    def crashed(self, loop: str) -> None:
        """Counts a crash of a loop."""
        self.crashes[loop] = self.crashes.get(loop, 0) + 1

    def restarting(self, loop: str) -> None:
        """Counts a crash that ended a loop."""
        self.crashed(loop)
        now = self._clock()
        first, last = self._outages.get(loop, (now, now))
        self._outages[loop] = (first if now - last < RECOVERED_AFTER_S else now, now)

    def find_down(self) -> list[str]:
        """Returns the loops that keep crashing although they are restarted."""
        now = self._clock()
        return sorted(
            loop
            for loop, (first, last) in list(self._outages.items())
            if last - first >= DOWN_AFTER_S and now - last < RECOVERED_AFTER_S
        )

    def ages_s(self) -> dict[str, float]:
        """Returns the seconds since the last heartbeat of each loop."""
        now = self._clock()
        return {loop: now - at for loop, at in list(self._beats.items())}
