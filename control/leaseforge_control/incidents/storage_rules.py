"""The incidents of Redis and the Postgres journal."""

from collections import Counter
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from functools import partial

from leaseforge.store.server_check import CLOCK_SKEW_MS, RESTART_GUIDE
from leaseforge.store.server_report import MEMORY_HIGH, Persistence, ServerReport
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import Action, FailoverLoss, Incident, RestartLoss, Signals

FAILOVER_WINDOW = timedelta(hours=1)
JOURNAL_LATE_S = 60
MAX_NAMED_QUEUES = 5
RESTART_LOSS = "restart_loss"

MEMORY_ADVICE = "Raise maxmemory, delete unneeded jobs, or lower keep_result in your tasks."
SEE_SYSTEM = Action("See system", "/system", Permission.SYSTEM_READ)


def check_storage(signals: Signals) -> Iterator[Incident]:
    """Yields the incidents of the Postgres journal and of each Redis server."""
    if signals.journal_error:
        yield Incident("journal_failing", "The journal is failing", signals.journal_error, SEE_SYSTEM, is_critical=True)
    elif signals.journal.behind_s > JOURNAL_LATE_S:
        cause = f"If Redis fails now, the changes of the last {signals.journal.behind_s:,.0f} s are lost."
        yield Incident("journal_behind", "Postgres is behind", cause, SEE_SYSTEM)
    for report in signals.servers:
        yield from _check_server(report, report.address if len(signals.servers) > 1 else "")


def check_failovers(signals: Signals, now: datetime) -> Iterator[Incident]:
    """Yields the incidents of recent failovers, and of a recent restart that lost data."""
    return (incident for incident in signals.failovers if incident.since and now - incident.since < FAILOVER_WINDOW)


def describe_failover(report: ServerReport, loss: FailoverLoss | None, signals: Signals, now: datetime) -> Incident:
    """Says what is known to be lost, what is unknown, and what to do."""
    title = f"Redis failed over to {report.address if len(signals.servers) > 1 else 'a replica'}"
    is_critical = bool(loss and loss.has_lost_writes)
    advice = "Enqueue any missing jobs again."
    if signals.journal.is_on:
        advice = "The journal restores the jobs that reached Postgres. Enqueue any other missing jobs again."
    if loss and loss.missing_jobs and report.replicas_in_sync is not None and not report.is_wait_refused:
        advice = f"Clients wait for a replica by default, so most repeated these jobs or got an error. {advice}"
    return Incident(
        "failover",
        f"{title} and lost writes" if is_critical else title,
        f"{_describe_loss(loss)} {advice} Jobs that ran just before the failover may run twice.",
        SEE_SYSTEM,
        is_critical=is_critical,
        subject=report.promotion_id,
        since=now,
    )


def describe_restart(loss: RestartLoss, signals: Signals) -> Incident:
    """Names the queues that lost jobs. Their counters do not say how many of those were unfinished."""
    queues = ", ".join(loss.queues[:MAX_NAMED_QUEUES]) + (" and more" if loss.queues[MAX_NAMED_QUEUES:] else "")
    journal = " The journal restores the jobs that reached Postgres." if signals.journal.is_on else ""
    return Incident(
        RESTART_LOSS,
        "Redis came back empty" if loss.is_empty else "Redis restarted and lost data",
        f"It lost jobs of {queues}.{journal} Check that Redis has its disk and its append-only file.",
        SEE_SYSTEM,
        is_critical=True,
        since=loss.at,
        events=(loss.at.isoformat(),),
    )


def _describe_loss(loss: FailoverLoss | None) -> str:
    if loss is None:
        return "Its time and losses are unknown, because the server did not see the old primary."
    if not loss.has_lost_writes:
        return f"No loss seen. Writes after {loss.checked_until:%H:%M:%S} UTC could not be checked."
    start = f"after {loss.safe_until:%H:%M:%S} UTC" if loss.safe_until else "at an unknown time"
    period = f"The loss began {start}. The old primary was last seen at {loss.checked_until:%H:%M:%S} UTC."
    if not (count := sum(loss.missing_jobs.values())):
        return f"The lost writes may include jobs. {period}"
    queues = [f"{lost:,} in {name}" for name, lost in Counter(loss.missing_jobs).most_common(MAX_NAMED_QUEUES)]
    more = ", and more in other queues" if len(loss.missing_jobs) > len(queues) else ""
    jobs = "1 job" if count == 1 else f"{count:,} jobs"
    return f"Redis lost at least {jobs} ({', '.join(queues)}{more}). {period}"


def _check_server(report: ServerReport, address: str) -> Iterator[Incident]:
    name = f"Redis {address}".strip()
    warning = partial(Incident, action=SEE_SYSTEM, subject=address)
    critical = partial(warning, is_critical=True)
    memory = report.memory
    if report.role == "slave":
        cause = (
            "Its address leads to a replica. Jobs cannot be enqueued, start or end. Healthy workers may show as "
            "crashed. Finish the failover, or use the primary's address."
        )
        yield critical("read_only", f"{name} is read-only", cause)
    if report.has_too_few_replicas:
        cause = (
            "Too few replicas are in sync. Jobs cannot be enqueued, start or end. Healthy workers may show as crashed. "
            "Bring the replicas back, or lower min-replicas-to-write and risk losing jobs in a failover."
        )
        yield critical("replicas_missing", f"{name} rejects writes", cause)
    if memory and (memory.share or 0) >= MEMORY_HIGH:
        effect = "New jobs are being rejected." if (memory.share or 0) >= 1 else "At 100% new jobs are rejected."
        cause = f"{effect} {MEMORY_ADVICE}"
        yield critical("memory_high", f"{name} is {memory.share:.0%} full", cause)
    if memory and memory.policy not in ("noeviction", "unknown"):
        cause = f"Change maxmemory-policy from {memory.policy} to noeviction."
        yield critical("eviction", f"{name} may evict jobs", cause)
    if memory and memory.evicted:
        cause = "Jobs may be lost. CONFIG RESETSTAT resets this count."
        yield critical("keys_evicted", f"{name} evicted keys", cause, count=memory.evicted, unit="evicted")
    if report.persistence:
        yield from _check_disk(report.persistence, name, warning)
    if rejected := report.rejected:
        cause = "Raise maxclients. CONFIG RESETSTAT resets this count."
        yield warning("connections_rejected", f"{name} rejected connections", cause, count=rejected, unit="rejected")
    # The limit includes the latency, because a slow reply looks like clock skew.
    if (skew_ms := abs(report.clock_ahead_ms or 0)) >= CLOCK_SKEW_MS + report.latency_ms:
        cause = "Scheduled jobs may run early or late. Check the time service on both machines."
        yield warning("clock_skew", f"The clock of {name} differs by {skew_ms / 1000:,.0f} s", cause)


def _check_disk(disk: Persistence, name: str, warning: Callable[..., Incident]) -> Iterator[Incident]:
    if not disk.append_ok:
        cause = "Check its disk and its log. Free space before you stop Redis."
        yield warning("appendonly_failing", f"{name} cannot write its append-only file", cause, is_critical=True)
    if not disk.append_only:
        cause = "A restart loses all jobs since the last snapshot. Set appendonly to yes."
        yield warning("appendonly_off", f"{name} has no append-only file", cause)
    if not disk.snapshot_ok:
        yield warning("snapshot_failed", f"{name} could not save a snapshot", "Check its disk and its log.")
    if not disk.can_replay:
        cause = f"Its user default may not replay the append-only file. Before Redis starts again, {RESTART_GUIDE}."
        yield warning("replay_refused", f"{name} can lose data at a restart", cause, is_critical=True)
    if disk.dropped_writes:
        cause = f"Read its log. If that says NOPERM, {RESTART_GUIDE}."
        title = f"{name} may have dropped writes"
        yield warning("writes_dropped", title, cause, count=disk.dropped_writes, unit="errors")
