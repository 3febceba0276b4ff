"""Growing delays between attempts, for connections, loops and processes. `retry_policy` has those of jobs."""

import random
from collections.abc import Callable


class RetryDelays:
    """Delays in seconds that double from `first_s` up to `longest_s`.

    Each is reduced at random by up to half, so that many clients do not retry at the same moment.
    """

    def __init__(self, *, first_s: float, longest_s: float, draw: Callable[[], float] = random.random) -> None:
        self._first_s = min(first_s, longest_s)
        self._longest_s = longest_s
        self._draw = draw
        self._next_s = self._first_s

    def next_s(self) -> float:
        """Returns the delay before the next attempt."""
        delay_s = self._next_s * (0.5 + 0.5 * self._draw())
        self._next_s = min(self._next_s * 2, self._longest_s)
        return delay_s

    def reset(self) -> None:
        """Starts again with the first delay, after a success."""
        self._next_s = self._first_s
