"""Writes the audit trail. Each server sends entries in batches and retries if another server was faster."""

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import msgspec
import structlog

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.model.errors import LeaseforgeError, StoreError, StoreUnavailable
from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_auth.audit.chain import Chain, Head
from leaseforge_auth.audit.entries import Entry, encode
from leaseforge_auth.audit.quota import Quota
from leaseforge_auth.audit.store import LinkedEntry, append_entry, read_chain_state, read_entries_after, trim_entries

_BATCH_SIZE = 100
_MAX_ATTEMPTS = 50
_TRIM_SLACK = 200
"""The oldest entries are deleted in batches of this size."""

log = structlog.get_logger()


@dataclass(slots=True)
class _Waiting:
    entry: Entry
    written: asyncio.Future[Entry]


class AuditTrail:
    """Appends entries to the audit trail.

    `append` returns once the entry is in Redis. The trail keeps `keep` entries and deletes older ones.
    """

    def __init__(self, store: Store, chain: Chain, *, keep: int, clock: Callable[[], float] = time.monotonic) -> None:
        self._store = store
        self._chain = chain
        self._keep = keep
        self._clock = clock
        self.refusals = Quota(clock)
        self.routine_actions = Quota(clock)
        self._waiting: list[_Waiting] = []
        self._writing: asyncio.Task[None] | None = None
        self._head: Head | None = None
        self._anchor = Head()
        self._offset_ms = 0.0

    async def append(self, entry: Entry) -> Entry:
        """Stores an entry and returns it with its time. After a StoreError the entry may or may not be stored."""
        waiting = _Waiting(entry, asyncio.get_running_loop().create_future())
        self._waiting.append(waiting)
        if self._writing is None:
            self._writing = asyncio.create_task(self._write_all())
        return await asyncio.shield(waiting.written)

    async def _write_all(self) -> None:
        """Writes until the queue is empty. Entries added during a call go into the next batch."""
        try:
            while self._waiting:
                batch, self._waiting = self._waiting[:_BATCH_SIZE], self._waiting[_BATCH_SIZE:]
                try:
                    entries = await self._write([waiting.entry for waiting in batch])
                except Exception as error:
                    self._head = None
                    _fail(batch, error)
                else:
                    for waiting, entry in zip(batch, entries, strict=True):
                        if not waiting.written.done():
                            waiting.written.set_result(entry)
                    await self._trim()
        finally:
            self._writing = None
            # Entries are left only if the task was cancelled because the server stops.
            _fail(self._waiting, StoreUnavailable("the server is stopping"))
            self._waiting = []

    async def _write(self, entries: Sequence[Entry]) -> list[Entry]:
        lost: Head | None = None
        delays = RetryDelays(first_s=0.005, longest_s=0.05)
        for _ in range(_MAX_ATTEMPTS):
            before = self._head or await self._read_head()
            if lost is not None and before == lost:
                break  # the entries were stored, only the response was lost: the head is ours
            timed = [self._timed(entry) for entry in entries]
            linked, after = self._link(before, timed)
            result, now_ms = await self._store.run(append_entry(before, after, linked))
            self._sync_clock(now_ms)
            if result is ResultCode.OK:
                self._head = after
                return timed
            self._head, lost = None, after
            await asyncio.sleep(delays.next_s())
        else:
            raise StoreUnavailable("too many servers write to the audit trail at the same time: try again")
        return timed

    def _link(self, before: Head, entries: Sequence[Entry]) -> tuple[list[LinkedEntry], Head]:
        """Signs the entries as a chain and returns them with the new head."""
        linked: list[LinkedEntry] = []
        sequence, mac = before.sequence, before.mac
        for entry in entries:
            body = encode(entry)
            sequence += 1
            mac = self._chain.mac(mac, sequence, body)
            linked.append(LinkedEntry(body, mac, self._chain.kid, entry.id, entry.step))
        return linked, self._chain.head(sequence, mac)

    async def _read_head(self) -> Head:
        state = await self._store.run(read_chain_state())
        self._sync_clock(state.now_ms)
        self._head, self._anchor = state.head, state.anchor
        return state.head

    async def _trim(self) -> None:
        """Deletes the oldest entries over the limit. After an error the next write tries again."""
        while self._head is not None and self._head.sequence - self._anchor.sequence > self._keep + _TRIM_SLACK:
            last = self._anchor.sequence + _TRIM_SLACK
            try:
                [found] = (await self._store.run(read_entries_after(last - 1, count=1))).entries
                anchor = self._chain.anchor(found.sequence, found.mac)
                if await self._store.run(trim_entries(anchor)) is not ResultCode.OK:
                    await self._read_head()  # another server has deleted them
                    return
                self._anchor = anchor
            except (LeaseforgeError, ValueError) as error:
                log.warning(log_events.AUDIT_TRIM_FAILED, error=str(error))
                return

    def _timed(self, entry: Entry) -> Entry:
        return msgspec.structs.replace(entry, at_ms=round(self._clock() * 1000 + self._offset_ms))

    def _sync_clock(self, now_ms: int) -> None:
        """Stores the offset to Redis time, which entries use because clocks of servers may differ."""
        self._offset_ms = now_ms - self._clock() * 1000


def _fail(batch: Sequence[_Waiting], error: Exception) -> None:
    for waiting in batch:
        if not waiting.written.done():
            waiting.written.set_exception(error if isinstance(error, StoreError) else StoreUnavailable(str(error)))
