"""Warns before dead jobs fill Redis. They stay until someone removes them or sets a limit."""

from collections.abc import Collection, Iterator, Sequence

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.statistics.memory import estimate_memory
from leaseforge.model.states import JobState
from leaseforge.store.call import Plan
from leaseforge.store.server_report import ServerReport
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import Action, Incident, Signals, jobs_unit, search_path

DEAD_JOBS_PILE_UP = "dead_jobs_pile_up"
MANY_DEAD_JOBS = 100_000
WARNING_SHARE = 0.2
CRITICAL_SHARE = 0.5


def measure_dead_jobs(queues: Sequence[QueueInfo], servers: Sequence[ServerReport]) -> Plan[dict[str, int]]:
    """Estimates the bytes of each queue's dead jobs. Reads nothing while Redis is too empty for them to matter."""
    if not any(report.memory and (report.memory.share or 0) >= WARNING_SHARE for report in servers):
        return {}
    names = [queue.name for queue in queues if queue.counts[JobState.DEAD]]
    return {use.queue: use.size for use in (yield from estimate_memory(names, [JobState.DEAD]))}


def check_dead_jobs(queues: Sequence[QueueInfo], signals: Signals) -> Iterator[Incident]:
    """Yields an incident for each queue with very many dead jobs, and for the largest if all take too much memory."""
    growing = [queue for queue in queues if _can_grow(queue)]
    sizes = {queue.name: signals.dead_bytes.get(queue.name, 0) for queue in growing}
    share = _find_share(sizes.values(), signals.servers)
    largest = max(growing, key=lambda queue: sizes[queue.name], default=None)
    for queue in growing:
        count = queue.counts[JobState.DEAD]
        is_large = queue is largest and share >= WARNING_SHARE
        has_limit = queue.limits.dead_keep is not None or queue.limits.dead_keep_ms is not None
        if is_large or (count > MANY_DEAD_JOBS and not has_limit):
            usage = f"Dead jobs take about {share:.0%} of the memory of Redis. " if is_large else ""
            yield Incident(
                DEAD_JOBS_PILE_UP,
                f"Dead jobs pile up in {queue.name}",
                f"{usage}A full Redis refuses new jobs. Retry or delete them, or limit them in the queue's settings.",
                Action("See errors", search_path("/failed", queue=queue.name), Permission.DLQ_READ),
                is_critical=is_large and share >= CRITICAL_SHARE,
                queue=queue.name,
                count=count,
                unit=jobs_unit(count, "dead"),
            )


def _can_grow(queue: QueueInfo) -> bool:
    count, limit = queue.counts[JobState.DEAD], queue.limits.dead_keep
    return count > 0 and (limit is None or count < limit)


def _find_share(sizes: Collection[int], servers: Sequence[ServerReport]) -> float:
    """The share of `maxmemory` that dead jobs take. In a cluster, each queue must also fit on one server."""
    limits = [report.memory.limit for report in servers if report.memory and report.memory.limit]
    return max(sum(sizes) / sum(limits), max(sizes) / max(limits)) if sizes and limits else 0
