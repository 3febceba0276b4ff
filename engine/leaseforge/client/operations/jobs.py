"""Client methods for jobs and their steps."""

from collections.abc import Callable
from datetime import datetime
from functools import partial

from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.methods import operation
from leaseforge.client.plans import id_and_queue, or_random
from leaseforge.common.times import Seconds
from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.jobs import get_job, get_job_log, get_job_summary
from leaseforge.core.queries.moves import follow_job
from leaseforge.core.queries.steps import list_steps
from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions.edit import edit_job
from leaseforge.core.transitions.actions.mark_error_known import mark_error_known
from leaseforge.core.transitions.steps import calls as step_actions
from leaseforge.features.search.counts import JobCounts, count_jobs
from leaseforge.features.search.family import Family, get_family
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, FieldProblem, InvalidTransition
from leaseforge.model.job_request import JobOrId, JobRef
from leaseforge.model.jobs import Job, LogLine
from leaseforge.model.query import parse_query
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import MAX_STEPS, Step, encode_signal
from leaseforge.model.validation import encode_short_and_full
from leaseforge.store.call import Plan


class JobOperations:
    """Reads and changes jobs."""

    _acknowledged: AcknowledgedJobs

    @operation
    def job(self, job: JobOrId, /) -> Plan[Job]:
        """Returns a job with its payload, result and history."""
        return follow_job(get_job, *id_and_queue(job))

    @operation
    def count_jobs(self, query: str = "", /) -> Plan[JobCounts]:
        """Counts the jobs that match a search. `total`, `by_state` and `by_type` are exact, or None for too many."""
        return count_jobs(parse_query(query))

    @operation
    def job_log(self, job: JobOrId, /) -> Plan[list[LogLine]]:
        """Returns the last 200 lines of a job's log, oldest first."""
        job_id, queue = id_and_queue(job)
        summary = yield from follow_job(get_job_summary, job_id, queue)
        return (yield from get_job_log(summary.queue, job_id))

    @operation
    def error_groups(
        self, queue: str | None = None, /, *, seen_within: Seconds = 0, offset: int = 0, limit: int = 100
    ) -> Plan[list[ErrorGroup]]:
        """Returns up to 100 error groups of one queue or of all, those with most dead jobs first.

        Groups without dead jobs are included if their error occurred within `seen_within`.
        """
        page = yield from list_error_groups(queue, seen_within=seen_within, offset=offset, limit=limit)
        return list(page.items)

    @operation
    def mark_error_known(self, queue: str, group: str, /, *, known: bool = True) -> Plan[None]:
        """Marks the error group with this key as known, or removes the mark. Raises ErrorGroupNotFound."""
        yield from mark_error_known(queue, group, known=known)

    @operation
    def family(self, job: JobOrId, /) -> Plan[Family]:
        """Returns a job's ancestors and up to 200 of their follow-ups as a tree, without payloads."""
        job_id, queue = id_and_queue(job)
        found = yield from follow_job(partial(get_job, with_deleted=True), job_id, queue)
        return (yield from get_family(found))

    @operation
    def cancel(self, job: JobOrId, /, *, interrupt: bool = True, action_id: str | None = None) -> Plan[bool]:
        """Cancels a job. The worker of a running job stops it. Returns False if it has already ended.

        With `interrupt=False`, a running attempt goes on, and the job is cancelled in place of a retry or a wait.
        """
        return _try_action(job, partial(job_actions.cancel_job, action_id=or_random(action_id), interrupt=interrupt))

    @operation
    def retry(
        self,
        job: JobOrId,
        /,
        *,
        payload: object = ...,
        from_step: int | str | None = None,
        action_id: str | None = None,
    ) -> Plan[bool]:
        """Runs a dead job again, with a new `payload` if given. Returns False if it is not dead.

        Its finished steps stay, except `from_step`, a name or number, and all later ones.
        Raises StepNotFound, or UniqueKeyTaken if an unfinished job has the same unique key.
        """
        # `...` keeps the payload, because None is a payload too.
        body, full = (None, None) if payload is ... else _encode_new_payload(job, payload)
        action = partial(
            job_actions.retry_job, payload=body, full_payload=full, from_step=from_step, action_id=or_random(action_id)
        )
        return _try_action(job, action)

    @operation
    def requeue(
        self, job: JobOrId, /, *, from_step: int | str | None = None, action_id: str | None = None
    ) -> Plan[bool]:
        """Runs an ended job again and deletes its result. Returns False if it has not ended.

        Steps stay as with `retry`, but a completed job without `from_step` loses all of them.
        A job that has used `Continue` starts at its latest part.
        Raises StepNotFound, or UniqueKeyTaken if an unfinished job has the same unique key.
        """
        return _try_action(job, partial(job_actions.requeue_job, from_step=from_step, action_id=or_random(action_id)))

    @operation
    def edit(
        self, job: JobOrId, payload: object, /, *, old_payload: bytes | None = None, action_id: str | None = None
    ) -> Plan[bool]:
        """Gives a job that waits for a retry a new payload, and runs it now. Returns False for any other job.

        It keeps its failures, its steps and its place among ordered jobs. Pass the `Job.payload` that you have read as
        `old_payload`: the call then returns False if the task has replaced it since, for example with `Continue`.
        """
        if old_payload is not None and not isinstance(old_payload, bytes):
            raise BadInput([FieldProblem("old_payload", "must be bytes: pass `client.job(job).payload`")])
        body, full = _encode_new_payload(job, payload)
        edit = partial(edit_job, action_id=or_random(action_id), payload=body, full_payload=full)

        def act(job_id: str, *, queue: str | None) -> Plan[ResultCode]:
            old = (yield from get_job(job_id, queue=queue)).payload or b"" if old_payload is None else old_payload
            return (yield from edit(job_id, queue=queue, old_payload=old))

        return _try_action(job, act)

    @operation
    def run_now(self, job: JobOrId, /, *, action_id: str | None = None) -> Plan[bool]:
        """Makes a scheduled or retrying job ready. Returns False if it is in another state."""
        return _try_action(job, partial(job_actions.promote_job, action_id=or_random(action_id)))

    @operation
    def reprioritise(self, job: JobOrId, priority: int, /, *, action_id: str | None = None) -> Plan[bool]:
        """Changes the priority of a waiting job. Returns False if it is running or has ended."""
        action = partial(job_actions.reprioritise_job, priority=priority, action_id=or_random(action_id))
        return _try_action(job, action)

    @operation
    def reschedule(
        self,
        job: JobOrId,
        /,
        *,
        at: datetime | None = None,
        delay: Seconds | None = None,
        action_id: str | None = None,
    ) -> Plan[bool]:
        """Makes a job due at `at` or after `delay`. Returns False if it runs, has ended or waits for its batch."""
        action = partial(job_actions.reschedule_job, at=at, delay=delay, action_id=or_random(action_id))
        return _try_action(job, action)

    @operation
    def delete(self, job: JobOrId, /, *, erase: bool = False) -> Plan[bool]:
        """Deletes a job. `restore` undoes this for 24 hours, unless you `erase` it. Returns False if it is running."""
        self._acknowledged.forget_job(id_and_queue(job)[0])
        return _try_action(job, partial(job_actions.delete_job, options=job_actions.DeleteOptions(erase=erase)))

    @operation
    def restore(self, job: JobOrId, /, *, action_id: str | None = None) -> Plan[bool]:
        """Returns a deleted job to its previous state. Returns False if it is not deleted. Raises UniqueKeyTaken."""
        return _try_action(job, partial(job_actions.restore_job, action_id=or_random(action_id)))

    @operation
    def steps(self, job: JobOrId, /) -> Plan[list[Step]]:
        """Returns the finished steps and the open wait of a job, oldest first, with their values as JSON."""
        page = yield from follow_job(partial(list_steps, limit=MAX_STEPS, with_values=True), *id_and_queue(job))
        return list(page.items)

    @operation
    def signal(self, job: JobOrId, name: str, value: object = None) -> Plan[None]:
        """Sends a value to `steps.wait_for(name)` of a job, also before the job waits. It is safe to repeat.

        Raises SignalConflict if the job has another value, SignalTooLate, or TooManySignals.
        """
        action = partial(step_actions.signal_job, name=name, value=encode_signal(value))
        yield from follow_job(action, *id_and_queue(job))

    @operation
    def decide(self, job: JobOrId, name: str, *, approved: bool, by: str = "", reason: str = "") -> Plan[None]:
        """Approves or rejects the open `steps.approval(name)` of a job. It is safe to repeat.

        Raises StepNotFound if the job has not asked yet, SignalConflict after another decision, or SignalTooLate.
        """
        action = partial(step_actions.decide_step, step=name, approved=approved, by=by, reason=reason)
        yield from follow_job(action, *id_and_queue(job))


def _encode_new_payload(job: JobOrId, payload: object) -> tuple[bytes, bytes]:
    return encode_short_and_full(payload, job.task.decode if isinstance(job, JobRef) and job.task else None)


def _try_action(job: JobOrId, action: Callable[..., Plan[ResultCode]]) -> Plan[bool]:
    """Returns False if the job's state does not allow the action: a worker can change it at any moment."""
    try:
        yield from follow_job(action, *id_and_queue(job))
    except InvalidTransition:
        return False
    return True
