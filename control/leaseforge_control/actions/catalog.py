"""The rule of each action: its name in the audit trail, who may do it, and which queue it acts on.

Routes of the API and the console name a rule. They declare no permission and no audit name for an action.
"""

from dataclasses import dataclass
from enum import Enum, auto

from leaseforge.model.jobs import JobState
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.actions.bulk_permissions import BULK_PERMISSIONS


class QueueFrom(Enum):
    """The source of the queues that an action passes to `ActionContext.authorize`."""

    NONE = auto()
    """The action belongs to no queue, so it refuses callers who are limited to some queues."""
    CALLER = auto()
    """The action changes at most the caller's own views, sessions and tokens, so it needs no queue."""
    REQUEST = auto()
    """The caller names the queue. Without a name, the action covers all queues."""
    JOB = auto()
    SCHEDULE = auto()
    INCIDENT = auto()
    """An incident without a queue concerns all queues."""
    OPERATION = auto()
    """The query of a bulk operation. Without `queue:` it covers all of the caller's queues."""


@dataclass(frozen=True, slots=True)
class ActionRule:
    """One of `permissions` is enough. Without any, every authenticated caller may act.

    `states` limits the jobs that the permissions cover. Empty means all that the action can change.
    """

    audit: str
    permissions: tuple[Permission, ...]
    queue: QueueFrom = QueueFrom.NONE
    states: tuple[JobState, ...] = ()
    is_audited: bool = True


# Not audited: programs enqueue thousands of jobs a second, and each job names its creator.
JOB_ENQUEUE = ActionRule("job.enqueue", (Permission.JOBS_ENQUEUE,), QueueFrom.REQUEST, is_audited=False)
JOBS_EXPORT = ActionRule("jobs.export", (Permission.JOBS_READ,), QueueFrom.REQUEST)
JOB_RETRY = ActionRule("job.retry", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_REQUEUE = ActionRule("job.requeue", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_REPRIORITISE = ActionRule("job.reprioritise", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_RESCHEDULE = ActionRule("job.reschedule", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_CANCEL = ActionRule("job.cancel", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_DELETE = ActionRule("job.delete", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_RESTORE = ActionRule("job.restore", (Permission.JOBS_WRITE, Permission.DLQ_WRITE), QueueFrom.JOB)
JOB_INSPECT = ActionRule("job.inspect", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_RESTART = ActionRule("job.restart", (Permission.JOBS_WRITE,), QueueFrom.JOB)
JOB_REVEAL = ActionRule("job.reveal", (Permission.PAYLOADS_REVEAL,), QueueFrom.JOB)

STEP_DECIDE = ActionRule("job.decide", (Permission.JOBS_APPROVE,), QueueFrom.JOB)
STEP_SKIP = ActionRule("job.skip", (Permission.JOBS_WRITE,), QueueFrom.JOB)
STEP_SIGNAL = ActionRule("job.signal", (Permission.JOBS_WRITE,), QueueFrom.JOB)
# In the API, producers can also signal the jobs that they enqueued.
JOB_SIGNAL = ActionRule("job.signal", (Permission.JOBS_WRITE, Permission.JOBS_ENQUEUE), QueueFrom.JOB)

# Narrower permissions, for accounts that handle only delayed or only dead jobs.
JOB_PROMOTE = ActionRule("job.promote", (Permission.DELAYED_WRITE,), QueueFrom.JOB)
DELAYED_CANCEL = ActionRule(
    "job.cancel", (Permission.DELAYED_WRITE,), QueueFrom.JOB, (JobState.SCHEDULED, JobState.RETRYING)
)
DLQ_RETRY = ActionRule("dlq.retry", (Permission.DLQ_WRITE,), QueueFrom.JOB)
DLQ_DELETE = ActionRule("dlq.delete", (Permission.DLQ_WRITE,), QueueFrom.JOB, (JobState.DEAD,))
DLQ_PURGE = ActionRule("dlq.purge", (Permission.DLQ_WRITE,), QueueFrom.REQUEST)
DLQ_MARK_KNOWN = ActionRule("dlq.mark_known", (Permission.DLQ_WRITE,), QueueFrom.REQUEST)

QUEUE_PAUSE = ActionRule("queue.pause", (Permission.QUEUES_WRITE,), QueueFrom.REQUEST)
QUEUE_RESUME = ActionRule("queue.resume", (Permission.QUEUES_WRITE,), QueueFrom.REQUEST)
QUEUE_CONFIGURE = ActionRule("queue.configure", (Permission.QUEUES_WRITE,), QueueFrom.REQUEST)
QUEUE_PURGE = ActionRule("queue.purge", (Permission.QUEUES_WRITE,), QueueFrom.REQUEST)

BULK_CREATE = ActionRule("bulk.create", BULK_PERMISSIONS, QueueFrom.OPERATION)
BULK_RUN = ActionRule("bulk.run", BULK_PERMISSIONS, QueueFrom.OPERATION)
BULK_PAUSE = ActionRule("bulk.pause", BULK_PERMISSIONS, QueueFrom.OPERATION)
BULK_ABORT = ActionRule("bulk.abort", BULK_PERMISSIONS, QueueFrom.OPERATION)

SCHEDULE_SAVE = ActionRule("schedule.save", (Permission.SCHEDULES_WRITE,), QueueFrom.REQUEST)
SCHEDULE_PREVIEW = ActionRule("schedule.preview", (Permission.SCHEDULES_WRITE,), QueueFrom.CALLER)
SCHEDULE_PAUSE = ActionRule("schedule.pause", (Permission.SCHEDULES_WRITE,), QueueFrom.SCHEDULE)
SCHEDULE_RESUME = ActionRule("schedule.resume", (Permission.SCHEDULES_WRITE,), QueueFrom.SCHEDULE)
SCHEDULE_RUN = ActionRule("schedule.run", (Permission.SCHEDULES_WRITE,), QueueFrom.SCHEDULE)
SCHEDULE_SKIP = ActionRule("schedule.skip", (Permission.SCHEDULES_WRITE,), QueueFrom.SCHEDULE)
SCHEDULE_DELETE = ActionRule("schedule.delete", (Permission.SCHEDULES_WRITE,), QueueFrom.SCHEDULE)
SCHEDULE_PAUSE_ALL = ActionRule("schedule.pause_all", (Permission.SCHEDULES_WRITE,), QueueFrom.REQUEST)
SCHEDULE_RESUME_ALL = ActionRule("schedule.resume_all", (Permission.SCHEDULES_WRITE,), QueueFrom.REQUEST)

INCIDENT_ACKNOWLEDGE = ActionRule("incident.acknowledge", (Permission.INCIDENTS_WRITE,), QueueFrom.INCIDENT)
INCIDENT_MUTE = ActionRule("incident.mute", (Permission.INCIDENTS_WRITE,), QueueFrom.INCIDENT)
INCIDENT_UNMUTE = ActionRule("incident.unmute", (Permission.INCIDENTS_WRITE,), QueueFrom.INCIDENT)
INCIDENT_ASSIGN = ActionRule("incident.assign", (Permission.INCIDENTS_WRITE,), QueueFrom.INCIDENT)

WORKER_QUIET = ActionRule("worker.quiet", (Permission.WORKERS_WRITE,), QueueFrom.NONE)
WORKER_RESUME = ActionRule("worker.resume", (Permission.WORKERS_WRITE,), QueueFrom.NONE)
WORKER_STOP = ActionRule("worker.stop", (Permission.WORKERS_WRITE,), QueueFrom.NONE)
WORKER_DISMISS = ActionRule("worker.dismiss", (Permission.WORKERS_WRITE,), QueueFrom.NONE)

ALERT_SAVE = ActionRule("alert.save", (Permission.ALERTS_WRITE,), QueueFrom.NONE)
ALERT_TEST = ActionRule("alert.test", (Permission.ALERTS_WRITE,), QueueFrom.NONE)
ALERT_DELETE = ActionRule("alert.delete", (Permission.ALERTS_WRITE,), QueueFrom.NONE)

VIEW_SAVE = ActionRule("view.save", (Permission.JOBS_READ,), QueueFrom.CALLER)
VIEW_RENAME = ActionRule("view.rename", (Permission.JOBS_READ,), QueueFrom.CALLER)
VIEW_DELETE = ActionRule("view.delete", (Permission.JOBS_READ,), QueueFrom.CALLER)

USER_CREATE = ActionRule("user.create", (Permission.USERS_WRITE,), QueueFrom.NONE)
USER_CHANGE = ActionRule("user.change", (Permission.USERS_WRITE,), QueueFrom.NONE)
USER_DELETE = ActionRule("user.delete", (Permission.USERS_WRITE,), QueueFrom.NONE)
USER_LOGOUT = ActionRule("user.logout", (Permission.USERS_WRITE,), QueueFrom.NONE)
SESSION_REVOKE = ActionRule("session.revoke", (Permission.USERS_WRITE,), QueueFrom.NONE)
OWN_USER_LOGOUT = ActionRule("user.logout", (), QueueFrom.CALLER)
OWN_SESSION_REVOKE = ActionRule("session.revoke", (), QueueFrom.CALLER)

TOKEN_CREATE = ActionRule("token.create", (), QueueFrom.CALLER)
TOKEN_REVOKE = ActionRule("token.revoke", (), QueueFrom.CALLER)
ANY_TOKEN_REVOKE = ActionRule("token.revoke", (Permission.TOKENS_WRITE,), QueueFrom.NONE)
