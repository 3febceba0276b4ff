"""The stream of a job that runs without Redis."""

import math
from itertools import chain

from leaseforge.features.streams.buffer import StreamBuffer
from leaseforge.features.streams.calls import BEGINNING, Entry, Position, StreamPage
from leaseforge.features.streams.cursor import StreamCursor
from leaseforge.model.states import JobState
from leaseforge.model.streams import StreamEvent, assemble_parts
from leaseforge_worker.jobs.job import ClaimedJob


class MemoryStream:
    """Keeps all events of a job's attempts, without a limit."""

    def __init__(self) -> None:
        self.continuations = 0
        self._entries: list[Entry] = []
        self._last = BEGINNING

    @property
    def has_events(self) -> bool:
        """True if an earlier attempt has emitted."""
        return bool(self._entries)

    def attach(self, job: ClaimedJob) -> None:
        """Call it before an attempt."""
        job.stream = StreamBuffer(max_bytes=math.inf)
        if self.has_events:
            job.emit("", None)

    def collect(self, job: ClaimedJob) -> None:
        """Call it after an attempt. Does what write_stream.lua does."""
        for batch in job.stream.next_batches() if job.stream else ():
            last = Position(job.claim.fence, batch.last)
            self._entries.append(Entry(last, self._last, self.continuations, batch.events))
            self._last = last

    def discard(self) -> None:
        """Does what lib/streams.lua does when a retry has a new payload."""
        self._entries = []
        self._last = self._last if self.continuations else BEGINNING

    def read(self, state: JobState, after: str | None = None) -> list[StreamEvent]:
        """Returns the events of a job that is in this state. Raises BadInput."""
        cursor = StreamCursor(after)
        entries = [entry for entry in self._entries if entry.last > cursor.position]
        return cursor.advance(StreamPage(state.value, self._last, 0, "", has_more=False, entries=entries))

    def list_values(self) -> tuple[object, ...]:
        """Returns the values that no `start` has discarded, part by part."""
        return tuple(chain.from_iterable(assemble_parts(self.read(JobState.RUNNING)).values()))
