"""Trims queues outside the sweeps of their workers, and reports what they dropped for lack of memory."""

from contextlib import suppress
from itertools import compress
from typing import NamedTuple, TypeVar

import structlog

from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.model import limits
from leaseforge.model.errors import StoreDiskFailing, StoreError, StoreFull
from leaseforge.observability import log_events
from leaseforge.store.call import Call, Plan, Replicated, script_call

T = TypeVar("T")

_NO_LIMIT = 2**50
_QUEUES_AT_ONCE = 25
_MAX_ROUND_TRIPS = 100
"""Enough to reach each of `limits.MAX_QUEUES` queues."""

log = structlog.get_logger()


class Dropped(NamedTuple):
    """Counts of a queue's losses for lack of memory. `details` counts each time that a job lost some."""

    details: int = 0
    completed: int = 0


NOTHING_DROPPED = Dropped()


def trim_call(queue: str) -> Call[bool]:
    """Trims a limited number of jobs, and returns whether more may be left.

    It removes dead jobs only by the queue's own limits. Otherwise a server would delete those of retired queues, which
    releases before 1.3 keep.
    """
    args = (
        ("trim_limit", limits.SWEEP_TRIM),
        ("recent_ms", limits.KEEP_RECENT_MS),
        ("age_ms", limits.KEEP_ENDED_MS),
        ("keep", limits.KEEP_ENDED),
        ("dead_age_ms", _NO_LIMIT),
        ("dead_keep", _NO_LIMIT),
    )
    return script_call("trim", queue, args, lambda raw: bool(raw[1]))


def trim_all() -> Plan[bool]:
    """Trims all queues in turn, and logs what they have dropped. Returns whether more is left."""
    names = yield from list_queue_names()
    waiting = list(names)
    for _ in range(_MAX_ROUND_TRIPS):
        if not waiting:
            break
        chunk, waiting = waiting[:_QUEUES_AT_ONCE], waiting[_QUEUES_AT_ONCE:]
        has_more = yield from read_each(chunk, trim_call, lambda *_: False)
        waiting += compress(chunk, has_more)
    reports = yield from read_each(names, take_dropped_call, lambda *_: NOTHING_DROPPED)
    for name, dropped in zip(names, reports, strict=True):
        log_dropped(name, dropped)
    return bool(waiting)


def retry_if_full(queue: str, call: Call[T] | Replicated[T]) -> Plan[T]:
    """Runs a call that stores new data. If Redis is full, trims the queue and runs the call once more.

    A burst can fill Redis between two sweeps. The call is repeated also if this trim finds nothing, because another
    client may just have made room.
    """
    try:
        reply: T = yield call
    except StoreDiskFailing:
        raise
    except StoreFull:
        with suppress(StoreError):  # it must not hide that Redis is full
            yield trim_call(queue)
        reply = yield call
    return reply


def log_dropped(queue: str, dropped: Dropped) -> None:
    """Logs a report of take_dropped.lua, unless it is empty."""
    if any(dropped):
        log.warning(
            log_events.MEMORY_SHORT,
            queue=queue,
            details_dropped=dropped.details,
            completed_removed=dropped.completed,
            fix="raise maxmemory of Redis, or delete unneeded jobs",
        )


def take_dropped_call(queue: str) -> Call[Dropped]:
    """Takes the report of what a queue has dropped. It is empty for a minute after the last one."""
    return script_call("take_dropped", queue, (), lambda raw: Dropped(*raw))
