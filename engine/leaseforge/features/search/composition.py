"""Reads the composition of a queue: exact counts by type; tags, keys, creators and priorities from a random sample."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.core.queries.queues import get_queue
from leaseforge.model import limits
from leaseforge.model.keys import queue_key
from leaseforge.model.records import int_or_zero, read_tags
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Plan, script_call

SAMPLE_SIZE = 400
"""With this many jobs, a share is within 5 percentage points in 19 of 20 samples."""
MAX_SHARES = 20
RECENT_TYPE_MS = 7 * 86_400_000


@dataclass(frozen=True, slots=True)
class Share:
    """The jobs that have one value. `fraction` is from 0 to 1."""

    value: str
    count: int
    fraction: float


@dataclass(frozen=True, slots=True)
class Composition:
    """The 20 most frequent values of each kind among a queue's jobs in one state. `tags` include search fields.

    `types` are exact. The others are estimates if `sampled` is less than `total`.
    """

    queue: str
    state: JobState
    total: int
    sampled: int
    types: tuple[Share, ...]
    tags: tuple[Share, ...]
    creators: tuple[Share, ...]
    priorities: tuple[Share, ...]
    keys: tuple[Share, ...] = ()


def get_composition(queue: str, state: JobState = JobState.READY) -> Plan[Composition]:
    """The composition of a queue's jobs in one state. Raises QueueNotFound."""
    yield from get_queue(queue)
    return (yield from composition_call(queue, state))


def composition_call(queue: str, state: JobState) -> Call[Composition]:
    """Does the same for a queue that is known to exist."""

    def read(raw: Sequence[Any]) -> Composition:
        total, type_counts, sample = raw
        types = {name.decode(errors="replace"): count for name, count in type_counts}
        tags = Counter(tag for given, derived, *_ in sample for tag in {*read_tags(given), *read_tags(derived)})
        creators = Counter(creator.decode(errors="replace") for _, _, creator, *_ in sample if creator)
        priorities = Counter(str(int_or_zero(priority)) for _, _, _, priority, _ in sample)
        keys = Counter(key.decode(errors="replace") for *_, key in sample if key)
        return Composition(
            queue=queue,
            state=state,
            total=total,
            sampled=len(sample),
            types=_shares(types, total, total),
            tags=_shares(tags, len(sample), total),
            creators=_shares(creators, len(sample), total),
            priorities=_shares(priorities, len(sample), total),
            keys=_shares(keys, len(sample), total),
        )

    return script_call(
        "read_composition", queue, (("state", state.value), ("limit", SAMPLE_SIZE)), read, set=queue_key(queue, state)
    )


def job_types_call(queue: str) -> Call[list[str]]:
    """Reads the sorted names of the types that have unfinished jobs in a queue, or ran there in the last week."""
    args = (("within_ms", RECENT_TYPE_MS), ("limit", limits.MAX_SEARCHED))
    return script_call("read_job_types", queue, args, lambda raw: sorted({n.decode(errors="replace") for n in raw}))


def _shares(counts: Mapping[str, int], counted: int, total: int) -> tuple[Share, ...]:
    # A value that a sample has once may be unique, like an order number. Scaling it up would invent jobs.
    minimum = 1 if counted == total else 2
    largest = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:MAX_SHARES]
    return tuple(
        Share(value, round(count * total / counted), count / counted)
        for value, count in largest
        if counted and count >= minimum
    )
