"""Reads whether the journal is on, and how much of a queue Postgres has copied."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.model.keys import SYSTEM
from leaseforge.model.records import int_or_zero
from leaseforge.store.call import Call, Plan, fixed_key, read_key_call, script_call


@dataclass(frozen=True, slots=True)
class QueueJournal:
    """The journal of one queue.

    `last` is the last entry of its stream, `copied` the last one that is in Postgres; both may be ''. `waiting` entries
    follow after `copied`, the oldest was written `age_s` seconds ago.
    """

    queue: str
    is_on: bool
    last: str
    copied: str
    waiting: int
    age_s: float

    def has_copied(self, entry: str) -> bool:
        """Returns whether Postgres has the changes up to this entry."""
        return entry_number(self.copied) >= entry_number(entry)


def is_journal_on() -> Plan[bool]:
    """Returns whether jobs are copied to Postgres, those of new queues too."""
    return parse_setting((yield from system_setting_call()))[1] > 0


def read_journal_call(queue: str) -> Call[QueueJournal]:
    """Reads the state of one queue's journal.

    To wait until Postgres has a job: call it after the enqueue, remember `last`, and repeat it until
    `has_copied(last)`.
    """

    def read(raw: Sequence[Any]) -> QueueJournal:
        setting, last, copied, waiting, age_ms = raw
        is_on = parse_setting(setting.decode())[1] > 0
        return QueueJournal(queue, is_on, last.decode(), copied.decode(), waiting, age_ms / 1000)

    return script_call("read_journal", queue, (), read)


def system_setting_call() -> Call[str]:
    """Reads the journal setting that new queues adopt."""
    return read_key_call("GET", fixed_key(SYSTEM, "journal"), read=lambda raw: raw.decode(errors="replace"))


def parse_setting(setting: str) -> tuple[str, int]:
    """Splits `refuse:1000000`. The number is 0 if the journal is off."""
    when_full, _, max_entries = setting.partition(":")
    return when_full, int_or_zero(max_entries)


def entry_number(entry: str) -> tuple[int, int]:
    """Ids of stream entries are compared as two numbers."""
    ms, _, number = entry.partition("-")
    return int_or_zero(ms), int_or_zero(number)
