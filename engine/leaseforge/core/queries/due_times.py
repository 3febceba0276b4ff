"""Counts delayed jobs by the time at which they fall due."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.core.queries.queues import read_each
from leaseforge.store.call import Call, Plan, script_call


@dataclass(frozen=True, slots=True)
class DueCounts:
    """For each of some times, the number of jobs that are due before it."""

    scheduled: Sequence[int]
    retrying: Sequence[int]
    held: int = 0
    """The held jobs among `scheduled`, all within an hour. Only a queue with more than 1,000 of them adds any."""

    def total(self, index: int) -> int:
        """The number of delayed jobs that are due before a time at least an hour from now."""
        return max(self.scheduled[index] - self.held, 0) + self.retrying[index]


def count_due(queues: Sequence[str], times: Sequence[datetime]) -> Plan[DueCounts]:
    """Adds up the counts of these queues. `times` must rise."""
    none = DueCounts([0] * len(times), [0] * len(times))
    replies = [none, *(yield from read_each(queues, lambda queue: due_call(queue, times), lambda *_: none))]
    return DueCounts(
        [sum(column) for column in zip(*(reply.scheduled for reply in replies), strict=True)],
        [sum(column) for column in zip(*(reply.retrying for reply in replies), strict=True)],
        sum(reply.held for reply in replies),
    )


def due_call(queue: str, times: Sequence[datetime]) -> Call[DueCounts]:
    """Reads the counts of one queue."""
    before_ms = [round(time.timestamp() * 1000) for time in times]
    return script_call("count_due", queue, (), lambda raw: DueCounts(*raw), before_ms)
