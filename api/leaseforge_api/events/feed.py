"""Finds changes for the event streams, once for all streams of a process.

The poller of live updates reads the data. Each read that finds a change has a number. A stream remembers only the last
number it sent, so a slow client skips intermediate states and does not hold back others.
"""

import secrets
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

import msgspec

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.bulk.actions import list_operations
from leaseforge.model.limits import MAX_PAGE
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_api.events.schemas import (
    EventTopic,
    GoneEvent,
    SyncedEvent,
    job_event,
    operation_event,
    queue_event,
    worker_event,
)
from leaseforge_api.field_types import instant
from leaseforge_api.incidents.schemas import incident_response
from leaseforge_auth.access.queues import Queues, covers
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.reads.limited_store import touched_queues

MAX_KEPT = 1_000
"""Events that happen once (`job`, `gone`) and are kept for streams that reconnect."""
MAX_JOBS = 20
"""Dead jobs of one queue sent per read. The counts of the queue include all of them."""
MAX_QUEUES = 50
"""Queues checked for dead jobs per read."""

_NAMES = {
    EventTopic.QUEUES: "queue",
    EventTopic.JOBS: "job",
    EventTopic.WORKERS: "worker",
    EventTopic.OPERATIONS: "operation",
    EventTopic.INCIDENTS: "incident",
}


@dataclass(frozen=True, slots=True)
class _Event:
    """One event, the number of the read that found it, and the queues that a stream needs to get it."""

    number: int
    topic: EventTopic
    text: bytes
    queues: tuple[str, ...]


class _Item(NamedTuple):
    """The data of an event, with the queues that it is about."""

    data: Any
    queues: tuple[str, ...] = ()


class EventFeed:
    """The latest state of each queue, worker, operation and incident. `topic` is what the poller reads."""

    def __init__(self) -> None:
        self._run = secrets.token_hex(6)
        self._number = 0
        self._forgotten = 0
        self._latest: dict[tuple[EventTopic, str], _Event] = {}
        self._once: deque[_Event] = deque()
        self._deaths: dict[str, tuple[int, int]] = {}
        self._at = datetime.now(UTC)
        self.topic = Topic(self._read, loop="events")

    @property
    def number(self) -> int:
        """Number of the last read that found a change."""
        return self._number

    def number_of(self, last_event_id: str | None) -> int:
        """The read after which a reconnecting stream continues. 0 if it has to start from the beginning."""
        run, _, number = (last_event_id or "").partition("-")
        known = int(number) if run == self._run and number.isascii() and number.isdigit() and len(number) < 16 else 0
        return known if self._forgotten <= known <= self._number else 0

    def events_since(self, number: int, topics: Sequence[EventTopic], queues: Queues) -> Iterator[bytes]:
        """The events of these topics and queues found after read `number`, then a `synced` event.

        With `number` 0, all current states.
        """
        for event in (*(self._once if number else ()), *self._latest.values()):
            if event.number > number and event.topic in topics and all(covers(queues, name) for name in event.queues):
                yield event.text
        mark = f"id: {self._run}-{self._number}\n".encode()
        yield mark + event_text("synced", SyncedEvent(instant(self._at)))

    def is_behind(self, number: int) -> bool:
        """True if events after read `number` have already been dropped."""
        return number < self._forgotten

    async def _read(self, store: Store, snapshot: Snapshot, /, *_: Any) -> int:
        operations = await store.run(list_operations(limit=MAX_PAGE))
        died = await self._died(store, snapshot.queues)
        found = {(EventTopic.QUEUES, info.name): _Item(queue_event(info), (info.name,)) for info in snapshot.queues}
        found |= {(EventTopic.WORKERS, info.id): _Item(worker_event(info)) for info in snapshot.workers}
        for one in operations.items:
            found[EventTopic.OPERATIONS, one.id] = _Item(operation_event(one), touched_queues(one.order))
        for key, record in snapshot.incident_records.items():
            queue = record.incident.queue
            found[EventTopic.INCIDENTS, key] = _Item(incident_response(record), (queue,) if queue else ())
        self._note(found, died, snapshot.now)
        return self._number

    async def _died(self, store: Store, queues: Sequence[QueueInfo]) -> list[Any]:
        """The jobs that died since the last read. For a new queue, only remembers its count."""
        before, self._deaths = self._deaths, {one.name: (one.totals.get("dead", 0), one.as_of_ms) for one in queues}
        more = [
            (one.name, one.totals.get("dead", 0) - before[one.name][0], before[one.name][1])
            for one in queues
            if one.name in before and one.totals.get("dead", 0) > before[one.name][0]
        ]
        events = []
        for name, count, since_ms in more[:MAX_QUEUES]:
            page = await store.run(list_jobs(name, JobState.DEAD, limit=min(count, MAX_JOBS)))
            since = datetime.fromtimestamp(since_ms / 1000, UTC)
            events += [job_event(job) for job in reversed(page.items) if job.finished_at and job.finished_at >= since]
        return events

    def _note(self, found: dict[tuple[EventTopic, str], _Item], died: Sequence[Any], at: datetime) -> None:
        number = self._number + 1
        once = [_Event(number, EventTopic.JOBS, event_text("job", one), (one.queue,)) for one in died]
        for topic, key in [place for place in self._latest if place not in found]:
            queues = self._latest.pop((topic, key)).queues
            once.append(_Event(number, topic, event_text("gone", GoneEvent(_NAMES[topic], key)), queues))
        changed = False
        for place, one in found.items():
            text = event_text(_NAMES[place[0]], one.data)
            known = self._latest.get(place)
            if known is None or known.text != text:
                self._latest[place] = _Event(number, place[0], text, one.queues)
                changed = True
        if not (changed or once) and self._number:
            return
        self._number, self._at = number, at
        self._once.extend(once)
        while len(self._once) > MAX_KEPT:
            self._forgotten = max(self._forgotten, self._once.popleft().number)


# Valid in JSON and in events, but many clients treat them as line ends.
_LINE_ENDS = {"\x85": "\\u0085", "\u2028": "\\u2028", "\u2029": "\\u2029"}


def escape_line_ends(text: bytes) -> bytes:
    """Escapes the characters of JSON strings at which a client could split an event."""
    if not text.isascii():
        for line_end, escape in _LINE_ENDS.items():
            text = text.replace(line_end.encode(), escape.encode())
    return text


def event_text(name: str, value: Any) -> bytes:
    """One server-sent event. Its data is JSON on one line."""
    return b"event: %b\ndata: %b\n\n" % (name.encode(), escape_line_ends(msgspec.json.encode(value)))
