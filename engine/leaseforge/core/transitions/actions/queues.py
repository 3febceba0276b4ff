"""Actions of operators on queues: pause, resume, purge, configure and forgive a debt.

A function that ends in `_call` runs one script. The others check their arguments and raise errors.
Each waits for a replica, so that a failover does not undo it.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import RESTORABLE, DeleteOptions
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.model import limits
from leaseforge.model.errors import (
    BadInput,
    FieldProblem,
    QueueNotFound,
)
from leaseforge.model.keys import SYSTEM
from leaseforge.model.mistakes import warn
from leaseforge.model.names import check_queue_name
from leaseforge.model.queue_limits import LIMIT_NAMES, check_limits
from leaseforge.model.schedule import to_unix_ms
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import check_option, check_reason
from leaseforge.store.call import Call, Plan, read_result_code, replicated, script_call

_MAX_HOLD_CALLS = 1000
"""A pause looks at the first 200,000 ready jobs, so that it ends within seconds. Claims hold the others."""


def pause_call(
    queue: str, until_ms: int = 0, user: str = "", *, may_shorten: bool = True, reason: str = ""
) -> Call[ResultCode]:
    """Pauses a queue: ok, already_done or not_found."""
    args = (("until_ms", until_ms), ("user", user), ("may_shorten", int(may_shorten)), ("reason", reason))
    return script_call("pause", queue, args, read_result_code)


def resume_call(queue: str) -> Call[ResultCode]:
    """Resumes a queue: ok, already_done or not_found."""
    return script_call("resume", queue, (), read_result_code)


def pause_key_call(
    queue: str, key: str, until_ms: int = 0, user: str = "", *, may_shorten: bool = True, reason: str = ""
) -> Call[ResultCode]:
    """Pauses a key: ok, already_done, not_found, or refused if too many keys are paused."""
    args = (("key", key), ("until_ms", until_ms), ("user", user), ("limit", limits.MAX_PAUSED_KEYS))
    options = (("may_shorten", int(may_shorten)), ("reason", reason))
    return script_call("pause_key", queue, (*args, *options), read_result_code)


def hold_paused_call(queue: str, skip: int = 0) -> Call[int]:
    """Holds the jobs of paused keys among 200 ready jobs. Returns the next `skip`, or -1 after the last job."""
    return script_call("hold_paused", queue, (("skip", skip),), int)


def resume_key_call(queue: str, key: str) -> Call[ResultCode]:
    """Resumes a key: ok, already_done or not_found."""
    return script_call("resume_key", queue, (("key", key),), read_result_code)


@dataclass(frozen=True, slots=True)
class Purged:
    """The number of jobs a purge deleted, and how many of them can be restored. A repeated request continues both."""

    removed: int
    restorable: int


@dataclass(frozen=True, slots=True)
class PurgedChunk:
    """The number of removed jobs, and the position of the next chunk. `score` is '' after the last one."""

    removed: int
    score: str
    skip: int
    total: Purged


def purge_call(
    queue: str,
    *,
    sequence: int,
    as_of_ms: int,
    score: str = "-inf",
    skip: int = 0,
    options: DeleteOptions = RESTORABLE,
) -> Call[PurgedChunk]:
    """Deletes up to 200 of the jobs that were ready or held at `as_of_ms` (Redis time)."""
    return script_call(
        "purge",
        queue,
        (("sequence", sequence), ("as_of_ms", as_of_ms), ("score", score), ("skip", skip), *options.args()),
        lambda raw: PurgedChunk(raw[0], raw[1].decode(), raw[2], Purged(*raw[3:])),
    )


def purge_dead_call(
    queue: str, *, before_ms: int, skip: int = 0, options: DeleteOptions = RESTORABLE
) -> Call[tuple[int, ...]]:
    """Deletes up to 200 jobs that died before `before_ms` (Redis time).

    Returns the number of entries read, and of restored jobs that the next call must `skip`. Then follow the numbers of
    `Purged`. Some entries may belong to jobs that are not dead.
    """
    return script_call(
        "purge_dead",
        queue,
        (("before_ms", before_ms), ("limit", limits.CHUNK), *options.args(), ("skip", skip)),
        tuple,
    )


def pin_purge_call(request: str, cutoff: Sequence[int]) -> Call[list[int]]:
    """Returns the cutoff that this purge request had first, within 24 hours."""
    args = (("request", request), ("cutoff", json.dumps(cutoff)))
    return replicated(script_call("pin_purge", SYSTEM, args, json.loads))


def check_pause_end(until_ms: int, now_ms: int) -> None:
    """Raises BadInput unless a pause may end at this time."""
    if not 0 < until_ms - now_ms <= limits.MAX_PAUSE_MS:
        raise BadInput([FieldProblem("until", "must be in the future, and within a year")])


def pause_queue(
    queue: str,
    *,
    key: str | None = None,
    until: datetime | None = None,
    user: str = "",
    reason: str = "",
    may_shorten: bool = True,
) -> Plan[ResultCode]:
    """Stops claims from a queue or of one of its keys, until a time if given: ok or already_done.

    Without `may_shorten`, an existing pause with a later end or no end stays. Raises BadInput, QueueNotFound.
    """
    queue, reason, until_ms = check_queue_name(queue), check_reason(reason), 0
    if until is not None:
        until_ms = to_unix_ms(until, "until")
        check_pause_end(until_ms, (yield from get_queue(queue)).as_of_ms)
    if key is None:
        result = yield from replicated(pause_call(queue, until_ms, user, may_shorten=may_shorten, reason=reason))
        return _check_found(queue, result)
    call = pause_key_call(queue, check_option("key", key), until_ms, user, may_shorten=may_shorten, reason=reason)
    result = _check_found(queue, (yield from replicated(call)))
    if result is ResultCode.REFUSED:
        message = f"cannot be paused: {queue} has {limits.MAX_PAUSED_KEYS} paused keys. Resume one, or pause the queue"
        raise BadInput([FieldProblem("key", message)])
    skip = 0
    for _ in range(_MAX_HOLD_CALLS):
        if (skip := (yield from hold_paused_call(queue, skip))) < 0:
            break
    return result


def resume_queue(queue: str, *, key: str | None = None) -> Plan[ResultCode]:
    """Ends the pause of a queue or of one of its keys: ok or already_done. Raises BadInput, QueueNotFound."""
    name = check_queue_name(queue)
    result = yield from replicated(
        resume_call(name) if key is None else resume_key_call(name, check_option("key", key))
    )
    return _check_found(queue, result)


def purge_queue(queue: str, *, sequence: int, as_of_ms: int, options: DeleteOptions = RESTORABLE) -> Plan[Purged]:
    """Deletes the jobs that were ready or held when the operator read `QueueInfo.sequence` and `QueueInfo.as_of_ms`.

    Newer jobs stay. Safe to repeat.
    """
    check_queue_name(queue)
    # Claims shift the entries while a pass runs, so it may miss some. Repeat until a pass finds none.
    while True:
        removed, total = yield from _purge_pass(queue, sequence, as_of_ms, options)
        if not removed:
            return total


def purge_dead_jobs(queue: str, *, before_ms: int, options: DeleteOptions = RESTORABLE) -> Plan[Purged]:
    """Deletes the jobs that died before `before_ms` (Redis time). Safe to repeat. Raises QueueNotFound."""
    yield from get_queue(queue)
    skip = 0
    while True:
        call = purge_dead_call(queue, before_ms=before_ms, skip=skip, options=options)
        entries, kept, removed, restorable = yield from replicated(call)
        skip += kept
        if entries < limits.CHUNK:
            return Purged(removed, restorable)


def configure_queue(queue: str, changes: Mapping[str, float | None]) -> Plan[ResultCode]:
    """Changes a queue's limits. `changes` maps fields of `QueueLimits` to a new value, or to None to clear the limit.

    Creates an unknown queue, so that the limits apply from its first job on. Raises BadInput, TooManyQueues.
    """
    call = configure_call(queue, changes)
    yield from register_queue(queue)
    if (yield from replicated(call)):
        warn(f"The burst of queue {queue} has no effect, because the queue has no rate. Set its rate too")
    # A queue takes the setting of the journal only when it exists.
    yield from register_queue(queue, after_first_job=True)
    return ResultCode.OK


def configure_call(queue: str, changes: Mapping[str, float | None]) -> Call[bool]:
    """Stores the limits of a registered queue. The reply is true if a new burst has no rate. Raises BadInput."""
    checked_changes = check_limits(changes)
    values = [_format_limit(checked_changes[name]) if name in checked_changes else "~" for name in LIMIT_NAMES]
    args = tuple(zip(LIMIT_NAMES, values, strict=True))
    return script_call("configure", check_queue_name(queue), args, bool)


def forgive_debt(queue: str, *, key: str | None = None) -> Plan[ResultCode]:
    """Forgives the debt of a queue or of one of its keys: ok or already_done. Raises BadInput, QueueNotFound."""
    call = forgive_debt_call(check_queue_name(queue), "" if key is None else check_option("key", key))
    return _check_found(queue, (yield from replicated(call)))


def forgive_debt_call(queue: str, key: str = "") -> Call[ResultCode]:
    """Forgives a debt: ok, already_done or not_found."""
    return script_call("forgive_debt", queue, (("key", key),), read_result_code)


def _purge_pass(queue: str, sequence: int, as_of_ms: int, options: DeleteOptions) -> Plan[tuple[int, Purged]]:
    """Returns the number of jobs that this pass has removed, and the counts of the whole purge."""
    removed, score, skip = 0, "-inf", 0
    while True:
        call = purge_call(queue, sequence=sequence, as_of_ms=as_of_ms, score=score, skip=skip, options=options)
        chunk = yield from replicated(call)
        removed += chunk.removed
        score, skip = chunk.score, chunk.skip
        if not score:
            return removed, chunk.total


def _check_found(queue: str, result: ResultCode) -> ResultCode:
    if result is ResultCode.NOT_FOUND:
        raise QueueNotFound(queue)
    return result


def _format_limit(value: float | None) -> str:
    return "" if value is None else f"{value:.6f}".rstrip("0").rstrip(".")
