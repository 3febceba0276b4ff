"""Counts the attempts of a worker by queue and job type, for its reports and for Prometheus."""

from collections import deque
from collections.abc import Collection
from dataclasses import dataclass

from leaseforge.features.workers.model import RecentAttempts, TypeAttempts
from leaseforge.model.limits import FAILURE_WINDOW_S
from leaseforge.observability.metrics import MAX_SERIES, OTHER

MAX_REPORTED_TYPES = 50
SAMPLE_EVERY_S = 10
OUTCOMES = ("completed", "error", "other")

_Totals = dict[tuple[str, str], tuple[int, int]]


@dataclass(slots=True)
class Counts:
    """Attempts since the start. `other` are those that neither completed nor raised an error, such as snoozes."""

    completed: int = 0
    error: int = 0
    other: int = 0
    completed_before_error: int = 0

    def add_error(self) -> None:
        """Counts an attempt that raised an error or timed out."""
        self.error += 1
        self.completed_before_error = self.completed


class AttemptCounter:
    """The event loop counts, and any thread may read. Types that are not in `known` count as `other`."""

    def __init__(self, known: Collection[str]) -> None:
        self._known = known
        self._counts: dict[tuple[str, str], Counts] = {}
        self._samples: deque[tuple[float, _Totals]] = deque()

    def of(self, queue: str, job_type: str) -> Counts:
        """Returns the counts to add an attempt to."""
        counts = self._counts.get((queue, job_type))
        if counts is None:
            counts = self._counts.setdefault((queue, job_type if job_type in self._known else OTHER), Counts())
        return counts

    def recent(self, now: float) -> RecentAttempts:
        """Returns the attempts of the last five minutes. Call it regularly, from one thread: it takes the samples."""
        counts = self._counts.copy()
        totals = {key: (each.completed, each.error) for key, each in counts.items()}
        if not self._samples or now - self._samples[-1][0] >= SAMPLE_EVERY_S:
            self._samples.append((now, totals if self._samples else {}))
        while len(self._samples) > 1 and now - self._samples[1][0] >= FAILURE_WINDOW_S:
            self._samples.popleft()
        types = []
        for key, (completed, errors) in totals.items():
            completed_before, errors_before = self._samples[0][1].get(key, (0, 0))
            if (completed, errors) != (completed_before, errors_before):
                streak = max(completed - counts[key].completed_before_error, 0)
                types.append(TypeAttempts(*key, completed - completed_before, errors - errors_before, streak))
        types.sort(key=lambda each: (-each.failed, -each.completed))
        completed, failed = sum(each.completed for each in types), sum(each.failed for each in types)
        return RecentAttempts(completed, failed, tuple(types[:MAX_REPORTED_TYPES]))

    def by_outcome(self) -> dict[tuple[str, str], int]:
        """Returns the totals by type and outcome, for up to 100 types and `other`.

        Types without attempts have zeros, because Prometheus sees no increase in the first value of a series.
        """
        names = {*sorted(self._known)[:MAX_SERIES], OTHER}
        totals = {(name, outcome): 0 for name in sorted(names) for outcome in OUTCOMES}
        for (_, job_type), counts in self._counts.copy().items():
            for outcome in OUTCOMES:
                totals[job_type if job_type in names else OTHER, outcome] += getattr(counts, outcome)
        return totals
