"""Updates the counts of failing job types for each snapshot, so that an incident agrees with the rest of its page.

The other signals are too costly for that, and are some seconds old.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace

from leaseforge.core.queries.error_groups import error_groups_call
from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.counts import counters_call
from leaseforge.features.statistics.attempts import attempts_call
from leaseforge.model.records import int_or_zero, read_fields
from leaseforge.model.states import JobState
from leaseforge.store.call import Plan
from leaseforge_control.incidents.model import Signals
from leaseforge_control.live.snapshot import Snapshot


def recount_failing_types(signals: Signals, snapshot: Snapshot) -> Plan[Signals]:
    """Reads their attempts, retrying jobs and dead jobs again. A type keeps its counts if they cannot be read."""
    failing = signals.failing_types
    types: defaultdict[str, list[str]] = defaultdict(list)
    for queue, job_type in failing:
        types[queue].append(job_type)
    attempts = yield from read_each(list(types), lambda queue: attempts_call(queue, types[queue]), lambda *_: [])
    counters = yield from read_each(list(types), counters_call, lambda *_: None)
    updated = dict(failing)
    for queue, attempts_by_type, fields in zip(types, attempts, counters, strict=True):
        if fields is None:
            continue
        retrying, dead = count_by_type(fields, JobState.RETRYING), count_by_type(fields, JobState.DEAD)
        if len(retrying) == 1:  # the page shows the snapshot's total, which was read a moment earlier
            retrying = dict.fromkeys(retrying, snapshot.total(JobState.RETRYING, queue))
        for name, each in zip(types[queue], attempts_by_type, strict=False):
            before = failing[queue, name]
            died = max(dead.get(name, 0) - before.outage.dead_before, 0)
            updated[queue, name] = replace(before, attempts=each, retrying=retrying.get(name, 0), died=died)
    signals = replace(signals, failing_types=updated)
    changed = {key for key in failing if updated[key].died != failing[key].died}
    return (yield from _reread_error_groups(signals, changed)) if changed else signals


def count_by_type(fields: Sequence[bytes], state: JobState) -> dict[str, int]:
    """Returns the number of jobs in one state by type. `fields` is the reply to `counters_call`."""
    return {
        field.removeprefix(f"{state}:"): int_or_zero(count)
        for field, count in read_fields(fields).items()
        if field.startswith(f"{state}:")
    }


def _reread_error_groups(signals: Signals, types: Collection[tuple[str, str]]) -> Plan[Signals]:
    """Updates the known groups of these types, also in `child_errors`, which compares groups by value."""
    keys: defaultdict[str, list[str]] = defaultdict(list)
    for group in signals.error_groups:
        if (group.queue, group.type) in types:
            keys[group.queue].append(group.key)
    replies = yield from read_each(list(keys), lambda queue: error_groups_call(queue, keys[queue]), lambda *_: [])
    by_key = {(group.queue, group.key): group for groups in replies for group in groups}
    latest = {group: by_key.get((group.queue, group.key), group) for group in signals.error_groups}
    child_errors = {latest[child]: latest[parent] for child, parent in signals.child_errors.items()}
    return replace(signals, error_groups=list(latest.values()), child_errors=child_errors)
