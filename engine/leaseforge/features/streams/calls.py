"""The calls that write and read streams."""

import re
from collections.abc import Sequence
from itertools import chain
from typing import Any, NamedTuple

from leaseforge.model.records import int_or_zero
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call, read_result_code, script_call

_POSITION = re.compile(rb"(\d{1,18})-(\d{1,18})")


class Position(NamedTuple):
    """The place of an event: the fencing number of its attempt, and its number in that attempt, from 1."""

    fence: int = 0
    number: int = 0

    def __str__(self) -> str:
        return f"{self.fence}-{self.number}"


BEGINNING = Position()


class Batch(NamedTuple):
    """Events of one attempt as a JSON list, and the number of the last one."""

    last: int
    events: bytes


class Entry(NamedTuple):
    """A stored batch. `previous` is the last event that was written before it."""

    last: Position
    previous: Position
    continuations: int
    events: bytes


class StreamPage(NamedTuple):
    """The entries after a position, with the state of their job. `last` is its last event, stored or not."""

    state: str
    last: Position
    replays: int
    created_by: str
    has_more: bool
    entries: Sequence[Entry]


def stream_topic(job_id: str) -> str:
    """The topic of the notifications for a job's readers. lib/waiters.lua builds the same name."""
    return f"{job_id}:stream"


def write_stream_call(queue: str, batches: Sequence[tuple[str, str, Batch]]) -> Call[list[ResultCode]]:
    """Writes batches, each given after the id and the token of its job."""
    rest = [value for job_id, token, batch in batches for value in (job_id, token, batch.last, batch.events)]
    return script_call("write_stream", queue, (), lambda raw: list(map(read_result_code, raw)), rest)


def read_streams_call(
    queue: str, cursors: Sequence[tuple[str, Position]], subscriber: str = ""
) -> Call[list[StreamPage | None]]:
    """Reads a page for the first pair of job id and position, and for as many others as fit. None: no such job."""
    rest = list(chain.from_iterable((job_id, str(after)) for job_id, after in cursors))
    args = (("subscriber", subscriber),)
    return script_call("read_streams", queue, args, lambda raw: [_read_page(row) if row else None for row in raw], rest)


def _read_page(row: Sequence[Any]) -> StreamPage:
    state, last, replays, created_by, has_more, entries = row
    return StreamPage(
        state.decode(errors="replace"),
        _read_position(last),
        int_or_zero(replays),
        created_by.decode(errors="replace"),
        bool(has_more),
        [
            Entry(_read_position(entry_id), _read_position(previous), int_or_zero(parts), events)
            for entry_id, previous, parts, events in entries
        ],
    )


def _read_position(raw: bytes) -> Position:
    found = _POSITION.fullmatch(raw)
    return Position(int(found[1]), int(found[2])) if found else BEGINNING
