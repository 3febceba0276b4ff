"""Rules for reading a job, shared by the HTTP API and the gRPC gateway."""

from dataclasses import replace

from leaseforge.model.jobs import Job, NewJob
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission


def can_view(identity: Identity, job: Job) -> bool:
    """True if the caller may see this job."""
    return identity.can(Permission.JOBS_READ) or _is_own(identity, job)


def may_read_payload(identity: Identity, job: Job | NewJob) -> bool:
    """True if the caller may read the job's payload and result."""
    return identity.has_queue(job.queue) and (identity.can(Permission.PAYLOADS_READ) or _is_own(identity, job))


def limit_job(identity: Identity, job: Job) -> Job:
    """Removes the search fields of a job outside the caller's queues, because their values come from its payload."""
    return job if identity.has_queue(job.queue) else replace(job, search=())


def _is_own(identity: Identity, job: Job | NewJob) -> bool:
    """True if the caller created the job and may read its own jobs. A token may lack that permission."""
    return identity.can(Permission.JOBS_READ_OWN) and job.created_by == identity.username
