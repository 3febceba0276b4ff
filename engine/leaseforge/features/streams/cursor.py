"""Turns the stored entries of a stream into events, and finds what is missing between them."""

import re
from collections.abc import Iterator
from typing import Annotated, Any

import msgspec

from leaseforge.features.streams.calls import BEGINNING, Entry, Position, StreamPage, read_streams_call
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.states import ENDED
from leaseforge.model.streams import StreamEvent, name_part
from leaseforge.store.call import Plan

_EVENT_ID = re.compile(r"(\d{1,18})-(\d{1,18})(?:-\d{1,18})?", re.ASCII)
"""A position. The id of `end` also has the job's replays, because a job can end again without a new event."""
_decode_events = msgspec.json.Decoder(list[Annotated[list[Any], msgspec.Meta(min_length=1)]]).decode
_MAX_PAGES = 32
"""More than the largest stream has."""


class StreamCursor:
    """The place of one reader, which starts behind the event `after`. Raises BadInput, which names it `field`."""

    def __init__(self, after: str | None = None, field: str = "after") -> None:
        found = _EVENT_ID.fullmatch(after) if isinstance(after, str) else None
        if after is not None and found is None:
            raise BadInput([FieldProblem(field, "must be the id of an event of this stream")])
        self.position = Position(int(found[1]), int(found[2])) if found else BEGINNING
        self.has_ended = False

    def advance(self, page: StreamPage) -> list[StreamEvent]:
        """Returns the new events of a page that was read after `position`."""
        events = [event for entry in page.entries for event in self._read_entry(entry)]
        if page.has_more:
            return events
        is_discarded = page.last.fence < self.position.fence
        if is_discarded or page.last > self.position:
            events.append(self._skip_to(page.last))
        if page.state in ENDED:
            self.has_ended = True
            events.append(StreamEvent(f"{self.position}-{page.replays}", "end", value=page.state))
        return events

    def _read_entry(self, entry: Entry) -> Iterator[StreamEvent]:
        try:
            stored = _decode_events(entry.events)
        except msgspec.DecodeError, UnicodeDecodeError:
            stored = []  # they count as missing
        fence = entry.last.fence
        before = Position(fence, entry.last.number - len(stored))
        # The first event of an attempt follows the last one of an earlier attempt.
        if not self._has_reached(before) and not (before.number == 0 and self._has_reached(entry.previous)):
            yield self._skip_to(before)
        seen = self.position.number - before.number if self.position.fence == fence else 0
        for number, event in enumerate(stored[seen:], before.number + seen + 1):
            part = name_part(event[0], entry.continuations)
            if len(event) == 1:
                yield StreamEvent(f"{fence}-{number}", "start", part)
            else:
                yield StreamEvent(f"{fence}-{number}", "value", part, event[1])
        self.position = entry.last

    def _has_reached(self, position: Position) -> bool:
        """The reader can be further, if Redis has lost its last writes in a restart."""
        return self.position.fence == position.fence and self.position.number >= position.number

    def _skip_to(self, position: Position) -> StreamEvent:
        self.position = position
        return StreamEvent(str(position), "gap")


def read_events(queue: str, job_id: str) -> Plan[list[StreamEvent]]:
    """Returns the events that a job has so far, without waiting for more. An unknown job has none."""
    cursor, events = StreamCursor(), []
    for _ in range(_MAX_PAGES):
        [page] = yield from read_streams_call(queue, [(job_id, cursor.position)])
        if page is None:
            break
        events += cursor.advance(page)
        if not page.has_more:
            break
    return events
