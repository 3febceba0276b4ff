"""Decides whether a failure hook may start. It must not undo the work of a job that has run again."""

from leaseforge.core.queries.jobs import job_call
from leaseforge.model.errors import StoreError
from leaseforge.model.failure_hook import read_failure
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_worker.jobs import outcomes
from leaseforge_worker.jobs.job import ClaimedJob, Stop

_ENDED_BADLY = (JobState.DEAD, JobState.CANCELLED, JobState.DELETED)
_RETRY_MS = 5000


async def find_hook_end(store: Store, hook: ClaimedJob) -> outcomes.Failure | None:
    """Returns the end of the hook's attempt if it must not start now. A hook that is no longer needed is cancelled."""
    if (failure := read_failure(hook.claim.failure)) is None:
        return None
    try:
        job = await store.run(job_call(failure.queue, failure.job_id, content=False))
    except StoreError as error:
        message = f"cannot read the failed job: {error}"
        return outcomes.Failure(type(error).__name__, message, counts=False, delay_ms=_RETRY_MS)
    if job is None or (job.state in _ENDED_BADLY and job.hook_id == hook.claim.id):
        return None
    hook.add_log_line("Skipped, because its job was retried.")
    hook.stopping.reason = hook.stopping.reason or Stop.CANCELLED
    return outcomes.STOPPED
