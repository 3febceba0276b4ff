"""Retry options of a job, and the delay between its attempts."""

import math
import random
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import TypeVar

from leaseforge.model.jobs import Options
from leaseforge.model.limits import MAX_BACKOFF_MS

T = TypeVar("T")

_MAX_DOUBLINGS = 62
"""Bounds the shift below. Every cap is reached long before."""


class Retry(Exception):
    """Raise it in a task to run the job again `after` this many seconds. Without `after`, the usual delay applies.

    The attempt counts towards `max_attempts` unless `counts` is false. A negative delay means at once, and one of more
    than 30 days means 30 days, because the value often comes from another service.
    """

    after: float | None = None
    counts: bool = True

    def __init__(self, reason: str = "", *, after: float | timedelta | None = None, counts: bool = True) -> None:
        _check_reason(reason)
        super().__init__(reason or "the task asked for a retry")
        self.after = None if after is None else _bounded_seconds(after)
        self.counts = bool(counts)


def _check_reason(reason: object) -> None:
    if isinstance(reason, int | float | timedelta):
        raise TypeError(f"Retry: the first argument is the reason; for a delay, write Retry(after={reason!r})")


def _bounded_seconds(after: object) -> float:
    seconds = after.total_seconds() if isinstance(after, timedelta) else after
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or math.isnan(seconds):
        raise TypeError(f"Retry: after must be a number of seconds or a timedelta, not {after!r}")
    return min(max(seconds, 0), MAX_BACKOFF_MS / 1000)


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The options that apply to a job: its own, then its task's, then the worker's defaults."""

    max_attempts: int = 10
    timeout_ms: int | None = None
    backoff_base_ms: int = 5_000
    backoff_cap_ms: int = 600_000
    keep_result_ms: int = 0

    def with_options(self, options: Options) -> "RetryPolicy":
        """Returns a policy in which the options that are set replace the values of this one."""
        # An inherited cap must not shorten a delay that was chosen explicitly.
        cap_ms = max(self.backoff_cap_ms, options.backoff_base_ms or 0)
        return RetryPolicy(
            max_attempts=_value_or(options.max_attempts, self.max_attempts),
            timeout_ms=_value_or(options.timeout_ms, self.timeout_ms),
            backoff_base_ms=_value_or(options.backoff_base_ms, self.backoff_base_ms),
            backoff_cap_ms=_value_or(options.backoff_cap_ms, cap_ms),
            keep_result_ms=_value_or(options.keep_result_ms, self.keep_result_ms),
        )

    def retry_delay_ms(self, failures: int, *, draw: Callable[[], float] = random.random) -> int:
        """Returns the delay after failure number `failures` (from 1). `draw` returns a number in [0, 1).

        The delay doubles with each failure, up to the cap. Jitter shortens it by up to half, so that jobs that failed
        together are not retried together. If base and cap are equal, the delay is exactly that.
        """
        if self.backoff_base_ms == self.backoff_cap_ms:
            return self.backoff_base_ms
        longest_ms = min(self.backoff_base_ms << min(max(failures - 1, 0), _MAX_DOUBLINGS), self.backoff_cap_ms)
        return longest_ms - int(draw() * longest_ms / 2)


def _value_or(value: T | None, default: T) -> T:
    return default if value is None else value
