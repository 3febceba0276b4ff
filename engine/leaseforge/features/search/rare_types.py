"""Narrows the sets of a search to the few jobs of its types. collect_type.lua keeps the result for later searches."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

from leaseforge.features.search.sets import JobSet
from leaseforge.model import limits
from leaseforge.model.keys import queue_key
from leaseforge.store.call import Call, Pipeline, Plan, script_call

MAX_COLLECTED = 2_000_000
"""Entries that one page may check for their type. Each takes Redis about two microseconds."""
_JOBS_PER_CALL = 1000
_CALLS_AT_ONCE = 10
"""Other clients of Redis may have to wait for all calls of a round trip."""
_Position = tuple[bytes, bytes]


@dataclass(frozen=True, slots=True)
class Progress:
    """The size of a subset, and where to continue. `position` is None when the subset is complete."""

    size: int
    position: _Position | None


def can_narrow(sets: Sequence[JobSet], budget: int) -> bool:
    """Returns whether the sets have more than `budget` jobs, but few enough of the searched types."""
    counts = [job_set.of_types for job_set in sets]
    is_few = None not in counts and sum(filter(None, counts)) <= limits.MAX_SEARCHED
    return is_few and budget < sum(job_set.size for job_set in sets) <= MAX_COLLECTED


def narrow_to_types(sets: Sequence[JobSet], types: Sequence[str]) -> Plan[Sequence[JobSet]]:
    """Returns the subsets with the jobs of these types, or `sets` if Redis does not let this user write them."""
    wanted = [(job_set, job_type) for job_set in sets for job_type in types]
    calls = {key: collect_type_call(*key) for key in wanted}
    next_calls, checked, sizes = dict(calls), 0, {}
    while next_calls:
        for key, progress in zip(next_calls, (yield from Pipeline(list(next_calls.values()))), strict=True):
            if progress is None or checked > 2 * MAX_COLLECTED:
                return sets
            if progress.position is None:
                sizes[key] = progress.size
                del calls[key]
            else:
                calls[key] = collect_type_call(*key, _JOBS_PER_CALL, progress.position)
        next_calls = dict(islice(calls.items(), _CALLS_AT_ONCE))
        checked += len(next_calls) * _JOBS_PER_CALL
    return [replace(job_set, size=size, only_type=job_type) for (job_set, job_type), size in sizes.items() if size]


def collect_type_call(
    job_set: JobSet, job_type: str, limit: int = 0, after: _Position = (b"", b"")
) -> Call[Progress | None]:
    """One call of collect_type.lua. The reply is None if the subset cannot be written."""

    def read(raw: Sequence[Any] | None) -> Progress | None:
        return Progress(raw[0], (raw[1], raw[2]) if raw[1:] else None) if raw else None

    args = (("state", job_set.name), ("type", job_type), ("limit", limit), ("score", after[0]), ("member", after[1]))
    return script_call("collect_type", job_set.queue, args, read, set=queue_key(job_set.queue, job_set.name))
