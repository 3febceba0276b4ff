"""The data of the system page."""

import platform
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.features.journal.lag import JournalLag
from leaseforge.features.statistics.memory import MemoryUse
from leaseforge.store.server_check import Finding, check_replicas
from leaseforge.store.server_report import ServerReport, SlowCall
from leaseforge_control.incidents.model import Incident
from leaseforge_control.incidents.storage_rules import SEE_SYSTEM
from leaseforge_control.live.snapshot import Snapshot

MAX_SLOW_ROWS = 20


@dataclass(frozen=True, slots=True)
class SlowRow:
    """The slow calls of one script or command on one server."""

    name: str
    server: str
    count: int
    longest_ms: float
    last_at: datetime


@dataclass(frozen=True, slots=True)
class SystemPage:
    """`slow_calls` is None if the Redis user may not read the slow log."""

    incidents: Sequence[Incident]
    servers: Sequence[ServerReport]
    journal: JournalLag
    slow_calls: Sequence[SlowRow] | None
    memory_use: Sequence[MemoryUse] = ()
    python_version: str = platform.python_version()

    @staticmethod
    def check_failover(server: ServerReport) -> Finding | None:
        """Says whether a failover can lose accepted jobs. None without replicas, or while Redis rejects writes."""
        if server.role != "master" or not server.replicas or server.has_too_few_replicas:
            return None
        return check_replicas(server.replicas, server.replicas_in_sync, is_wait_refused=server.is_wait_refused)


def system_page(snapshot: Snapshot, servers: Sequence[ServerReport], journal: JournalLag) -> SystemPage:
    """Builds the page."""
    incidents = [incident for incident in snapshot.incidents if incident.action == SEE_SYSTEM]
    has_slow_log = any(server.slow is not None for server in servers)
    return SystemPage(incidents, servers, journal, _slow_rows(servers) if has_slow_log else None)


def _slow_rows(servers: Sequence[ServerReport]) -> list[SlowRow]:
    grouped: defaultdict[tuple[str, str], list[SlowCall]] = defaultdict(list)
    for server in servers:
        for call in server.slow or ():
            grouped[call.what, server.address].append(call)
    rows = [
        SlowRow(name, address, len(calls), max(call.took_ms for call in calls), max(call.at for call in calls))
        for (name, address), calls in grouped.items()
    ]
    return sorted(rows, key=lambda row: -row.longest_ms)[:MAX_SLOW_ROWS]
