"""Sweeps a queue."""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from leaseforge.core.transitions.sweep.trimming import NOTHING_DROPPED, Dropped
from leaseforge.model import limits
from leaseforge.model.records import TracedTransition, read_traced_transitions
from leaseforge.store.call import Call, script_call


class PoisonJob(NamedTuple):
    """A job that a sweep made dead, because it lost its lease too often."""

    id: str
    type: str
    attempts: int


@dataclass(frozen=True, slots=True)
class SweepResult:
    """The result of a sweep.

    `next_due_ms` is the time until the next delayed job or schedule is due, None without one. `full` is true if the
    sweep reached a limit and should run again at once. `pending_forwards` counts the follow-ups and reports that wait
    for other queues.
    """

    recovered: int
    dead: int
    promoted: int
    trimmed: int
    next_due_ms: int | None
    full: bool
    pending_forwards: int = 0
    transitions: tuple[TracedTransition, ...] = ()
    due_schedules: tuple[str, ...] = ()
    is_check_due: bool = False
    poison: tuple[PoisonJob, ...] = ()
    dropped: Dropped = NOTHING_DROPPED


def sweep_call(
    queue: str,
    *,
    max_recoveries: int = limits.MAX_RECOVERIES,
    backoff_base_ms: int = 1_000,
    backoff_cap_ms: int = 60_000,
    spread: int = 1_000,
    lease_cap_ms: int = 10_000,
    limit: int = limits.SWEEP,
    trim_limit: int = limits.SWEEP_TRIM,
    recent_ms: int = limits.KEEP_RECENT_MS,
    rest_ms: int = 0,
) -> Call[SweepResult]:
    """Recovers, promotes and trims a limited number of jobs. Call it again at once while the result is `full`.

    `spread` (0 to 1000) distributes recovered jobs over up to half of their backoff, so that they do not all return at
    the same time. With `rest_ms`, it does nothing if another such sweep ran within this time and left nothing due.

    Send the same call again until it is answered: its result then has the poison jobs of all tries. After an answer,
    create a new call.
    """
    return script_call(
        "sweep",
        queue,
        (
            ("limit", limit),
            ("max_recoveries", max_recoveries),
            ("backoff_base_ms", backoff_base_ms),
            ("backoff_cap_ms", backoff_cap_ms),
            ("spread", spread),
            ("lease_cap_ms", lease_cap_ms),
            ("trim_limit", trim_limit),
            ("recent_ms", recent_ms),
            ("age_ms", limits.KEEP_ENDED_MS),
            ("keep", limits.KEEP_ENDED),
            ("call_id", secrets.token_hex(8)),
            ("rest_ms", rest_ms),
        ),
        _read_sweep,
    )


def check_idle_call(queue: str) -> Call[bool]:
    """Returns whether the next sweep of a queue can be left out."""
    return script_call("check_idle", queue, (), bool)


def _read_sweep(raw: Sequence[Any]) -> SweepResult:
    recovered, dead, promoted, trimmed, due_ms, full, pending_forwards = raw[:7]
    next_due_ms = None if due_ms < 0 else due_ms
    due_schedules = tuple(name.decode(errors="replace") for name in raw[7])
    return SweepResult(
        recovered,
        dead,
        promoted,
        trimmed,
        next_due_ms,
        bool(full),
        pending_forwards,
        read_traced_transitions(raw, 11),
        due_schedules,
        bool(raw[8]),
        tuple(PoisonJob(row[0].decode(errors="replace"), row[1].decode(errors="replace"), row[2]) for row in raw[9]),
        Dropped(*raw[10]),
    )
