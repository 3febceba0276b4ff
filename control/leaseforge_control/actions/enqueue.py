"""Actions that create jobs: one, many, or a batch. They take validated jobs."""

from collections.abc import Sequence
from dataclasses import replace

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.core.transitions import enqueue
from leaseforge.core.transitions.idempotency import body_hash
from leaseforge.features.batches import producer
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Enqueued, Job, NewJob, ResultCode
from leaseforge.observability import log_events
from leaseforge_auth.access.jobs import can_view
from leaseforge_control.actions.context import ActionContext, log
from leaseforge_control.jobs.enqueuer import Accepted, Enqueuer


async def accept_job(context: ActionContext, enqueuer: Enqueuer, job: NewJob) -> Accepted:
    """Stores one job, together with those of other requests. Raises the errors of `Enqueuer.enqueue`."""
    context.authorize(job.queue)
    return await enqueuer.enqueue(job)


async def store_jobs(context: ActionContext, jobs: Sequence[NewJob]) -> list[Enqueued]:
    """Stores many jobs and returns a result for each."""
    context.authorize(*_queues_of(jobs))
    return await context.store.run(enqueue.enqueue_jobs(jobs))


async def enqueue_jobs(context: ActionContext, jobs: Sequence[NewJob]) -> list[Enqueued]:
    """Does the same and logs their number."""
    enqueued = await store_jobs(context, jobs)
    created = sum(one.answer is ResultCode.CREATED for one in enqueued)
    log.info(log_events.JOBS_ENQUEUED, jobs=len(enqueued), created=created)
    return enqueued


async def create_batch(
    context: ActionContext, members: Sequence[NewJob], then: NewJob, *, within_ms: int, member_of: str | None = None
) -> Enqueued:
    """Stores a batch and returns its `then` job. `member_of` is the id of an outer batch. Raises JobNotFound."""
    if member_of is not None:
        outer = await _get_batch(context, member_of)
        context.authorize(outer.queue)
        then = replace(then, batch=outer.id, batch_queue=outer.queue)
    context.authorize(*_queues_of([then, *members]))
    return await context.store.run(producer.create_batch(members, then, within_ms=within_ms))


async def add_to_batch(
    context: ActionContext, batch_id: str, members: Sequence[NewJob], *, idempotency_key: str | None
) -> None:
    """Adds members to a batch that has not ended. Raises JobNotFound."""
    batch = await _get_batch(context, batch_id)
    context.authorize(*_queues_of([batch, *members]))
    # Includes the jobs, so that a key that is reused for other jobs does not drop them.
    key = idempotency_key and "\0".join((context.identity.username, idempotency_key, *map(body_hash, members)))
    await context.store.run(producer.add_to_batch(batch.queue, batch.id, members, idempotency_key=key))


async def _get_batch(context: ActionContext, batch_id: str) -> Job:
    """Returns the `then` job. Raises JobNotFound unless the caller created it or may read it."""
    job = await context.store.run(get_job_summary(batch_id))
    if job.created_by != context.identity.username and not can_view(context.identity, job):
        raise JobNotFound(batch_id)
    return job


def _queues_of(jobs: Sequence[Job | NewJob]) -> list[str]:
    return list(dict.fromkeys(job.queue for job in jobs))
