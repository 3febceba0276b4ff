"""Waits for a change of one job. Its end is notified at once; other changes show at the next read."""

from collections.abc import Callable
from operator import attrgetter

from leaseforge.core.queries.jobs import get_job_summary, job_reader
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Job, JobState
from leaseforge.model.names import is_job_id
from leaseforge.store.call import Call, Plan, Watch, script_call

_watched_fields = attrgetter("state", "rev", "progress", "members")


def has_changed(last: Job | None, job: Job) -> bool:
    """Returns whether the state or the progress differs. A renewed lease is not a change."""
    return last is None or _watched_fields(job) != _watched_fields(last)


def watch_job(job_id: str, *, queue: str | None, until: Callable[[Job], bool], pause_s: float) -> Plan[Job]:
    """Reads a job, with its content if it has ended. Call it in a loop. Raises JobNotFound.

    If `until` rejects the job, the plan first pauses until the job ends, at most for `pause_s`. It then returns the job
    as it was before the pause.
    """
    if not is_job_id(job_id):
        raise JobNotFound(job_id)
    name = queue or (yield from get_job_summary(job_id)).queue
    job = yield from Watch(
        topic=job_id,
        call_for=lambda subscriber: watch_call(name, job_id, subscriber),
        is_done=lambda job: job is None or job.state is JobState.DELETED or until(job),
        seconds=pause_s,
    )
    if job is None or job.state is JobState.DELETED:
        raise JobNotFound(job_id)
    return job


def watch_call(queue: str, job_id: str, subscriber: str) -> Call[Job | None]:
    """Reads a job, and asks for a notification of its end unless `subscriber` is empty."""
    return script_call("watch_job", queue, (("id", job_id), ("subscriber", subscriber)), job_reader(queue, job_id))
