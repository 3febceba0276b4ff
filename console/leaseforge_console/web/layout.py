"""The data around every page: sidebar, bell, environment badge and theme."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import groupby

from leaseforge.features.workers.model import WorkerState
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_console.web.flash import Flash
from leaseforge_control.actions import catalog
from leaseforge_control.incidents.model import Incident
from leaseforge_control.live.snapshot import Snapshot

THEMES = ("light", "dark", "auto")
THEME_COOKIE = "leaseforge-theme"
KEYS_COOKIE = "leaseforge-keys"


@dataclass(frozen=True, slots=True)
class PageInfo:
    """The title of a page, and the sidebar section that it belongs to."""

    title: str
    section: str


@dataclass(frozen=True, slots=True)
class Count:
    """A number in the sidebar, such as "1 crashed". Zero is not shown."""

    value: int = 0
    label: str = ""
    is_bad: bool = False


@dataclass(frozen=True, slots=True)
class SidebarItem:
    """A page. `section` also names its icon; `key` opens it after `g`. It shares the sidebar entry of its `parent`."""

    group: str
    section: str
    label: str
    path: str
    key: str
    permission: Permission
    parent: str = ""
    is_current: bool = False
    count: Count | None = None


SIDEBAR = (
    SidebarItem("main", "overview", "Overview", "/", "o", Permission.QUEUES_READ),
    SidebarItem("main", "incidents", "Incidents", "/incidents", "i", Permission.SYSTEM_READ, "overview"),
    SidebarItem("main", "queues", "Queues", "/queues", "q", Permission.QUEUES_READ),
    SidebarItem("main", "jobs", "Jobs", "/jobs", "j", Permission.JOBS_READ),
    SidebarItem("main", "operations", "Operations", "/operations", "p", Permission.JOBS_READ, "jobs"),
    SidebarItem("main", "waits", "Workflows", "/waits", "t", Permission.JOBS_READ),
    SidebarItem("main", "schedules", "Schedules", "/schedules", "c", Permission.SCHEDULES_READ),
    SidebarItem("states", "leases", "Leases", "/leases", "r", Permission.JOBS_READ),
    SidebarItem("states", "delayed", "Delayed", "/delayed", "d", Permission.DELAYED_READ),
    SidebarItem("states", "failed", "Dead letters", "/failed", "f", Permission.DLQ_READ),
    SidebarItem("health", "workers", "Workers", "/workers", "w", Permission.WORKERS_READ),
    SidebarItem("health", "metrics", "Metrics", "/metrics", "m", Permission.METRICS_READ),
    SidebarItem("admin", "system", "System", "/system", "s", Permission.SYSTEM_READ),
    SidebarItem("admin", "alerts", "Alerts", "/alerts", "l", Permission.SYSTEM_READ, "system"),
    SidebarItem("admin", "users", "Users", "/users", "u", Permission.USERS_READ, "system"),
    SidebarItem("admin", "tokens", "API tokens", "/tokens", "k", Permission.TOKENS_READ, "system"),
    SidebarItem("admin", "audit", "Audit log", "/audit", "a", Permission.AUDIT_READ, "system"),
)

JOB_RULES = {
    "retry": catalog.JOB_RETRY,
    "promote": catalog.JOB_PROMOTE,
    "requeue": catalog.JOB_REQUEUE,
    "cancel": catalog.JOB_CANCEL,
    "restart": catalog.JOB_RESTART,
    "delete": catalog.JOB_DELETE,
    "restore": catalog.JOB_RESTORE,
}
"""The actions on a job, by the last part of their path."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The template variable `layout`. `stream_path` is None if the page's own URL streams its updates."""

    title: str
    identity: Identity
    now: datetime
    sidebar: tuple[SidebarItem, ...]
    bell: tuple[Incident, ...]
    stream_path: str | None
    has_shortcuts: bool
    flashes: tuple[Flash, ...] = ()
    abandoned_jobs: frozenset[str] = frozenset()
    """Ids of the jobs with an attempt that has ended, while its code still runs."""

    @property
    def entries(self) -> list[SidebarItem]:
        """The links of the sidebar. An entry opens the first of its pages that the user may see."""
        entries = []
        for _, group in groupby(self.sidebar, _entry_name):
            first, *others = pages = list(group)
            count = next((page.count for page in others if page.count and page.count.value), first.count)
            label = "Admin" if first.group == "admin" and others else first.label
            entries.append(replace(first, label=label, count=count, is_current=any(page.is_current for page in pages)))
        return entries

    @property
    def siblings(self) -> list[SidebarItem]:
        """The pages that share the sidebar entry of this page, including this one."""
        current = {_entry_name(page) for page in self.sidebar if page.is_current}
        return [page for page in self.sidebar if _entry_name(page) in current]

    def can(self, *permissions: str, queue: str | None = None) -> bool:
        """Returns true if the user has all these permissions. Pass `queue="*"` if they must hold in all queues.

        Pages show only the user's queues, so their subjects need no check.
        """
        return all(self.identity.can(permission, queue) for permission in permissions)

    def can_do(self, verb: str, job: Job) -> bool:
        """Returns true if the user's permissions and the job's state allow an action of `JOB_RULES`."""
        rule = JOB_RULES[verb]
        if job.state not in rule.states or (job.is_in_journal and verb != "delete"):
            return False
        return any(self.identity.can(permission) for permission in rule.permissions)


def sidebar(snapshot: Snapshot | None, section: str, identity: Identity, waits: int = 0) -> tuple[SidebarItem, ...]:
    """Returns the pages that the user may open, with their counts."""
    counts = _sidebar_counts(snapshot) | {"waits": Count(waits)} if snapshot else {}
    return tuple(
        replace(item, is_current=item.section == section, count=counts.get(item.section))
        for item in SIDEBAR
        if identity.can(item.permission)
    )


def _entry_name(page: SidebarItem) -> str:
    return page.parent or page.section


def _sidebar_counts(snapshot: Snapshot) -> dict[str, Count]:
    lost = sum(worker.state is WorkerState.LOST for worker in snapshot.workers)
    kinds = [incident.kind for incident in snapshot.unmuted_incidents]
    new = sum(snapshot.new_failures.values())
    late, blocked = kinds.count("schedule_late"), kinds.count("schedule_blocked")
    stuck = sum(incident.count or 0 for incident in snapshot.unmuted_incidents if incident.kind == "job_stuck")
    unfinished = snapshot.operations.unfinished
    return {
        "failed": Count(new, "new", is_bad=True) if new else Count(snapshot.total(JobState.DEAD)),
        "leases": Count(stuck, "stuck", is_bad=True) if stuck else Count(snapshot.running),
        "delayed": Count(snapshot.delayed),
        "schedules": Count(late, "late", is_bad=True) if late else Count(blocked, "blocked", is_bad=True),
        "system": Count(kinds.count("memory_high"), "low on memory", is_bad=True),
        "operations": Count(unfinished, "operation" + "s" * (unfinished > 1), is_bad=bool(snapshot.operations.stopped)),
        "workers": Count(lost if {"worker_lost", "job_crashes"} & {*kinds} else 0, "crashed", is_bad=True),
    }


def find_abandoned_jobs(snapshot: Snapshot) -> frozenset[str]:
    """Returns the ids of the jobs whose code a worker could not stop."""
    return frozenset(job.id for worker in snapshot.workers if worker.exit_status is None for job in worker.abandoned)


def visible_incidents(snapshot: Snapshot, identity: Identity) -> tuple[Incident, ...]:
    """Returns the unmuted incidents whose page the user may open."""
    return tuple(incident for incident in snapshot.unmuted_incidents if identity.can(incident.action.permission))


def read_theme(cookies: Mapping[str, str]) -> str:
    """Returns the theme chosen in this browser."""
    theme = cookies.get(THEME_COOKIE, "")
    return theme if theme in THEMES else "auto"


def environment_class(environment: str) -> str:
    """The CSS class of the environment badge: filled for production, outlined for staging."""
    name = environment.lower()
    if name.startswith(("prod", "live")):
        return "grave"
    return "watch" if name.startswith(("stag", "pre", "uat", "test", "qa")) else ""
