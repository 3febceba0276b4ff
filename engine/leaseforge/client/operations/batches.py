"""Client methods that enqueue many jobs."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any

from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.methods import operation
from leaseforge.client.plans import id_and_queue, job_ref
from leaseforge.common.times import Seconds
from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.core.transitions.enqueue.calls import enqueue_checked_jobs
from leaseforge.core.transitions.enqueue.inheritance import inherit_options
from leaseforge.features.batches import producer
from leaseforge.model.errors import BadInput, BatchOver, FieldProblem, JobNotFound
from leaseforge.model.job_request import JobOrId, JobRef, NewJob, to_ms
from leaseforge.store.call import Plan
from leaseforge.transactions.pending_jobs import check_order

DEFAULT_WITHIN_S = producer.DEFAULT_WITHIN_MS / 1000


class BatchOperations:
    """Enqueues lists and batches of jobs."""

    _acknowledged: AcknowledgedJobs

    @operation
    def enqueue_many[Out](self, jobs: Iterable[NewJob[Out]], /) -> Plan[list[JobRef[Out]]]:
        """Enqueues jobs made with `task.job(...)` and returns them in the same order.

        Stores up to 1,000 jobs at a time. After StoreFull, pass the same job objects to this client within ten minutes.
        For any other repeat, give each job an `idempotency_key`: an id is recognized only while its job is kept.
        IdempotencyConflict is raised at the end, when all jobs without a conflict are stored.
        """
        jobs = yield from inherit_options(list(_check_new_jobs(jobs)))
        for job in jobs:
            if job.ordered:  # a job by name has only now got this option
                check_order(job)
        with self._acknowledged.track_call() as call:
            replies = yield from call.enqueue_jobs(jobs)
        return [job_ref(job, reply) for job, reply in zip(jobs, replies, strict=True)]

    @operation
    def batch[Out](
        self,
        jobs: Iterable[NewJob[Any]],
        /,
        *,
        then: NewJob[Out],
        within: Seconds = DEFAULT_WITHIN_S,
        member_of: JobOrId | None = None,
    ) -> Plan[JobRef[Out]]:
        """Enqueues jobs and returns `then`, which runs when all have ended in any way, or after `within` (30 days).

        The id of `then` is the id of the batch. The batch `member_of` waits for `then`. After an error, repeat the call
        with the same jobs in the same order and the same `idempotency_key` on `then`: it stores the missing ones.
        Raises BatchConflict for other jobs, or if another job holds the `unique` key of `then`.
        """
        [then] = _check_new_jobs([then], "then")
        if member_of is not None:
            outer_id, outer_queue = yield from _find_batch(member_of)
            then = replace(then, batch=outer_id, batch_queue=outer_queue)
        stored = yield from producer.create_batch(_check_new_jobs(jobs), then, within_ms=to_ms(within, "within") or 0)
        return job_ref(then, stored)

    @operation
    def add_to_batch(
        self, batch: JobOrId, jobs: Iterable[NewJob[Any]], /, *, idempotency_key: str | None = None
    ) -> Plan[None]:
        """Adds jobs to a batch. Raises BatchOver if it has ended. An `idempotency_key` makes it safe to repeat."""
        batch_id, queue = yield from _find_batch(batch)
        with self._acknowledged.track_call() as call:
            # With a key, Redis counts the jobs of the call, and so it needs all of them again.
            enqueue = call.enqueue_jobs if idempotency_key is None else enqueue_checked_jobs
            yield from producer.add_to_batch(
                queue, batch_id, _check_new_jobs(jobs), idempotency_key=idempotency_key, enqueue=enqueue
            )


def _find_batch(batch: JobOrId) -> Plan[tuple[str, str]]:
    batch_id, queue = id_and_queue(batch)
    try:
        return batch_id, queue or (yield from get_job_summary(batch_id)).queue
    except JobNotFound:
        raise BatchOver(batch_id) from None


def _check_new_jobs[Out](jobs: Iterable[NewJob[Out]], field: str = "jobs") -> Iterator[NewJob[Out]]:
    if not isinstance(jobs, Iterable):
        raise BadInput([FieldProblem(field, "must be a list or another iterable of jobs")])
    for job in jobs:
        if not isinstance(job, NewJob):
            raise BadInput([FieldProblem(field, "must be created with task.job(...) or named_job(...)")])
        if job.ordered:
            check_order(job)
        yield job
