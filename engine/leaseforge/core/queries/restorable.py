"""Finds out whether a bulk deletion or a purge can still be undone."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from leaseforge.core.queries.queues import read_each
from leaseforge.store.call import Arg, Call, Plan, script_call

_MARGIN = timedelta(seconds=5)
"""The times of a deletion may come from another clock than that of Redis."""


class DeletionPeriod(NamedTuple):
    """The id of an operation or a purge, and the time in which it deleted its jobs."""

    operation: str
    start: datetime
    end: datetime


def find_restorable(queues: Sequence[str], deletions: Sequence[DeletionPeriod]) -> Plan[set[str]]:
    """Returns the ids of the deletions that may have jobs to restore in these queues."""
    replies = yield from read_each(queues if deletions else (), lambda q: restorable_call(q, deletions), lambda *_: [])
    return {operation for reply in replies for operation in reply}


def restorable_call(queue: str, deletions: Sequence[DeletionPeriod]) -> Call[list[str]]:
    """Does the same for one queue."""
    rest: list[Arg] = []
    for operation, start, end in deletions:
        rest += (operation, round((start - _MARGIN).timestamp() * 1000), round((end + _MARGIN).timestamp() * 1000))
    return script_call("find_restorable", queue, (), lambda raw: [each.decode() for each in raw], rest)
