"""Stores new jobs: registers their queue, packs them for the script and reads its reply."""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache, partial
from itertools import chain, repeat
from typing import Any, NamedTuple

import msgspec

from leaseforge.core.catalog.search_fields import FieldsByType, read_fields_by_type, with_search_tags
from leaseforge.core.transitions.actions.journal_setting import (
    adopt_journal_setting,
    check_journal_is_on,
    wait_for_postgres,
)
from leaseforge.core.transitions.enqueue.idempotency import idempotency_fields, key_digest
from leaseforge.core.transitions.sweep.trimming import retry_if_full
from leaseforge.model import limits
from leaseforge.model.errors import IdempotencyConflict, JournalFull, StoreUnsuitable, TooManyQueues
from leaseforge.model.job_request import NO_OPTIONS, Durability, Enqueued, NewJob
from leaseforge.model.keys import LAYOUT_VERSION, SYSTEM, layout_fix, layout_problem
from leaseforge.model.options import OPTIONS
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import JSON, check_job
from leaseforge.observability import tracing
from leaseforge.observability.tracing_provider import has_provider
from leaseforge.store.call import Arg, Call, Plan, ReplicaWait, replicated, script_call
from leaseforge.values.payloads import to_plain_date

_pack = msgspec.msgpack.Encoder().encode
_MAX_PLAIN_BYTES = 16 * 1024
"""The same as LARGE_PAYLOAD in enqueue.lua."""
_COMPACT_BYTES = 64
"""By default, Redis stores a record compactly only if no value is longer."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_STORED_AS_THEY_ARE = [(option.field, option.stored) for option in OPTIONS.values() if option.stored]
PackedJob = tuple[str, str, bytes, Arg, Arg, bytes]
"""The arguments of the enqueue script for one job: id, type, payload, priority, delay_ms, extra."""


class EnqueueReply(msgspec.Struct, frozen=True):
    """The result for each job of one call, in order. `as_of_ms` is the Redis time of the call."""

    is_new_queue: bool
    jobs: list[Enqueued]
    as_of_ms: int


class Stored(NamedTuple):
    """The result for one job, and the Redis time of its call."""

    enqueued: Enqueued
    at_ms: int


class _Registered(NamedTuple):
    fields: FieldsByType
    may_have_replicas: bool


MakeCall = Callable[[str, Sequence[NewJob]], Call[EnqueueReply]]
"""Builds the call that stores jobs in a queue: `enqueue_call`, or a variant for batches."""


def enqueue_call(queue: str, jobs: Sequence[NewJob]) -> Call[EnqueueReply]:
    """Stores 1 to 1,000 validated jobs in one queue: each is created, duplicate or refused.

    Raises ValueError for another number.
    """
    packed = pack_jobs(jobs)
    return _plain_call(queue, packed, jobs[0].type, jobs[0].created_by) or enqueue_packed_call(queue, packed)


def _plain_call(
    queue: str, jobs: Sequence[PackedJob], job_type: str, created_by: str | None
) -> Call[EnqueueReply] | None:
    """Returns a call of enqueue_plain.lua, or None if the jobs do not meet the conditions in its header."""
    plain_extra = _pack({"created_by": created_by}) if created_by else b""
    arguments: list[Any] = []
    for job_id, own_type, payload, priority, delay_ms, extra in jobs:
        if own_type != job_type or priority or delay_ms or extra != plain_extra or len(payload) > _MAX_PLAIN_BYTES:
            return None
        arguments += job_id, payload
    ids = arguments[::2]
    if len(ids) > 1 and len(set(ids)) < len(ids):
        return None
    shared = (("type", job_type), ("created_by", created_by or ""))
    return script_call("enqueue_plain", queue, shared, partial(_read_reply, queue, ids), arguments)


def store_jobs(queue: str, jobs: Sequence[NewJob], *, make_call: MakeCall = enqueue_call) -> Plan[EnqueueReply]:
    """Registers the queue and stores up to 1,000 validated jobs in it, all or none. Raises TooManyQueues.

    It waits for a replica as the most durable job asks.
    """
    # The queue is registered first: a crash between the two calls leaves an empty queue, not hidden jobs.
    fields, may_have_replicas = yield _register_call(queue, limits.MAX_QUEUES)
    if fields:
        jobs = [with_search_tags(job, fields) for job in jobs]
    call = make_call(queue, jobs)
    durabilities = {job.durability for job in jobs}
    if "replicated" in durabilities:
        call.wait = ReplicaWait.REQUIRED
    elif may_have_replicas and durabilities - {"local"}:
        call.wait = ReplicaWait.AUTO
    stored = yield from retry_if_full(queue, call)
    if stored.is_new_queue:
        # The store may have lost its data, and with it the list of queues, since this process registered the queue.
        yield from register_queue(queue, after_first_job=True, wait=call.wait and ReplicaWait.AUTO)
    for position, job in enumerate(jobs):
        if job.search:
            stored.jobs[position] = msgspec.structs.replace(stored.jobs[position], search=job.search)
    return stored


def due_ms(job: NewJob, created_ms: int) -> int:
    """Unix time in ms at which a job created at `created_ms` is due. It can be in the past."""
    return created_ms + (job.debounce_ms or job.delay_ms) if job.at is None else _at_ms(job.at)


def register_queue(queue: str, *, after_first_job: bool = False, wait: ReplicaWait | None = None) -> Plan[FieldsByType]:
    """Adds a queue to the list of all queues, and returns the published search fields. Raises TooManyQueues.

    A store skips this for queues that it registered in the last 30 seconds. With `after_first_job` it does not, and the
    queue also gets the setting of the journal.
    """
    registered = yield from replicated(_register_call(queue, limits.MAX_QUEUES, after_first_job=after_first_job), wait)
    if after_first_job:
        yield from adopt_journal_setting(queue)
    return registered.fields


@lru_cache(maxsize=1024)
def _register_call(queue: str, limit: int, *, after_first_job: bool = False) -> Call[_Registered]:
    args = (("limit", limit), ("name", queue), ("version", LAYOUT_VERSION))
    call = script_call("register_queue", SYSTEM, args, partial(_read_registration, queue))
    return call if after_first_job else replace(call, cache_key=queue)


def _read_registration(queue: str, raw: Sequence[Any]) -> _Registered:
    layout_version, fields = raw[:2]
    if problem := layout_problem(layout_version):
        raise StoreUnsuitable(f"{problem}: {layout_fix(layout_version)}")
    if fields == b"refused":
        raise TooManyQueues(f"there are {limits.MAX_QUEUES:,} queues already: use one of them instead of {queue}")
    return _Registered(read_fields_by_type(fields), raw[2] == 1)


def enqueue_packed_call(queue: str, jobs: Iterable[PackedJob]) -> Call[EnqueueReply]:
    """Stores jobs that are validated and packed, such as follow-ups from an outbox."""
    arguments: list[Any] = list(chain.from_iterable(jobs))
    return script_call("enqueue", queue, (), partial(_read_reply, queue, arguments[::6]), arguments)


def _read_reply(queue: str, ids: Sequence[str], raw: Sequence[Any]) -> EnqueueReply:
    if raw[0] == b"journal_full":
        raise JournalFull(
            f"queue {queue} takes no new jobs: Postgres has not taken changes for a while. Start Postgres and "
            "`leaseforge journal run`, or turn the journal off"
        )
    is_first, as_of_ms, *exceptions = raw
    enqueued = list(map(Enqueued, ids, repeat(queue), repeat(ResultCode.CREATED)))
    for position, answer, job_id in exceptions:
        enqueued[position - 1] = Enqueued(job_id.decode(), queue, ResultCode(answer.decode()))
    return EnqueueReply(is_first == 1, enqueued, as_of_ms)


def pack_jobs(jobs: Sequence[NewJob]) -> list[PackedJob]:
    """Packs the 1 to 1,000 jobs of one call. Raises ValueError for another number."""
    if not 0 < len(jobs) <= limits.MAX_BULK:
        raise ValueError(f"enqueue takes 1 to {limits.MAX_BULK} jobs, not {len(jobs)}")
    return [pack_job(job) for job in jobs]


def pack_job(job: NewJob) -> PackedJob:
    """Converts a job to the arguments of the enqueue script."""
    return job.id, job.type, job.payload, job.priority, job.debounce_ms or job.delay_ms, _extra(job)


def _extra(job: NewJob) -> bytes:
    """Packs the fields that few jobs set as one msgpack map; empty if the job sets none."""
    extra: dict[str, Any] = {}
    if job.content_type != JSON:
        extra["content_type"] = job.content_type
    if job.options is not NO_OPTIONS and (options := job.options.encode()):
        extra["options"] = options
    if job.tags:
        extra["tags"] = msgspec.json.encode(job.tags).decode()
    if job.search:
        extra["search"] = msgspec.json.encode(job.search).decode()
    if job.parent:
        # Three fields, because Redis stores a record compactly only if all its values are short.
        extra.update(parent=job.parent.id, parent_queue=job.parent.queue, parent_type=job.parent.type)
    if job.root:
        extra["root"] = job.root
    if job.batch:
        extra["batch"] = job.batch
        if job.batch_queue:
            extra["batch_queue"] = job.batch_queue
    if job.traceparent:
        extra["traceparent"] = job.traceparent
        if job.tracestate:
            extra["tracestate"] = job.tracestate
    if job.context:
        for number, start in enumerate(range(0, len(job.context), _COMPACT_BYTES), 1):
            extra[f"context{number}"] = job.context[start : start + _COMPACT_BYTES]
    if job.created_by:
        extra["created_by"] = job.created_by
    if job.at is not None:
        extra["at_ms"] = _at_ms(job.at)
    if job.key:
        extra["key"] = job.key
        if key_limit := job.stored_key_limit:
            extra["key_limit"] = str(key_limit)
        if job.ordered:
            extra["order"] = str(job.order or 0)
    if job.cost is not None and job.stored_cost > 1:
        extra["cost"] = str(job.stored_cost)
    if job.unique_key is not None:
        extra["unique"] = job.unique_key
        extra["unique_ttl"] = job.unique_ttl_ms
        if job.is_accepted:
            extra["spare_id"] = job.id  # like a moved job
        if job.debounce_ms:
            extra["debounce_for"] = job.debounce_for_ms or limits.DEBOUNCE_FACTOR * job.debounce_ms
    for field, name in _STORED_AS_THEY_ARE:
        if value := getattr(job, field):
            extra[name] = value
    if job.expires_at:
        extra["expires_at"] = str(_at_ms(job.expires_at))
    if job.reuse_token:
        extra["last_op"] = job.reuse_token
    if job.idempotency_key is not None:
        extra |= idempotency_fields(job)
    if job.receipt:
        extra["receipt"] = job.receipt
        if job.holds_receipt:
            extra["holds_receipt"] = True
    if job.shared_id:
        reservation = extra["idem"] if job.unique_key is None else f"unique-{key_digest(None, job.unique_key)}"
        extra.update(reservation=reservation, shared_id=job.shared_id)
    return _pack(extra) if extra else b""


def _at_ms(at: datetime) -> int:
    """Unix time in ms, rounded up, so that a job never becomes ready too early."""
    return -((_EPOCH - to_plain_date(at)) // timedelta(milliseconds=1))


def enqueue_job(job: NewJob) -> Plan[Enqueued]:
    """Stores one job that has just been built or checked: created, or duplicate with the id of the first job.

    Raises IdempotencyConflict, StoreFull or StoreUnavailable. After StoreUnavailable the job may or may not be stored.
    Repeat the request with the same idempotency key: it is stored once.
    """
    if job.durability is Durability.JOURNAL or tracing.is_traced(job, with_provider=has_provider()):
        [enqueued] = yield from enqueue_checked_jobs([job])
    else:
        [enqueued] = (yield from store_jobs(job.queue, [job])).jobs
    if enqueued.answer is ResultCode.REFUSED:
        raise IdempotencyConflict(job.idempotency_key or "", enqueued.id)
    return enqueued


def enqueue_jobs(
    jobs: Sequence[NewJob], make_call: MakeCall = enqueue_call, *, results: dict[int, Enqueued] | None = None
) -> Plan[list[Enqueued]]:
    """Checks the jobs, and stores them as `enqueue_checked_jobs` does."""
    return (yield from enqueue_checked_jobs(list(map(check_job, jobs)), make_call, results=results))


def enqueue_checked_jobs(
    jobs: Sequence[NewJob], make_call: MakeCall = enqueue_call, *, results: dict[int, Enqueued] | None = None
) -> Plan[list[Enqueued]]:
    """Stores many jobs and returns their results in the same order, `refused` ones included.

    Jobs of one queue keep their order. They are stored in chunks of up to 1,000 jobs or 16 MiB. Each chunk is stored
    completely or not at all. After an error the earlier chunks stay stored.

    A chunk waits for a replica, unless all its jobs have `Durability.LOCAL`. With `Durability.JOURNAL`, the
    plan ends when Postgres has the job, or raises JournalLate after 10 seconds.

    `results` gets the result of each acknowledged job by its position. Jobs that already have one are not sent.
    """
    if not jobs:
        return []
    journaled = _list_journaled_queues(jobs)
    if journaled:
        yield from check_journal_is_on()
    results = {} if results is None else results
    with tracing.trace_enqueue(jobs) as call:
        for queue, positions in _chunks(call.jobs, skip=results):
            chunk = [call.jobs[position] for position in positions]
            stored = yield from store_jobs(queue, chunk, make_call=make_call)
            results.update(zip(positions, stored.jobs, strict=True))
        enqueued = [results[position] for position in range(len(jobs))]
        call.stored(enqueued)
    if journaled:
        yield from wait_for_postgres(journaled)
    return enqueued


def _list_journaled_queues(jobs: Sequence[NewJob]) -> set[str]:
    journal = Durability.JOURNAL  # reading an Enum member is slow
    return {job.queue for job in jobs if job.durability is journal}


def enqueue_with_times(jobs: Sequence[NewJob], stored: dict[int, Stored]) -> Plan[None]:
    """`enqueue_jobs` that gives `stored` each acknowledged job by its position, also if it then raises.

    Jobs that are already in `stored` are not sent.
    """
    times_ms = {jobs[at].id: each.at_ms for at, each in stored.items()}
    results = {at: each.enqueued for at, each in stored.items()}

    def make_call(queue: str, chunk: Sequence[NewJob]) -> Call[EnqueueReply]:
        call = enqueue_call(queue, chunk)

        def read(raw: Any) -> EnqueueReply:
            reply = call.read(raw)
            times_ms.update((job.id, reply.as_of_ms) for job in chunk)
            return reply

        return replace(call, read=read)

    try:
        yield from enqueue_jobs(jobs, make_call, results=results)
    finally:
        stored.update((at, Stored(enqueued, times_ms[jobs[at].id])) for at, enqueued in results.items())


def preview_call(jobs: Sequence[NewJob]) -> Call[EnqueueReply]:
    """Answers as `enqueue_call` would for the last of these jobs of one queue, and stores no job."""
    # Redis compares a payload only for a reused id.
    packed = [(job.id, job.type, job.payload if job.reuse_token else b"", 0, 0, _extra(job)) for job in jobs]
    arguments: list[Any] = list(chain.from_iterable(packed))
    last = jobs[-1]
    return script_call("preview_enqueue", last.queue, (), partial(_read_reply, last.queue, [last.id]), arguments)


def preview_enqueue(jobs: Sequence[NewJob]) -> Plan[Enqueued]:
    """Returns or raises what `enqueue_jobs` would for the last job. It stores none, and waits for no replica."""
    job = jobs[-1]
    if job.durability is Durability.JOURNAL:
        yield from check_journal_is_on()
    yield from register_queue(job.queue)
    [enqueued] = (yield from retry_if_full(job.queue, preview_call(jobs))).jobs
    return enqueued


def confirm_durability(jobs: Sequence[NewJob], journal_timeout_s: float) -> Plan[None]:
    """Repeats jobs that have receipts, and waits as their durability asks. Raises as `enqueue_jobs` does."""
    if journaled := _list_journaled_queues(jobs):
        yield from check_journal_is_on()
    yield from _repeat_jobs([replace(job, holds_receipt=True) for job in jobs])
    if journaled:
        yield from wait_for_postgres(journaled, timeout_s=journal_timeout_s)


def release_receipts(jobs: Sequence[NewJob]) -> Plan[None]:
    """Lets the held receipts of these jobs expire in ten minutes."""
    yield from _repeat_jobs([replace(job, durability=Durability.LOCAL, holds_receipt=False) for job in jobs])


def _repeat_jobs(jobs: Sequence[NewJob]) -> Plan[None]:
    for queue, positions in _chunks(jobs, skip=()):
        yield from store_jobs(queue, [jobs[position] for position in positions])


def read_receipts(jobs: Sequence[NewJob]) -> Plan[dict[str, Stored]]:
    """Returns by receipt the answers that these jobs have got. It leaves out those that were never sent."""
    answers: dict[str, Stored] = {}
    for queue, positions in _chunks(jobs, skip=()):
        answers |= yield read_receipts_call(queue, [jobs[position].receipt for position in positions])
    return answers


def read_receipts_call(queue: str, receipts: Sequence[str]) -> Call[dict[str, Stored]]:
    """`read_receipts` for up to 1,000 jobs of one queue."""
    return script_call("read_receipts", queue, (), partial(_read_receipts, queue, receipts), list(receipts))


def _read_receipts(queue: str, receipts: Sequence[str], raw: Sequence[Any]) -> dict[str, Stored]:
    now_ms, *texts = raw
    answers = {}
    for receipt, text in zip(receipts, texts, strict=True):
        if text:
            answer, job_id = text.decode().split()
            answers[receipt] = Stored(Enqueued(job_id, queue, ResultCode(answer)), now_ms)
    return answers


def _chunks(jobs: Sequence[NewJob], *, skip: Container[int]) -> Iterator[tuple[str, list[int]]]:
    """Splits the positions of jobs by queue, and into chunks that fit into one call."""
    by_queue: dict[str, list[int]] = defaultdict(list)
    for position, job in enumerate(jobs):
        if position not in skip:
            by_queue[job.queue].append(position)
    for queue, positions in by_queue.items():
        chunk: list[int] = []
        size = 0
        for position in positions:
            length = len(jobs[position].payload)
            size += length
            if chunk and (len(chunk) == limits.MAX_BULK or size > limits.MAX_BULK_BYTES):
                yield queue, chunk
                chunk, size = [], length
            chunk.append(position)
        yield queue, chunk
