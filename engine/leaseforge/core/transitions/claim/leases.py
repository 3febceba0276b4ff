"""Calls that renew a lease, and store progress and log lines under it."""

from collections.abc import Sequence

from leaseforge.common.text import truncate
from leaseforge.model import limits
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call, read_result_code, script_call

LEASE_LOST = "lease_lost"
"""Error kind of an attempt whose worker did not renew the lease."""
HELD_GIL = "held_gil"
"""The same, because a task held Python's global interpreter lock. Also a reason of dead jobs."""


def renew_call(queue: str, *, lease_ms: int, leases: Sequence[tuple[str, str]]) -> Call[tuple[ResultCode, ...]]:
    """Renews up to 200 leases, given as (job id, token).

    Each result is ok, cancelled (renewed, but the handler should stop), already_done or fenced.
    """
    if not 0 < len(leases) <= limits.CHUNK:
        raise ValueError(f"renew takes 1 to {limits.CHUNK} leases, not {len(leases)}")
    return script_call(
        "renew",
        queue,
        (("lease_ms", lease_ms),),
        lambda raw: tuple(ResultCode(code.decode()) for code in raw),
        [value for lease in leases for value in lease],
    )


def explain_loss(queue: str, leases: Sequence[tuple[str, str]], *, kind: str, message: str) -> Call[int]:
    """Records in the history why up to 200 attempts, given as (job id, token), lost their leases.

    `kind` is HELD_GIL or LEASE_LOST. Returns how many of the attempts had lost their lease.
    """
    if not 0 < len(leases) <= limits.CHUNK:
        raise ValueError(f"explain_loss takes 1 to {limits.CHUNK} leases, not {len(leases)}")
    return script_call(
        "explain_loss",
        queue,
        (("kind", kind), ("message", truncate(message, limits.MAX_MESSAGE_BYTES))),
        int,
        [value for lease in leases for value in lease],
    )


def confirm_start_call(queue: str, job_id: str, token: str) -> Call[ResultCode]:
    """Notes that a deferred job starts: ok or fenced. Until then, a lost lease does not count against it."""
    return script_call("confirm_start", queue, (("id", job_id), ("token", token)), read_result_code)


def progress_call(
    queue: str,
    job_id: str,
    token: str,
    *,
    percent: int | None = None,
    note: str = "",
    task_state: bytes = b"",
    error_args: bytes = b"",
) -> Call[ResultCode]:
    """Stores what a running job has reported: ok, cancelled (the handler should stop) or fenced."""
    if percent is not None and not 0 <= percent <= 100:
        raise ValueError(f"progress is from 0 to 100 percent, not {percent}")
    progress = "" if percent is None else f"{percent} {truncate(note, limits.MAX_PROGRESS_NOTE_BYTES)}".strip()
    reported = (("progress", progress), ("task_state", task_state), ("error_args", error_args))
    return script_call("progress", queue, (("id", job_id), ("token", token), *reported), read_result_code)


def log_call(queue: str, job_id: str, token: str, *, first: int, lines: Sequence[str]) -> Call[ResultCode]:
    """Adds lines to the log of a running job: ok, cancelled (the handler should stop) or fenced.

    `first` is the number of the first line within the attempt, from 1. A number that is already stored is skipped.
    """
    if not 0 < len(lines) <= limits.MAX_LOG_LINES or first < 1:
        raise ValueError(f"a call logs 1 to {limits.MAX_LOG_LINES} lines")
    return script_call(
        "log",
        queue,
        (("id", job_id), ("token", token), ("first", first)),
        read_result_code,
        [truncate(line, limits.MAX_LOG_LINE_BYTES) for line in lines],
    )
