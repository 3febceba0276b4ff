"""Response types for the state of the system."""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import UNSET, Struct, UnsetType

from leaseforge.features.journal.lag import JournalLag
from leaseforge.store.server_report import find_fullest, used_memory
from leaseforge_control.incidents.model import Incident


class Version(Struct, frozen=True):
    """Versions to include in a bug report."""

    version: str
    python: str
    environment: str


class Stats(Struct, frozen=True):
    """Totals over all queues and workers.

    `enqueued` and `completed` count since the start of the installation. `processing`, `delayed` (scheduled and
    retrying) and `dead` are current numbers of jobs.
    """

    enqueued: int
    processing: int
    delayed: int
    completed: int
    dead: int

    queues: int
    paused_queues: int
    counts: dict[str, int]
    totals: dict[str, int]
    workers: int
    slots: int


class Health(Struct, frozen=True):
    """State of this process and of its connection to Redis (`ok`, `read-only` or `unreachable`).

    `journal` is `failing` while this server cannot copy jobs to Postgres, otherwise it is missing.
    """

    status: str
    redis: str
    journal: str | UnsetType = UNSET


class RedisHealth(Struct, frozen=True):
    """State of Redis; in a cluster, of the fullest primary. `memory_limit_bytes` is null without a limit.

    `appendonly` and `maxmemory_policy` show an unsafe setting if any primary has one.
    """

    version: str
    latency_ms: float
    memory_bytes: int
    memory_limit_bytes: int | None
    clients: int
    appendonly: bool
    maxmemory_policy: str


class JournalHealth(Struct, frozen=True):
    """State of the Postgres journal.

    `when_full` is `refuse` or `accept`, or null while the journal is off. `behind_seconds` is the age of the oldest of
    the `waiting_changes` that Postgres does not have. `error` says why this server cannot copy jobs.
    """

    when_full: str | None
    waiting_changes: int
    behind_seconds: float
    error: str | None


class Finding(Struct, frozen=True):
    """An open incident. `kind` is stable and meant for programs. `key` identifies it for as long as it lasts."""

    key: str
    kind: str
    detail: str
    queue: str | None = None
    worker: str | None = None


class SystemHealth(Struct, frozen=True):
    """`status` is `ok` or `degraded`. `findings` has the first 100 of `findings_total` problems."""

    status: str
    redis: RedisHealth
    journal: JournalHealth
    findings: list[Finding]
    findings_total: int


class Alive(Struct, frozen=True):
    """State of this process, without Redis. `loops` names the background loops that keep crashing."""

    status: str
    loops: list[str] | UnsetType = UNSET


def finding(incident: Incident) -> Finding:
    """Describes an incident, without job data."""
    detail = f"{incident.title}. {incident.cause}"
    return Finding(incident.key, incident.kind, detail, incident.queue or None, incident.worker or None)


def redis_health(infos: Sequence[Mapping[str, Any]], *, latency_ms: float) -> RedisHealth:
    """Reads the relevant values of each primary's INFO. Missing values count as healthy."""
    info = find_fullest(infos)
    policies = {str(each.get("maxmemory_policy", "noeviction")) for each in infos}
    return RedisHealth(
        version=str(info.get("redis_version", "unknown")),
        latency_ms=latency_ms,
        memory_bytes=used_memory(info),
        memory_limit_bytes=_int(info.get("maxmemory")) or None,
        clients=_int(info.get("connected_clients")),
        appendonly=all(str(each.get("aof_enabled", "1")) != "0" for each in infos),
        maxmemory_policy=min(policies - {"noeviction"}, default="noeviction"),
    )


def journal_health(lag: JournalLag, *, error: str) -> JournalHealth:
    """Describes the journal. `error` says why this server cannot copy jobs, or is empty."""
    return JournalHealth(
        when_full=lag.when_full or None,
        waiting_changes=lag.waiting,
        behind_seconds=round(lag.behind_s, 3),
        error=error or None,
    )


def _int(value: object) -> int:
    return value if isinstance(value, int) else 0
