"""Counts the jobs that expired in the last hour, and reports job types that mostly expire."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.statistics.history import BucketSize, get_throughput, get_type_statistics
from leaseforge.model.errors import WrongKeyType
from leaseforge.store.call import Plan
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import Action, Expired, Incident, Signals, search_path

WINDOW_S = 3600
MANY_EXPIRED = 20
_OTHER_TYPES = "other"
"""The name under which statistics count the job types beyond their limit."""


def count_expired(queues: Sequence[QueueInfo]) -> Plan[dict[str, Expired]]:
    """Returns the counts of the queues with expired jobs. Reads nothing for a queue in which none ever expired."""
    found = {}
    for name in (queue.name for queue in queues if queue.totals.get("expired")):
        with suppress(WrongKeyType):
            hour = yield from get_throughput(seconds=WINDOW_S, step=BucketSize.FIVE_MINUTES, queue=name)
            if count := sum(point.expired for point in hour.points):
                types = (yield from get_type_statistics(name, seconds=WINDOW_S)) if count >= MANY_EXPIRED else []
                found[name] = Expired(count, types)
    return found


def check_expiry(signals: Signals) -> Iterator[Incident]:
    """Yields one incident for each job type of which many jobs, and over half of the ended ones, expired."""
    for queue, expired in signals.expired.items():
        for statistics in expired.types:
            count, ended = statistics.expired, statistics.expired + statistics.completed + statistics.dead
            if count >= MANY_EXPIRED and count > ended / 2:
                terms = {} if statistics.type == _OTHER_TYPES else {"type": statistics.type}
                path = search_path("/jobs", queue=queue, **terms, state="expired")
                yield Incident(
                    "jobs_expired",
                    f"Most {statistics.type} jobs expire",
                    f"{count:,} of {ended:,} did not start or retry in time in {queue}.",
                    Action("See jobs", path, Permission.JOBS_READ),
                    queue=queue,
                    subject=statistics.type,
                    count=count,
                    unit="expired in an hour",
                )
