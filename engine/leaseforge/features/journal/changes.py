"""The Redis side of the journal: which jobs have changed, all that Redis stores of them, and how to restore them.

While the journal is on, each script that changes jobs adds their ids to the stream `changes` of the queue. A reader
remembers the id of the last entry that it has copied, the cursor.
"""

import struct
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

import msgspec

from leaseforge.core.queries.journal import (
    QueueJournal,
    parse_setting,
    read_journal_call,
    system_setting_call,
)
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.queries.step_pages import Outline, copy_fields, decode_names
from leaseforge.core.transitions.actions.journal_setting import adopt_journal_setting, queue_setting_call
from leaseforge.model import limits
from leaseforge.model.keys import queue_key
from leaseforge.model.records import datetime_or_none, int_or_zero
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Arg, Call, Pipeline, Plan, script_call

UNFINISHED = ("scheduled", "retrying", "ready", "running")
"""The order in which `list_unfinished_ids` reads the states. A job only moves on in this order, unless it is in a new
entry of the stream. So none is missed."""
_decode_texts = msgspec.msgpack.Decoder(list[str]).decode
_decode_raw = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_LENGTH_BYTES = {0xD9: 2, 0xDA: 3, 0xDB: 5}
"""Bytes before the text of a msgpack string, by its first byte; 1 for short strings."""
MAX_RESTORED = 100
"""Jobs that one call restores. Other clients wait during the call."""


@dataclass(frozen=True, slots=True)
class Changes:
    """Jobs of a queue that changed after a cursor.

    `ids` are distinct, in the order of their first change. `cursor` is the last entry read, or the given one if there
    was none. `waiting` is the number of entries left.

    With `has_gap`, some changes are missing: copy the whole queue, and these ids too. With `has_lost_data` as well,
    Redis has lost its latest writes, for example in a failover. Then an unfinished job that Redis does not have may be
    lost: restore it. Without `has_lost_data` it was deleted, or it ended and its retention is over.
    """

    queue: str
    ids: tuple[str, ...]
    cursor: str
    has_gap: bool
    waiting: int
    has_lost_data: bool = False
    is_on: bool = True
    """False: the journal is off, or Redis has lost its setting."""


@dataclass(frozen=True, slots=True)
class JobRecord:
    """All that Redis stores of a job, except its log and its ended attempts.

    `fields` follow the record in docs/internals/redis-layout.md. A scheduled or retrying job also has `due_at`:
    Redis time in ms. `steps` has the fields of `job:<id>:steps`, and is None if the job never had a step or a signal.
    """

    id: str
    fields: Mapping[str, bytes]
    payload: bytes | None
    result: bytes | None
    steps: Mapping[str, bytes] | None = None


@dataclass(frozen=True, slots=True)
class JournalState:
    """The journal of all queues.

    `when_full` is refuse, accept, off, or '' if the journal was never turned on or Redis has lost its data.
    """

    when_full: str
    max_entries: int
    queues: tuple[QueueJournal, ...]

    @property
    def is_on(self) -> bool:
        """True if changes are written."""
        return self.when_full in ("refuse", "accept")

    @property
    def waiting(self) -> int:
        """Number of entries of all queues that Postgres does not have."""
        return sum(queue.waiting for queue in self.queues)

    @property
    def behind_s(self) -> float:
        """Age in seconds of the oldest of them."""
        return max((queue.age_s for queue in self.queues), default=0.0)


def read_changes(queue: str, after: str, *, limit: int = 1000) -> Plan[Changes]:
    """Reads the jobs that changed after the entry `after`; '' at the beginning, which always has a gap.

    Stops after about `limit` ids. Turns the journal on in a queue that was created since `enable_journal`. While the
    journal is off it returns nothing.
    """
    reply = yield from _changes_call(queue, after, limit)
    if reply is None and (yield from adopt_journal_setting(queue, is_known=after != "")):
        reply = yield from _changes_call(queue, after, limit)
    return reply or Changes(queue, (), after, has_gap=False, waiting=0, is_on=False)


def read_records(queue: str, ids: Sequence[str]) -> Plan[list[JobRecord | None]]:
    """Reads jobs in the order of `ids`. None: the job was deleted, or its retention is over.

    May return fewer jobs than ids, at least one: it stops after 4 MiB of payloads, results and steps, and after
    200 jobs. Other clients of Redis wait during the call.
    """
    if not ids:
        return []
    asked = ids[: limits.CHUNK]

    def read(raw: Sequence[Any]) -> tuple[list[JobRecord | None], list[str]]:
        records = [_read_record(job_id, row) for job_id, row in zip(asked, raw, strict=False)]
        return records, decode_names(raw[-1][5]) if raw[-1] else []

    while True:
        records, names = yield from script_call("read_records", queue, (), read, list(asked))
        last = records[-1]
        if last is None or not names:
            return records
        if steps := (yield from copy_fields(queue, last.id, Outline(dict(last.steps or {}), names))):
            return [*records[:-1], replace(last, steps=steps)]


def trim_changes(queue: str, up_to: str) -> Plan[None]:
    """Tells Redis that Postgres has all changes up to the entry `up_to`, and removes the entries before it.

    `up_to` itself stays in the stream: `read_changes` uses it to notice a gap.
    """
    yield from script_call("trim_changes", queue, (("up_to", up_to),), lambda _: None)


def list_unfinished_ids(queue: str, cursor: str = "") -> Plan[tuple[list[str], str]]:
    """Reads the ids of about 1,000 unfinished jobs and the cursor of the next page; '' after the last one.

    Every job that is unfinished during all pages is returned, some more than once, unless `read_changes` names it.
    """
    state, _, place = (cursor or f"{UNFINISHED[0]} 0").partition(" ")
    ids, place = yield from list_ids_call(queue, state, place)
    if place != "0":
        return ids, f"{state} {place}"
    following = UNFINISHED.index(state) + 1
    return ids, f"{UNFINISHED[following]} 0" if following < len(UNFINISHED) else ""


def list_ids_call(queue: str, state: str, place: str) -> Call[tuple[list[str], str]]:
    """Reads the ids of about 1,000 jobs in a state, and the place of the next page. Places begin and end with "0"."""
    return script_call(
        "list_ids",
        queue,
        (("place", place), ("limit", limits.MAX_BULK)),
        lambda raw: ([entry.decode(errors="replace") for entry in raw[1]], raw[0].decode()),
        set=queue_key(queue, state),
    )


def oldest_death_call(queue: str) -> Call[datetime | None]:
    """Reads when the oldest dead job of a queue died."""
    return script_call("read_oldest_death", queue, (), lambda raw: datetime_or_none(raw.decode()))


def restore_jobs(queue: str, records: Sequence[JobRecord], revs: Sequence[int]) -> Plan[list[str]]:
    """Stores up to 100 jobs that Redis has lost, and returns `restored`, `exists` or `ended` for each.

    A scheduled or retrying job keeps its due time. A running one becomes ready; its old worker is fenced. Attempts and
    failures are kept, and the job takes its unique key if no other job has it. A completed or cancelled job that
    Redis lacks is not stored. A job that Redis has is changed only if its rev is lower than the one in `revs`: then it
    gets the given state, also an ended one.

    Safe to repeat. Call `register_queue` first if the list of queues is lost too. Raises StoreFull if Redis is out of
    memory.
    """
    if len(records) > MAX_RESTORED:
        raise ValueError(f"restore_jobs takes up to {MAX_RESTORED} jobs, not {len(records)}")
    if not records:
        return []
    rest: list[Arg] = []
    for record, rev in zip(records, revs, strict=True):
        fields = dict(record.fields)
        due_at = int_or_zero(fields.pop("due_at", None))
        contents = (record.payload, record.result)
        rest += [
            record.id,
            rev,
            due_at,
            _pack_fields(fields),
            _pack_strings(b"0" if content is None else b"1" + content for content in contents),
            _pack_fields(record.steps or {}),
        ]
    call: Call[list[str]] = script_call("restore_jobs", queue, (), lambda raw: [word.decode() for word in raw], rest)
    return (yield from call)


def journal_state(unchanged: Collection[QueueJournal] = ()) -> Plan[JournalState]:
    """Reads whether the journal is on, and how many entries of each queue wait for Postgres.

    The queues in `unchanged` are not read again.
    """
    when_full, max_entries = parse_setting((yield from system_setting_call()))
    names = yield from list_queue_names()
    queues = {queue.queue: queue for queue in unchanged}
    for queue in (yield from Pipeline([read_journal_call(name) for name in names if name not in queues])):
        queues[queue.queue] = queue
    return JournalState(when_full, max_entries, tuple(queues[name] for name in names))


def queues_to_copy(state: JournalState, known: Collection[str]) -> Plan[list[QueueJournal]]:
    """Returns the queues that have a journal, and turns it on in new ones. `known` names the queues in Postgres.

    Leaves out a queue that is listed before its first job, such as that of a new schedule.
    """
    if not state.is_on:
        return []
    new = [queue.queue for queue in state.queues if not queue.is_on and queue.queue not in known]
    if not new:
        return list(state.queues)
    setting = yield from system_setting_call()  # read again: it may have been turned off since
    if parse_setting(setting)[1] == 0:
        return list(state.queues)
    answers = yield from Pipeline([queue_setting_call(name, setting, is_new=True) for name in new])
    unused = {name for name, answer in zip(new, answers, strict=True) if answer is not ResultCode.OK}
    return [queue for queue in state.queues if queue.queue not in unused]


def _changes_call(queue: str, after: str, limit: int) -> Call[Changes | None]:
    def read(raw: Sequence[Any]) -> Changes | None:
        state, waiting, *entries = raw
        if state == b"off":
            return None
        ids = dict.fromkeys(job_id for entry in entries[1::2] for job_id in entry.decode(errors="replace").split())
        cursor = entries[-2].decode() if entries else after
        return Changes(queue, tuple(ids), cursor, state != b"complete", waiting, state == b"lost")

    return script_call("read_changes", queue, (("after", after), ("limit", limit)), read)


def _read_record(job_id: str, row: Sequence[Any]) -> JobRecord | None:
    if not row:
        return None
    packed, payload, result, due_at, steps, _ = row
    fields = _unpack_fields(packed)
    payload = fields.pop("payload", payload)
    if due_at is not None:
        fields["due_at"] = due_at
    return JobRecord(job_id, fields, payload, result, None if steps is None else _unpack_fields(steps))


def _unpack_fields(packed: bytes) -> dict[str, bytes]:
    try:
        texts = _decode_texts(packed)
    except msgspec.MsgspecError, UnicodeDecodeError:
        # A small payload, a step or a damaged field may hold any bytes.
        flat = [_without_length(bytes(value)) for value in _decode_raw(packed)]
        return {name.decode(errors="replace"): value for name, value in zip(flat[::2], flat[1::2], strict=True)}
    return {name: value.encode() for name, value in zip(texts[::2], texts[1::2], strict=True)}


def _without_length(packed: bytes) -> bytes:
    """The bytes of one msgpack string."""
    return packed[_LENGTH_BYTES.get(packed[0], 1) :]


def _pack_fields(fields: Mapping[str, bytes]) -> bytes:
    return _pack_strings(text for name, value in fields.items() for text in (name.encode(), value))


def _pack_strings(values: Any) -> bytes:
    return b"".join(struct.pack(">I", len(value)) + value for value in values)
