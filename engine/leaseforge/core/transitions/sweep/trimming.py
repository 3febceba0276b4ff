"""Trims queues outside the sweeps of their workers, and reports what they dropped for lack of memory."""

from collections.abc import Sequence
from contextlib import suppress
from itertools import compress
from typing import NamedTuple

lazy import structlog

from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.model import limits
from leaseforge.model.errors import StoreDiskFailing, StoreError, StoreFull
from leaseforge.observability import log_events
from leaseforge.store.call import Call, GroupByServer, Plan, script_call

_QUEUES_AT_ONCE = 25
_MAX_ROUND_TRIPS = 100
"""Enough to reach each of `limits.MAX_QUEUES` queues."""
_LARGE_CALL_BYTES = 1024 * 1024
"""Sweeps keep a twentieth of `maxmemory` free, so smaller calls need no room from other queues."""
_ARGUMENT_BYTES = 48
_ALLOCATION_FACTOR = 1.25
"""Redis has a header for each argument of a call, and its allocator rounds sizes up."""


class Dropped(NamedTuple):
    """Counts of a queue's losses for lack of memory. `details` counts each time that a job lost some."""

    details: int = 0
    completed: int = 0


NOTHING_DROPPED = Dropped()


def trim_call(queue: str, refused_bytes: int = 0) -> Call[bool]:
    """Trims a limited number of jobs, also to make room for a refused call. Returns whether to call it again."""
    args = (
        ("trim_limit", limits.SWEEP_TRIM),
        ("recent_ms", limits.KEEP_RECENT_MS),
        ("age_ms", limits.KEEP_ENDED_MS),
        ("keep", limits.KEEP_ENDED),
        ("refused_bytes", refused_bytes),
    )
    return script_call("trim", queue, args, lambda raw: bool(raw[1]))


def trim_all() -> Plan[bool]:
    """Trims all queues in turn, and logs what they have dropped. Returns whether more is left."""
    names = yield from list_queue_names()
    has_more = yield from _trim_in_turn(names)
    reports = yield from read_each(names, take_dropped_call, lambda *_: NOTHING_DROPPED)
    for name, dropped in zip(names, reports, strict=True):
        log_dropped(name, dropped)
    return has_more


def _trim_in_turn(queues: Sequence[str], refused_bytes: int = 0) -> Plan[bool]:
    waiting = list(queues)
    for _ in range(_MAX_ROUND_TRIPS):
        if not waiting:
            break
        chunk, waiting = waiting[:_QUEUES_AT_ONCE], waiting[_QUEUES_AT_ONCE:]
        has_more = yield from read_each(chunk, lambda queue: trim_call(queue, refused_bytes), lambda *_: False)
        waiting += compress(chunk, has_more)
    return bool(waiting)


def retry_if_full[T](queue: str, call: Call[T]) -> Plan[T]:
    """Runs a call that stores new data. If Redis is full, makes room for the call and runs it once more.

    A burst can fill Redis between two sweeps. The call is repeated also if the trim finds nothing, because another
    client may just have made room.
    """
    try:
        reply: T = yield call
    except StoreDiskFailing:
        raise
    except StoreFull:
        with suppress(StoreError):  # it must not hide that Redis is full
            yield from _make_room(queue, call)
        reply = yield call
    return reply


def _make_room[T](queue: str, refused: Call[T]) -> Plan[None]:
    """Redis counts a call as used memory while it decides whether to refuse it."""
    sizes = (len(word) if isinstance(word, bytes | str) else 0 for word in refused.command())
    refused_bytes = int(sum(size + _ARGUMENT_BYTES for size in sizes) * _ALLOCATION_FACTOR)
    yield from _trim_in_turn([queue], refused_bytes)
    if refused_bytes > _LARGE_CALL_BYTES:
        groups = yield from GroupByServer((yield from list_queue_names()))
        others = [name for group in groups if queue in group for name in group if name != queue]
        yield from _trim_in_turn(others, refused_bytes)


def log_dropped(queue: str, dropped: Dropped) -> None:
    """Logs a report of take_dropped.lua, unless it is empty."""
    if any(dropped):
        structlog.get_logger().warning(
            log_events.MEMORY_SHORT,
            queue=queue,
            details_dropped=dropped.details,
            completed_removed=dropped.completed,
            fix="raise maxmemory of Redis, delete unneeded jobs, or lower keep_result",
        )


def take_dropped_call(queue: str) -> Call[Dropped]:
    """Takes the report of what a queue has dropped. It is empty for a minute after the last one."""
    return script_call("take_dropped", queue, (), lambda raw: Dropped(*raw))
