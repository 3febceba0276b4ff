"""Decides which errors of an outage are logged. The first error is often not the lasting cause."""

import time
from collections import deque
from collections.abc import Callable

BURST = 5
INTERVAL_S = 60.0
"""After the first error, an outage may log BURST changes at once, and then one in each interval."""
QUIET_S = 10.0
"""An error that has not occurred for this long is over."""
_MAX_REMEMBERED = 20


class OutageThrottle:
    """Lets the first error of an outage through, and each change of the error at a limited rate. Not thread-safe.

    Several loops can fail with different errors at once. So an error is logged a second time only if the last logged
    error is over. An error that the rate holds back is logged later, if it still occurs.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._logged: deque[str] = deque(maxlen=_MAX_REMEMBERED)
        self._last_logged_seen_at = 0.0
        self._next_line_at = 0.0

    def should_log(self, error: str, *, is_first: bool) -> bool:
        """Records an error, and returns whether to log it. `is_first` begins a new outage."""
        now = self._clock()
        if is_first:
            self._logged.clear()
            self._next_line_at = now - BURST * INTERVAL_S
        elif error == self._logged[-1]:
            self._last_logged_seen_at = now
            return False
        elif now < self._next_line_at or (error in self._logged and now - self._last_logged_seen_at < QUIET_S):
            return False
        self._logged.append(error)
        self._last_logged_seen_at = now
        self._next_line_at = max(self._next_line_at, now - BURST * INTERVAL_S) + INTERVAL_S
        return True
