"""Reports the queues that dropped something in the last hour because Redis was short of memory."""

from collections.abc import Iterator, Sequence
from typing import Any

from leaseforge.common.text import plural
from leaseforge.core.queries.queues import QueueInfo, read_each
from leaseforge.core.transitions.sweep.trimming import NOTHING_DROPPED, Dropped
from leaseforge.features.statistics.history import BucketSize
from leaseforge.model.records import int_or_zero
from leaseforge.store.call import Call, Plan, script_call
from leaseforge_control.incidents.model import Incident, Signals
from leaseforge_control.incidents.storage_rules import MEMORY_ADVICE, SEE_SYSTEM

WINDOW_S = 3600
_COUNTERS = ("details_dropped", "trimmed_early")


def count_dropped(queues: Sequence[QueueInfo]) -> Plan[dict[str, Dropped]]:
    """Returns the counts of the queues that dropped something. Reads nothing for a queue that never did."""
    names = [queue.name for queue in queues if any(map(queue.totals.get, _COUNTERS))]
    counts = yield from read_each(names, _dropped_call, lambda *_: NOTHING_DROPPED)
    return {name: dropped for name, dropped in zip(names, counts, strict=True) if any(dropped)}


def check_dropped(signals: Signals) -> Iterator[Incident]:
    """Yields one incident for each such queue."""
    for queue, dropped in signals.dropped.items():
        losses = ["earlier attempts, log lines or tracebacks"] if dropped.details else []
        if dropped.completed:
            losses.append(plural(dropped.completed, "completed job"))
        cause = f"In the last hour, it dropped {', and '.join(losses)}. {MEMORY_ADVICE}"
        yield Incident("memory_short", f"Redis is short of memory for {queue}", cause, SEE_SYSTEM, queue=queue)


def _dropped_call(queue: str) -> Call[Dropped]:
    def read(raw: Sequence[Any]) -> Dropped:
        rows = [row for row in raw[1] if row]
        return Dropped(sum(int_or_zero(row[0]) for row in rows), sum(int_or_zero(row[1]) for row in rows))

    step = int(BucketSize.FIVE_MINUTES)
    args = (("step", step), ("buckets", WINDOW_S // step), ("ago_s", 0))
    return script_call("read_statistics", queue, args, read, _COUNTERS)
