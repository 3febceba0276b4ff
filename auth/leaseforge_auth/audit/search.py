"""Search and export of the audit trail, with one row per action."""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

import msgspec

from leaseforge.store.async_store import Store
from leaseforge_auth.audit.entries import Entry, Result, Step, Stored
from leaseforge_auth.audit.store import BATCH_SIZE, read_entries_after, read_newest_entries

MAX_SEARCHED = 5_000
"""Entries that one page searches at most. `Found.next_before` continues from there."""


@dataclass(frozen=True, slots=True)
class Filter:
    """Filter for actions. None and '' match everything. Times are in ms.

    `action` is a name such as `queue.pause`, or a resource such as `queue`. `id` selects a single action.
    """

    user: str = ""
    action: str = ""
    target: str = ""
    result: Result | None = None
    since_ms: int | None = None
    until_ms: int | None = None
    id: str = ""
    predicate: Callable[[Entry], bool] | None = None

    def matches(self, entry: Entry) -> bool:
        """Returns whether the action matches."""
        began = entry.began_at_ms or entry.at_ms
        job_id = entry.target.partition("/")[0] if entry.action.startswith("job.") else ""  # without a step's number
        return (
            (not self.id or entry.id == self.id)
            and (not self.user or entry.user == self.user)
            and (not self.action or entry.action == self.action or entry.action.startswith(f"{self.action}."))
            and (not self.target or self.target in (entry.target, job_id))
            and (self.result is None or entry.result == self.result)
            and (self.since_ms is None or began >= self.since_ms)
            and (self.until_ms is None or began < self.until_ms)
            and (self.predicate is None or self.predicate(entry))
        )

    def is_past(self, entry: Entry) -> bool:
        """Returns whether all older entries are before `since_ms`."""
        # The outcome of a long action can be up to an hour newer than its start.
        return self.since_ms is not None and entry.at_ms < self.since_ms - 3_600_000


class Row(msgspec.Struct, frozen=True):
    """One action: its outcome, or its intent if there is no outcome yet. `entry` is None if it is damaged."""

    sequence: int
    entry: Entry | None


@dataclass(frozen=True, slots=True)
class Found:
    """A page of results. Pass `next_before` as `before` for the next page. It is None on the last page."""

    rows: tuple[Row, ...]
    searched: int
    total: int
    next_before: int | None


async def search(store: Store, filter: Filter, *, before: int | None, limit: int) -> Found:
    """Returns a page of actions older than the entry `before`, newest first."""
    rows: list[Row] = []
    searched, total = 0, 0
    while searched < MAX_SEARCHED:
        batch = await store.run(read_newest_entries(before))
        total = batch.total
        for stored in batch.entries:
            searched += 1
            before = stored.sequence
            entry = stored.entry()
            if entry is not None and filter.is_past(entry):
                return Found(tuple(rows), searched, total, None)
            if _is_row(stored, entry) and (entry is None or filter.matches(entry)):
                rows.append(Row(stored.sequence, entry))
                if len(rows) == limit:
                    return Found(tuple(rows), searched, total, before if before > 1 else None)
        if len(batch.entries) < BATCH_SIZE:
            return Found(tuple(rows), searched, total, None)
    return Found(tuple(rows), searched, total, before)


async def export(store: Store, filter: Filter) -> AsyncIterator[Row]:
    """Yields all matching actions, oldest first."""
    after = 0
    while True:
        batch = await store.run(read_entries_after(after))
        for stored in batch.entries:
            after = stored.sequence
            entry = stored.entry()
            if _is_row(stored, entry) and (entry is None or filter.matches(entry)):
                yield Row(stored.sequence, entry)
        if len(batch.entries) < BATCH_SIZE:
            return


def _is_row(stored: Stored, entry: Entry | None) -> bool:
    """Returns whether this entry represents its action: the outcome, or an intent without outcome."""
    return entry is None or entry.step is Step.OUTCOME or stored.is_open
