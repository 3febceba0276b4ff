"""Tracks whether this worker reaches Redis, from the results of its calls."""

import threading
import time

import structlog

from leaseforge.observability import log_events
from leaseforge.observability.outage_throttle import OutageThrottle
from leaseforge_worker.monitoring.clock import Clock

log = structlog.get_logger()

RETRY_S = 10.0
"""A part that cannot reach Redis tries again within this time, as long as it has something to send."""


class RedisStatus:
    """Tracks whether the worker's loops reach Redis. Safe to use from any thread.

    The worker is degraded while one of its parts fails. This ends when Redis answers that part. A part may have nothing
    to send any more, so it also ends when Redis answers any other part and nothing has failed for `RETRY_S`. It
    logs when an outage begins, when its error changes, and when it ends.
    """

    def __init__(self, clock: Clock = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._failing: dict[str, float] = {}
        self._outage = OutageThrottle(clock)
        self._last_contact = self._last_claim = self._last_failure = clock()

    @property
    def degraded(self) -> bool:
        """True if some part of the worker cannot reach Redis now."""
        return bool(self._failing)

    @property
    def since_contact_s(self) -> float:
        """Seconds since Redis last answered anything."""
        return self._clock() - self._last_contact

    @property
    def since_claim_s(self) -> float:
        """Seconds since a claim or a wait for work was answered, or was not needed."""
        return self._clock() - self._last_claim

    def claim_answered(self) -> None:
        """A claim or a wait for work was answered, or the worker is full and needs none."""
        self._last_claim = self._clock()

    def worked(self, part: str) -> None:
        """Redis answered a part of the worker."""
        now = self._last_contact = self._clock()
        if not self._failing:  # the usual case needs no lock
            return
        with self._lock:
            began = min(self._failing.values(), default=None)
            self._failing.pop(part, None)
            if now - self._last_failure >= RETRY_S:
                self._failing.clear()
            healed = not self._failing
        if healed and began is not None:
            log.warning(log_events.REDIS_BACK, part=part, away_s=round(now - began, 3))

    def failed(self, part: str, error: Exception) -> None:
        """Redis did not answer a part of the worker. That part tries again."""
        with self._lock:
            should_log = self._outage.should_log(str(error), is_first=not self._failing)
            self._last_failure = self._clock()
            self._failing.setdefault(part, self._last_failure)
        if should_log:
            log.warning(log_events.REDIS_LOST, part=part, error=str(error))
