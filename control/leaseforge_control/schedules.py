"""Reads schedules and their next runs."""

from datetime import datetime
from itertools import islice

from leaseforge.common.times import from_unix_ms
from leaseforge.features.schedules.firing import run_times
from leaseforge.features.schedules.model import ScheduleInfo

NEXT_RUNS = 5


def next_runs(info: ScheduleInfo) -> list[datetime]:
    """Starts at the stored due time, so that pauses and skipped runs show."""
    if info.next_run_at is None:
        return []
    later = run_times(info, round(max(info.next_run_at, info.as_of).timestamp() * 1000))
    return [info.next_run_at, *map(from_unix_ms, islice(later, NEXT_RUNS - 1))]
