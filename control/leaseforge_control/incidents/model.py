"""An incident, and the data that the rules need besides queues and workers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import lru_cache
from urllib.parse import urlencode

from leaseforge.features.journal.lag import JournalLag
from leaseforge.features.leases.stalls import Stalls
from leaseforge.features.schedules.model import ScheduleInfo
from leaseforge.features.statistics.history import Point, Rate, TypeStatistics
from leaseforge.features.statistics.releases import Deploy
from leaseforge.features.workers.leases import LostJob
from leaseforge.model.errors import BadInput
from leaseforge.model.jobs import ErrorGroup
from leaseforge.model.query import JobQuery
from leaseforge.store.server_report import ServerReport
from leaseforge_auth.access.permissions import Permission


@dataclass(frozen=True, slots=True)
class Action:
    """A link to a console page, relative to /console, and the permission to open it."""

    label: str
    path: str
    permission: Permission


@lru_cache(maxsize=1024)  # the rules run for every page
def search_path(page: str, **terms: str) -> str:
    """The path of a page with a search for these terms."""
    try:
        return f"{page}?{urlencode({'q': JobQuery().narrow(**terms)})}"
    except BadInput:  # a damaged record must not hide all incidents
        return page


@dataclass(frozen=True, slots=True)
class Incident:
    """One open problem. `title` and `cause` are plain text.

    `subject` is the job type, schedule, batch or Redis server. `error` is job data: show it only with `dlq:read`.
    `count` is a number of `unit`. `trend` has recent counts, oldest first. `groups` are the keys of the error groups
    whose dead jobs can be retried.
    """

    kind: str
    title: str
    cause: str
    action: Action
    is_critical: bool = False
    queue: str = ""
    worker: str = ""
    subject: str = ""
    error: str = ""
    count: int | None = None
    unit: str = ""
    since: datetime | None = None
    trend: tuple[int, ...] = ()
    groups: tuple[str, ...] = ()

    @property
    def job_type(self) -> str:
        """The job type that the incident is about, or ""."""
        return self.subject if self.queue and not self.kind.startswith(("schedule_", "batch_")) else ""

    @property
    def can_be_known(self) -> bool:
        """True if it may be intended, and lasts. A known error is marked in its error group instead."""
        return self.kind == "jobs_expired"

    @property
    def key(self) -> str:
        """Identifies the problem for as long as it lasts, such as `no_worker:mail`."""
        return ":".join(part for part in (self.kind, self.queue, self.subject) if part)


@dataclass(frozen=True, slots=True)
class IncidentRecord:
    """A stored incident. A problem that returns after it closed gets a new `id`.

    `incident` is the last result of its rule. `cleared_at` is set while the cause is gone.
    `known_by` is the user who marked it as known, which is a mute without an end.
    """

    id: str
    incident: Incident
    opened_at: datetime
    cleared_at: datetime | None = None
    closed_at: datetime | None = None
    acknowledged_by: str | None = None
    assignee: str | None = None
    muted_until: datetime | None = None
    muted_until_count: int | None = None
    known_by: str | None = None

    @property
    def is_muted(self) -> bool:
        """Whether the incident is hidden from the overview and the bell."""
        return bool(self.muted_until or self.muted_until_count or self.known_by)


@dataclass(frozen=True, slots=True)
class FailoverLoss:
    """The result of comparing the new primary with the old one.

    The new primary has all writes up to `safe_until`. The old one was last seen at `checked_until`. `missing_jobs` is a
    lower bound for each queue, because jobs enqueued since that time hide lost ones.
    """

    safe_until: datetime | None
    checked_until: datetime
    has_lost_writes: bool
    missing_jobs: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class Expired:
    """The number of a queue's jobs that expired in the last hour. `types` is empty if they were too few to matter."""

    count: int
    types: Sequence[TypeStatistics] = ()


@dataclass(frozen=True, slots=True)
class Signals:
    """The costly input of the rules. The keys of the mappings are queues."""

    error_groups: Sequence[ErrorGroup] = ()
    child_errors: Mapping[ErrorGroup, ErrorGroup] = field(default_factory=dict)
    """Maps errors of child jobs to the errors that they have caused in their parents."""
    crashed_jobs: Sequence[LostJob] = ()
    waiting_types: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    rates: Mapping[str, Rate] = field(default_factory=dict)
    usual_wait_s: Mapping[str, float] = field(default_factory=dict)
    schedules: Sequence[ScheduleInfo] = ()
    stalls: Stalls = field(default_factory=Stalls)
    throughput: Sequence[Point] = ()
    deploys: Sequence[Deploy] = ()
    servers: Sequence[ServerReport] = ()
    failovers: Sequence[Incident] = ()
    journal: JournalLag = field(default_factory=JournalLag)
    journal_error: str = ""
    expired: Mapping[str, Expired] = field(default_factory=dict)
    older_workers_since: datetime | None = None
