"""Reads error groups."""

from collections.abc import Sequence
from datetime import timedelta
from functools import lru_cache
from typing import Any

from leaseforge.common.times import Seconds
from leaseforge.core.queries.jobs import Page, check_page
from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.model import limits
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.names import check_queue_name
from leaseforge.model.records import datetime_or_epoch
from leaseforge.store.call import Call, Pipeline, Plan, script_call

_HOURS = 48
_HOUR_MS = 3_600_000
_NEW_FOR_MS = 7 * 24 * _HOUR_MS


def check_group(group: object) -> None:
    """Raises BadInput if `group` cannot be the key of a group."""
    is_text = isinstance(group, str) and 0 < len(group.encode("utf-8", "replace")) <= limits.MAX_GROUP_BYTES
    if not is_text:
        raise BadInput([FieldProblem("group", f"must be text of 1 to {limits.MAX_GROUP_BYTES} bytes")])


def list_error_groups(
    queue: str | None = None, *, seen_within: Seconds = 0, offset: int = 0, limit: int = limits.MAX_PAGE
) -> Plan[Page[ErrorGroup]]:
    """One page of the groups of one queue or of all queues, those with most dead jobs first.

    Groups without dead jobs are listed only if their error occurred within `seen_within`.
    """
    check_page(offset, limit)
    seconds = seen_within.total_seconds() if isinstance(seen_within, timedelta) else seen_within
    if not 0 <= seconds <= limits.MAX_SEEN_WITHIN_S:
        raise BadInput([FieldProblem("seen_within", f"must be from 0 to {limits.MAX_SEEN_WITHIN_S} seconds")])
    return (yield from read_largest_groups(queue, seconds=seconds, offset=offset, limit=limit))


def read_largest_groups(
    queue: str | None, *, seconds: float = 0, offset: int = 0, limit: int
) -> Plan[Page[ErrorGroup]]:
    """Reads groups as `list_error_groups` does, without its limit on the page size."""
    if queue is not None:
        names = [check_queue_name(queue)]
        sizes = [(yield from _group_sizes_call(queue, seconds))]
    else:
        names = yield from list_queue_names()
        sizes = yield from read_each(names, lambda name: _group_sizes_call(name, seconds), lambda *_: [])
    order = sorted((-size, name, key) for name, part in zip(names, sizes, strict=True) for key, size in part)
    keys_by_queue: dict[str, list[str]] = {}
    for _, name, key in order[offset : offset + limit]:
        keys_by_queue.setdefault(name, []).append(key)
    groups = yield from Pipeline([error_groups_call(name, keys) for name, keys in keys_by_queue.items()])
    items = sorted(
        (group for part in groups for group in part), key=lambda group: (-group.size, group.queue, group.key)
    )
    return Page(tuple(items), len(order), offset, limit)


def get_error_group(queue: str, key: str) -> Plan[ErrorGroup | None]:
    """One group of a queue, or None if it does not exist."""
    check_group(key)
    groups = yield from error_groups_call(check_queue_name(queue), [key])
    return groups[0] if groups else None


def _group_sizes_call(queue: str, seen_within: float) -> Call[list[tuple[str, int]]]:
    return script_call(
        "read_error_group_sizes",
        queue,
        (("seen_within_ms", round(seen_within * 1000)),),
        lambda raw: [(key.decode("utf-8", "surrogateescape"), size) for key, size in raw],
    )


def error_groups_call(queue: str, keys: Sequence[str]) -> Call[list[ErrorGroup]]:
    """Reads several groups of a queue. Unknown keys are left out."""
    return script_call(
        "read_error_groups",
        queue,
        (),
        lambda raw: [_read_group(queue, row, now_ms=raw[0]) for row in raw[1]],
        [key.encode("utf-8", "surrogateescape") for key in keys],
    )


@lru_cache(maxsize=1)
def _hour_fields(hour: int) -> list[str]:
    return [f"hour:{hour - ago}" for ago in reversed(range(_HOURS))]


def _read_group(queue: str, row: Sequence[Any], *, now_ms: int) -> ErrorGroup:
    key, size, last_ms, flat = row
    texts = [part.decode("utf-8", "replace") for part in flat]
    fields = dict(zip(texts[::2], texts[1::2], strict=True))

    def number(name: str) -> int:
        text = fields.get(name, "")
        return int(text) if text.isdecimal() else 0

    first_ms, hour = number("first") or last_ms, now_ms // _HOUR_MS
    return ErrorGroup(
        queue=queue,
        key=key.decode("utf-8", "replace"),
        type=fields.get("type", ""),
        kind=fields.get("kind", ""),
        message=fields.get("message", ""),
        size=size,
        first_at=datetime_or_epoch(first_ms),
        last_at=datetime_or_epoch(last_ms),
        frame=fields.get("frame", ""),
        total=number("total"),
        hourly=tuple([number(name) if name in fields else 0 for name in _hour_fields(hour)]),
        releases=tuple(fields.get("releases", "").split()),
        is_new=not number("known") and now_ms - first_ms < _NEW_FOR_MS,
        is_known=bool(number("known")),
        is_polling=bool(number("polling")),
    )
