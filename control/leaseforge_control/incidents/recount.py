"""Updates the counts of failing job types for each snapshot, so that an incident agrees with the rest of its page.

The other signals are too costly for that, and are some seconds old.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.counts import counters_call
from leaseforge.features.statistics.attempts import attempts_call
from leaseforge.model.decoding import int_or_zero, read_fields
from leaseforge.model.jobs import JobState
from leaseforge.store.call import Plan
from leaseforge_control.incidents.model import FailingType
from leaseforge_control.live.snapshot import Snapshot

FailingTypes = Mapping[tuple[str, str], FailingType]


def recount_failing_types(failing: FailingTypes, snapshot: Snapshot) -> Plan[FailingTypes]:
    """Reads their attempts and retrying jobs again. A type keeps its counts if they cannot be read."""
    types: defaultdict[str, list[str]] = defaultdict(list)
    for queue, job_type in failing:
        types[queue].append(job_type)
    attempts = yield from read_each(list(types), lambda queue: attempts_call(queue, types[queue]), lambda *_: [])
    counters = yield from read_each(list(types), counters_call, lambda *_: None)
    updated = dict(failing)
    for queue, attempts_by_type, fields in zip(types, attempts, counters, strict=True):
        if fields is None:
            continue
        retrying = _count_retrying(fields, snapshot.total(JobState.RETRYING, queue))
        for name, each in zip(types[queue], attempts_by_type, strict=False):
            updated[queue, name] = replace(failing[queue, name], attempts=each, retrying=retrying.get(name, 0))
    return updated


def _count_retrying(fields: Sequence[bytes], total: int) -> dict[str, int]:
    """If only one type has retrying jobs, it gets the snapshot's `total`, which was read a moment earlier."""
    counts = {
        field.removeprefix("retrying:"): int_or_zero(count)
        for field, count in read_fields(fields).items()
        if field.startswith("retrying:")
    }
    return dict.fromkeys(counts, total) if len(counts) == 1 else counts
