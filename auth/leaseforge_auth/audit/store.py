"""Redis calls for the audit trail."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.model.states import ResultCode
from leaseforge.store.call import Arg, Call, read_result_code
from leaseforge_auth.audit.chain import Head
from leaseforge_auth.audit.entries import Step, Stored
from leaseforge_auth.scripts import script_call

BATCH_SIZE = 200
_NEWEST = 2**53


@dataclass(frozen=True, slots=True)
class ChainState:
    """Stored head and anchor of the trail, and Redis time in ms."""

    now_ms: int
    head: Head
    anchor: Head


@dataclass(frozen=True, slots=True)
class LinkedEntry:
    """A signed entry, ready to be stored after its predecessor."""

    body: bytes
    mac: str
    kid: str
    action_id: str
    step: Step


@dataclass(frozen=True, slots=True)
class EntryBatch:
    """Consecutive entries, and the total number in the trail."""

    total: int
    entries: tuple[Stored, ...]


def read_chain_state() -> Call[ChainState]:
    """Reads head and anchor of the trail."""

    def read(raw: Sequence[Any]) -> ChainState:
        words = [value.decode() for value in raw[1:]]
        return ChainState(int(raw[0]), _head(words[:3]), _head(words[3:]))

    return script_call("audit_head", (), read)


def append_entry(before: Head, after: Head, entries: Sequence[LinkedEntry]) -> Call[tuple[ResultCode, int]]:
    """Appends entries after `before`. Returns ok or conflict, and Redis time in ms."""
    rest: list[Arg] = []
    for entry in entries:
        rest += (entry.body, entry.mac, entry.kid, entry.action_id, entry.step)
    args: tuple[tuple[str, Arg], ...] = (("sequence", before.sequence), ("mac", before.mac), ("seal", after.seal))

    def read(raw: Sequence[Any]) -> tuple[ResultCode, int]:
        return read_result_code(raw[0]), int(raw[1])

    return script_call("audit_append", args, read, rest)


def trim_entries(anchor: Head) -> Call[ResultCode]:
    """Deletes all entries up to this one, at most 200."""
    args: tuple[tuple[str, Arg], ...] = (
        ("sequence", anchor.sequence),
        ("mac", anchor.mac),
        ("seal", anchor.seal),
    )
    return script_call("audit_trim", args, read_result_code)


def read_newest_entries(before: int | None = None, *, count: int = BATCH_SIZE) -> Call[EntryBatch]:
    """Reads entries older than the sequence `before`, newest first."""
    return _read((_NEWEST if before is None else before) - 1, count, backward=True)


def read_entries_after(after: int, *, count: int = BATCH_SIZE) -> Call[EntryBatch]:
    """Reads entries newer than the sequence `after`, oldest first."""
    return _read(after + 1, count, backward=False)


def _read(start: int, count: int, *, backward: bool) -> Call[EntryBatch]:
    def read(raw: Sequence[Any]) -> EntryBatch:
        rows = [raw[i : i + 5] for i in range(1, len(raw), 5)]
        entries = (Stored(int(n), body, mac.decode(), kid.decode(), opened == 1) for n, body, mac, kid, opened in rows)
        return EntryBatch(int(raw[0]), tuple(entries))

    args: tuple[tuple[str, Arg], ...] = (("from", max(start, 0)), ("count", count), ("backward", int(backward)))
    return script_call("audit_read", args, read)


def _head(words: Sequence[str]) -> Head:
    sequence, mac, seal = words
    return Head(int(sequence) if sequence.isdecimal() else 0, mac, seal)
