"""The System page: what runs, on which Redis, and what is not right with it."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.journal.lag import JournalLag
from leaseforge.store.keys import LAYOUT_VERSION
from leaseforge.store.server_report import MEMORY_HIGH, ServerReport, SlowCall
from leaseforge_api.incidents.rules import JOURNAL_LATE_S
from leaseforge_console.filters import duration, percent, plural

_CLOCK_OFF_MS = 1000
_MOST_SLOW = 20


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that is not right. `subject` is the server it is about, '' with only one; `tone` is "bad" or "warn"."""

    tone: str
    lead: str
    subject: str
    text: str


@dataclass(frozen=True, slots=True)
class Server:
    """One Redis server. `share` is the part of its memory in use, None without a limit; `clock` is in words."""

    report: ServerReport
    share: float | None
    clock: str
    uptime_s: int


@dataclass(frozen=True, slots=True)
class SlowScript:
    """The slow calls of one script or command that the server still remembers, on one server."""

    what: str
    server: str
    times: int
    longest_ms: float
    latest: datetime


@dataclass(frozen=True, slots=True)
class System:
    """The page. `slow_told` is whether any server could be asked for slow calls."""

    version: str
    python: str
    environment: str
    layout: int
    findings: tuple[Finding, ...]
    servers: tuple[Server, ...]
    slow: tuple[SlowScript, ...]
    slow_told: bool
    journal: JournalLag


def build(
    reports: Sequence[ServerReport], journal: JournalLag, *, version: str, python: str, environment: str
) -> System:
    """Builds the page from the reports of the Redis servers and the state of the Postgres journal."""
    return System(
        version=version,
        python=python,
        environment=environment,
        layout=LAYOUT_VERSION,
        findings=(
            *_journal_findings(journal),
            *(
                finding
                for report in reports
                for finding in _findings(report, report.address if len(reports) > 1 else "")
            ),
        ),
        servers=tuple(_server(report) for report in reports),
        slow=_slow(reports),
        slow_told=any(report.slow is not None for report in reports),
        journal=journal,
    )


def _server(report: ServerReport) -> Server:
    share = report.memory.share if report.memory else None
    return Server(report, share, _clock(report.clock_ahead_ms), report.uptime_s)


def _clock(ahead_ms: float | None) -> str:
    if ahead_ms is None:
        return "not told"
    if abs(ahead_ms) < 1:
        return "the same as this server's"
    return f"{duration(abs(ahead_ms) / 1000)} {'ahead of' if ahead_ms > 0 else 'behind'} this server's"


def _journal_findings(journal: JournalLag) -> Iterator[Finding]:
    if journal.behind_s > JOURNAL_LATE_S:
        text = (
            f"it does not have the changes of the last {duration(journal.behind_s)}. If Redis fails now, they are lost."
        )
        yield Finding("warn", "Postgres is behind:", "", text)


def _findings(report: ServerReport, subject: str) -> Iterator[Finding]:
    """The worst first."""
    kept, memory = report.persistence, report.memory
    if kept and not kept.append_ok:
        yield Finding("bad", "Redis cannot write its append-only file:", subject, "what it accepts now may be lost.")
    if memory and memory.policy not in ("noeviction", "unknown"):
        text = f"maxmemory-policy is {memory.policy}, it must be noeviction."
        yield Finding("bad", "Redis may evict jobs:", subject, text)
    if memory and memory.evicted:
        text = f"{plural(memory.evicted, 'key')} gone since it started: jobs may be among them."
        yield Finding("bad", "Redis has evicted keys:", subject, text)
    if kept and not kept.append_only:
        text = "jobs accepted since the last snapshot are lost if Redis restarts. Set appendonly to yes."
        yield Finding("warn", "No append-only file:", subject, text)
    if kept and not kept.snapshot_ok:
        yield Finding("warn", "The last snapshot failed:", subject, "its log says why; the disk may be full.")
    if memory and memory.share is not None and memory.share >= MEMORY_HIGH:
        yield Finding("bad", "Redis is nearly full:", subject, nearly_full(memory.share))
    if report.rejected:
        text = f"{plural(report.rejected, 'connection')} since it started: raise maxclients, or find who opens so many."
        yield Finding("warn", "Redis has turned away connections:", subject, text)
    if report.clock_ahead_ms is not None and abs(report.clock_ahead_ms) >= _CLOCK_OFF_MS:
        text = (
            f"that of Redis is {_clock(report.clock_ahead_ms)}. Leases go by that of Redis alone; "
            "times of day that producers send are off by as much."
        )
        yield Finding("warn", "Clocks differ:", subject, text)


def nearly_full(share: float) -> str:
    """Returns the warning that a server's memory is nearly full."""
    return f"{percent(share)} of its memory is in use. At 100 % new jobs are refused."


def _slow(reports: Sequence[ServerReport]) -> tuple[SlowScript, ...]:
    found: defaultdict[tuple[str, str], list[SlowCall]] = defaultdict(list)
    for report in reports:
        for call in report.slow or ():
            found[call.what, report.address].append(call)
    rows = [
        SlowScript(
            what,
            address if len(reports) > 1 else "",
            len(calls),
            max(call.took_ms for call in calls),
            max(call.at for call in calls),
        )
        for (what, address), calls in found.items()
    ]
    return tuple(sorted(rows, key=lambda row: -row.longest_ms)[:_MOST_SLOW])
