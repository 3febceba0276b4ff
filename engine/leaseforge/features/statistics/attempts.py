"""Counts the attempts of job types in the last five minutes."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from leaseforge.features.statistics.history import BucketSize
from leaseforge.model.limits import FAILURE_WINDOW_S
from leaseforge.model.records import int_or_zero
from leaseforge.store.call import Call, script_call

_STEP_S = int(BucketSize.TEN_SECONDS)
_BUCKETS = FAILURE_WINDOW_S // _STEP_S
_WINDOW = (("step", _STEP_S), ("buckets", _BUCKETS), ("ago_s", 0))
_FIELDS = ("errored", "completed", "failed", "waited", "dead")


@dataclass(frozen=True, slots=True)
class Attempts:
    """The recent attempts of one job type. `trend` has the errors of every 10 seconds, oldest first.

    Errors are the failures that had an exception or a timeout. `total` also counts polls, snoozes and waits at steps.
    A bucket without `errored` adds none. `dead` counts the jobs that died. `completions` is like `trend`.
    """

    trend: tuple[int, ...] = ()
    completed: int = 0
    total: int = 0
    dead: int = 0
    first_error_at: datetime | None = None
    completions: tuple[int, ...] = ()

    @property
    def errors(self) -> int:
        """The number of attempts that ended with an error."""
        return sum(self.trend)


def attempts_call(queue: str, job_types: Sequence[str]) -> Call[list[Attempts]]:
    """Reads the attempts of up to 100 types of a queue, in the given order."""

    def read(raw: Sequence[Any]) -> list[Attempts]:
        start_s = (raw[0] // 1000 // _STEP_S - _BUCKETS + 1) * _STEP_S
        found = []
        for first in range(0, len(fields), len(_FIELDS)):
            errors, completed, failed, waited, dead = (
                tuple(int_or_zero(row[column]) if row else 0 for row in raw[1])
                for column in range(first, first + len(_FIELDS))
            )
            times = (datetime.fromtimestamp(start_s + _STEP_S * index, UTC) for index, n in enumerate(errors) if n)
            total = sum(completed + failed + waited)
            found.append(Attempts(errors, sum(completed), total, sum(dead), next(times, None), completed))
        return found

    fields = [f"{field}:{job_type}" for job_type in job_types for field in _FIELDS]
    return script_call("read_statistics", queue, _WINDOW, read, fields)


def error_share_call(queue: str) -> Call[float | None]:
    """Reads `errors / total` of all types of a queue together. None without attempts."""
    ends = ("completed", "failed", "snoozed", "suspended", "continued")
    fields = (*ends, "polled")

    def read(raw: Sequence[Any]) -> float | None:
        sums = {field: sum(int_or_zero(row[column]) for row in raw[1] if row) for column, field in enumerate(fields)}
        total = sum(sums[end] for end in ends)
        return (sums["failed"] - sums["polled"]) / total if total else None

    return script_call("read_statistics", queue, _WINDOW, read, fields)
