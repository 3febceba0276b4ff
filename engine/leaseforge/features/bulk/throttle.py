"""Limits the speed of bulk operations, and stops them if too many jobs fail again.

Times are in seconds of a monotonic clock.
"""

from collections import deque

from leaseforge.model.limits import NEARBY_S

MAX_CHUNK = 50
"""Jobs in one call. The call takes about 2 ms, in which Redis handles no other command."""
PAUSE_FACTOR = 2.0
"""Pause before the next call, as a multiple of the duration of the last one. Others get two thirds of Redis."""
MAX_PAUSE_S = 0.1
SLOW_CALL_S = 0.01
"""After a call that took longer, the next calls have fewer jobs."""
JITTER = 0.5
"""A round trip may vary by this share of the distance without any load on Redis."""
MAX_CATCH_UP_S = 0.1
"""Delay that the rate limiter makes up for by running faster."""
MIN_OUTCOMES = 20
"""Outcomes that are needed before an operation can be stopped."""
RECENT_OUTCOMES = 200
"""Number of outcomes after which older ones count half."""
_RECENT_ROUND_TRIPS = 1000
"""Enough to include an idle moment of Redis. Older ones expire, because a failover can change the distance."""


class Distance:
    """The shortest recent round trip to Redis. That part of a call's duration says nothing about the load of Redis."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._round_trips_s: deque[float] = deque(maxlen=_RECENT_ROUND_TRIPS)

    def record_call(self, seconds: float) -> None:
        """Records the duration of a cheap call."""
        self._round_trips_s.append(seconds)
        self.seconds = max(0.0, min(self._round_trips_s) - NEARBY_S)


class RateLimiter:
    """Limits an operation to `rate` jobs a second."""

    def __init__(self, rate: int, now: float, distance: Distance | None = None) -> None:
        self._rate = rate
        self._distance = distance or Distance()
        self._next = now

    @property
    def chunk(self) -> int:
        """Number of jobs for the next call: those of 50 ms, or of two round trips."""
        return max(1, min(MAX_CHUNK, max(self._rate // 20, int(2 * self._distance.seconds * self._rate))))

    def wait_s(self, now: float) -> float:
        """Returns the time until the next call is allowed."""
        return max(0.0, self._next - now)

    def record_jobs(self, jobs: int, now: float) -> None:
        """Records the number of jobs in a call."""
        self._next = max(self._next, now - MAX_CATCH_UP_S) + jobs / self._rate


class AdaptiveThrottle:
    """Throttles calls: longer pauses and fewer jobs while Redis is slow.

    The duration of a call includes the time that it waits for other commands, but not the distance.
    """

    def __init__(self, chunk: int = MAX_CHUNK, distance: Distance | None = None) -> None:
        self._distance = distance or Distance()
        self._max_chunk = chunk
        self._chunk = chunk
        self._next = 0.0

    @property
    def chunk(self) -> int:
        """Number of jobs for the next call."""
        return self._chunk

    def wait_s(self, now: float) -> float:
        """Returns the time until the next call is allowed."""
        return max(0.0, self._next - now)

    def record_call(self, seconds: float, now: float) -> None:
        """Records the duration of a call that ended now."""
        distance_s = self._distance.seconds
        in_redis_s = seconds - distance_s
        self._next = now + min(MAX_PAUSE_S, PAUSE_FACTOR * in_redis_s - distance_s)  # the round trip is a pause too
        if in_redis_s > SLOW_CALL_S + JITTER * distance_s:
            self._chunk = max(self._max_chunk // 10, self._chunk // 2)
        else:
            self._chunk = min(self._max_chunk, self._chunk + self._max_chunk // 10)


class FailureWatch:
    """Calculates the share of jobs that failed again, from the recent outcomes.

    `completed` and `failed_again` are the totals at the start of the run. They do not count.
    """

    def __init__(self, limit: float | None, *, completed: int = 0, failed_again: int = 0) -> None:
        self._limit = limit
        self._totals = (completed, failed_again)
        self._completed = 0.0
        self._failed_again = 0.0

    @property
    def is_on(self) -> bool:
        """True if the operation has a failure limit."""
        return self._limit is not None

    def update(self, completed: int, failed_again: int) -> float | None:
        """Updates the totals. Returns the share of jobs that failed again if it is over the limit, or None."""
        self._completed += completed - self._totals[0]
        self._failed_again += failed_again - self._totals[1]
        self._totals = (completed, failed_again)
        outcomes = self._completed + self._failed_again
        share = self._failed_again / outcomes if outcomes else 0.0
        if outcomes > RECENT_OUTCOMES:
            self._completed /= 2
            self._failed_again /= 2
        return share if self._limit is not None and outcomes >= MIN_OUTCOMES and share > self._limit else None
