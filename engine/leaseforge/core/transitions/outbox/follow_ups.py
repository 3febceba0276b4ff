"""Follow-ups: jobs that a job enqueues and that are stored only if it completes or continues.

The script that settles the parent stores follow-ups for the same queue. It writes those for other queues to the outbox
of the parent's queue, because in Redis Cluster one script cannot write to two queues. A worker then forwards them.
The outbox also carries the outcomes of children to their parents, and cancellations to children.
"""

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import msgspec

from leaseforge.core.catalog.search_fields import FieldsByType, search_tags
from leaseforge.core.transitions.enqueue.calls import (
    EnqueueReply,
    PackedJob,
    enqueue_packed_call,
    pack_job,
    register_queue,
)
from leaseforge.core.transitions.enqueue.idempotency import key_digest
from leaseforge.core.transitions.outbox.batch_reports import batch_name, report_batch, report_batches
from leaseforge.core.transitions.outbox.messages import CANCEL, REPLY, Message, deliver_messages
from leaseforge.model import limits
from leaseforge.model.errors import (
    BadInput,
    JournalFull,
    ScriptFault,
    StoreError,
    StoreFull,
    StoreUnavailable,
    TooManyQueues,
)
from leaseforge.model.job_request import NewJob
from leaseforge.model.names import check_queue_name
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Arg, Call, Plan, ReplicaWait, read_result_code, replicated, script_call
from leaseforge.values.changed_types import add_mark

FORWARDED_KEY_MS = 600_000
"""After a follow-up has left the outbox, its queue refuses a second copy for this long."""
TURN_MS = 1000
"""If a forwarder dies, another can usually take its turn after this time: see read_outbox.lua."""
_MOVED = "move:"
"""Start of the `parent` of a job that an operator moves. The rest tells its moves apart."""


@dataclass(frozen=True, slots=True)
class ForwardResult:
    """Number of follow-ups that were stored in their queue, refused for good, and are still in the outbox.

    `is_blocked`: a queue did not take its entries. Other entries may be left too, such as new ones.
    `is_skipped`: nothing was tried, because it is another forwarder's turn.
    `has_advanced`: it has also done pages of children. `left` then counts their further work as one.
    """

    forwarded: int
    refused: int
    left: int
    is_blocked: bool = False
    is_skipped: bool = False
    has_advanced: bool = False


@dataclass(frozen=True, slots=True)
class OutboxEntry:
    """A job or a message in an outbox: see outbox/lib/outbox_entry.lua."""

    parent: str
    queue: str
    job: PackedJob
    batch: str | None
    temporary_digest: str | None = None
    """The digest of its idempotency key, if that is only its id."""


def pack_follow_ups(queue: str, jobs: Sequence[NewJob], *, are_children: bool = False) -> bytes:
    """Packs follow-ups of a job of `queue` for the settle script: strings, each with its length in front.

    A follow-up for another queue may be forwarded twice. Its id is also its idempotency key, so that it does not run
    again if it ran and was deleted in between. A child of a step replies under its first id, also after a move.
    """
    parts: list[bytes] = []
    for job in jobs:
        is_own = job.queue == queue
        parts.append(_packed("" if is_own else job.queue))
        if not is_own and job.idempotency_key is None:
            job = replace(job, idempotency_key=job.id)
        packed = _with_defaults(pack_job(job), reply_as=job.id) if are_children else pack_job(job)
        parts += [_packed(word) for word in packed]
    return b"".join(parts)


def forward_follow_ups(queue: str, *, limit: int = 50, forwarder: str = "") -> Plan[ForwardResult]:
    """Moves up to about `limit` follow-ups from a queue's outbox to their queues, in order. Safe to repeat.

    If one queue cannot store its jobs now, the others still get theirs. A follow-up that its queue refuses for good
    becomes a dead job in this queue. At the end, the queue's due reports of batches are sent.
    In a cluster, an entry leaves the outbox only when a replica has it: the primary of its queue may fail over alone.
    Callers that pass a unique name as `forwarder` take turns.
    """
    total, waiting, due_reports, paging_jobs = yield from _read(queue, limit, forwarder)
    if waiting is None:
        return ForwardResult(0, 0, total, is_skipped=True)
    messages = [
        Message(entry.parent, entry.queue, *entry.job[:3]) for entry in waiting if entry.parent in (REPLY, CANCEL)
    ]
    delivery = yield from deliver_messages(messages, has_more=total + paging_jobs > len(waiting))
    done = [(message.id, message.kind, "") for message in delivery.delivered]
    refused = 0
    temporary_digests: dict[str, list[str]] = {}
    by_queue: dict[str, list[OutboxEntry]] = {}
    for entry in waiting:
        if entry.parent not in (REPLY, CANCEL):
            by_queue.setdefault(entry.queue, []).append(entry)
    for target, entries in by_queue.items():
        try:
            check_queue_name(target)
            fields = yield from register_queue(target)
            jobs = [_add_search_tags(entry.job, fields) for entry in entries]
            stored = yield from replicated(enqueue_forwarded_call(target, jobs), ReplicaWait.IN_CLUSTER)
            if stored.is_new_queue:
                yield from register_queue(target, after_first_job=True, wait=ReplicaWait.IN_CLUSTER)
            for batch in {entry.batch for entry in entries if entry.batch}:
                yield from report_batch(target, batch, ReplicaWait.IN_CLUSTER)
        except (BadInput, TooManyQueues) as error:
            refusal = str(error)
        except JournalFull, StoreFull, StoreUnavailable, ScriptFault:
            continue
        else:
            refusal = ""
            temporary_digests[target] = [entry.temporary_digest for entry in entries if entry.temporary_digest]
        for entry in entries:
            if refusal and entry.parent.startswith(_MOVED):
                continue  # it was accepted before, so it waits until the queue takes it
            note = f"follow-up {entry.job[0]} refused: {refusal}" if refusal else ""
            done.append((entry.job[0], entry.parent, note))
            refused += bool(refusal)
    left = max(0, total - len(done))
    if forwarder and total:  # it also forwards what others have added during its turn
        left = yield from remove_forwarded_call(queue, done, forwarder, has_large_values=delivery.has_large_values)
    elif done:
        yield from remove_forwarded_call(queue, done, has_large_values=delivery.has_large_values)
    for target, digests in temporary_digests.items():
        if digests:
            with suppress(StoreError):  # the keys then expire after a day
                yield from expire_forwarded_call(target, digests)
    if due_reports or any(entry.batch for entry in waiting):
        yield from report_batches(queue)
    if paging_jobs and (yield from advance_children_call(queue)):
        yield from advance_children_call(queue)  # two pages fill the next round
    is_blocked, has_advanced = len(done) + delivery.postponed < len(waiting), paging_jobs > 0
    return ForwardResult(len(done) - refused, refused, left + has_advanced, is_blocked, has_advanced=has_advanced)


def _add_search_tags(job: PackedJob, fields: FieldsByType) -> PackedJob:
    """Completes a follow-up whose task the parent's worker does not have."""
    tags = search_tags(job[2], fields.get(job[1], ()))
    return _with_defaults(job, search=msgspec.json.encode(tags).decode()) if tags else job


def _with_defaults(job: PackedJob, **fields: str) -> PackedJob:
    extra = msgspec.msgpack.decode(job[5]) if job[5] else {}
    return (*job[:5], msgspec.msgpack.encode(fields | extra))


def _read(queue: str, limit: int, forwarder: str) -> Call[tuple[int, list[OutboxEntry] | None, int, int]]:
    def read(raw: tuple[int, list[bytes] | None, int, int]) -> tuple[int, list[OutboxEntry] | None, int, int]:
        return raw[0], None if raw[1] is None else [_read_entry(entry) for entry in raw[1]], raw[2], raw[3]

    args = (("limit", min(limit, limits.CHUNK)), ("forwarder", forwarder), ("turn_ms", TURN_MS))
    return script_call("read_outbox", queue, args, read)


def advance_children_call(queue: str, parent: str = "") -> Call[bool]:
    """Starts, cancels or forgets the next page of children of a parent, or of any. Returns whether more is to do."""
    return script_call("advance_children", queue, (("id", parent),), bool)


def enqueue_forwarded_call(queue: str, jobs: Sequence[PackedJob]) -> Call[EnqueueReply]:
    """Stores jobs from an outbox, also when Redis is full."""
    call = enqueue_packed_call(queue, jobs)
    return script_call("enqueue_forwarded", queue, (), call.read, call.rest)


def remove_forwarded_call(
    queue: str, done: Sequence[tuple[str, str, str]], forwarder: str = "", *, has_large_values: bool = False
) -> Call[int]:
    """Removes follow-ups, given as (id, parent id, reason of a refusal or ''). Returns the size of the outbox."""
    rest: list[Arg] = [word for entry in done for word in entry]
    args = (("forwarder", forwarder), ("large_values", int(has_large_values)))
    return script_call("remove_forwarded", queue, args, int, rest)


def expire_forwarded_call(queue: str, digests: Sequence[str]) -> Call[ResultCode]:
    """Shortens the life of idempotency keys in the queue that follow-ups were forwarded to."""
    args = (("ttl_ms", FORWARDED_KEY_MS),)
    return script_call("expire_forwarded", queue, args, read_result_code, digests)


def _packed(word: Arg) -> bytes:
    raw = word if isinstance(word, bytes) else str(word).encode()
    return struct.pack(">I", len(raw)) + raw


def _unpacked(blob: bytes) -> Iterator[bytes]:
    at = 0
    while at < len(blob):
        (size,) = struct.unpack_from(">I", blob, at)
        yield blob[at + 4 : at + 4 + size]
        at += 4 + size


def _read_entry(entry: bytes) -> OutboxEntry:
    parent, queue, job_id, job_type, payload, priority, delay_ms, extra = _unpacked(entry)
    optional = msgspec.msgpack.decode(extra) if extra else {}
    payload = add_mark(payload, optional.get("changed_types", ""))  # only the reply of a child has one
    job = (job_id.decode(), job_type.decode(), payload, priority.decode(), delay_ms.decode(), extra)
    batch = batch_name(optional["batch_queue"], optional["batch"]) if "batch_queue" in optional else None
    digest = key_digest(optional.get("created_by"), job[0])
    return OutboxEntry(parent.decode(), queue.decode(), job, batch, digest if optional.get("idem") == digest else None)
