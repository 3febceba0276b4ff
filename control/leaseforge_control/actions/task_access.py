"""Keeps a caller who is limited to some queues from running the tasks of others, by naming an own queue."""

from collections.abc import Iterable

from leaseforge.core.catalog.task_catalog import read_catalog
from leaseforge.features.search.export import export_jobs
from leaseforge.model.job_request import NewJob
from leaseforge.model.jobs import Job
from leaseforge.model.query import MAX_TERMS, JobQuery
from leaseforge.model.task_options import TaskCatalog
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_control.actions.context import ActionContext


async def authorize_jobs(
    context: ActionContext, jobs: Iterable[Job | NewJob], catalog: TaskCatalog | None = None
) -> None:
    """Raises NotPermitted unless the caller has the queue of each job, and the queue that its task declares."""
    places = dict.fromkeys([(job.queue, job.type) for job in jobs])
    context.authorize(*[queue for queue, _ in places])
    if context.identity.queues is not None:
        catalog = await context.store.run(read_catalog({job_type for _, job_type in places}, catalog))
        for queue, job_type in places:
            _require_task(context.identity, catalog, job_type, queue)


async def authorize_move(context: ActionContext, query: JobQuery, to_queue: str) -> None:
    """Raises QueueNotPermitted if the query selects a job that the caller could not enqueue in `to_queue`."""
    identity = context.identity
    if identity.queues is None:
        return
    catalog = await context.store.run(read_catalog())
    refused = [
        job_type
        for job_type in catalog.versions
        if query.allows("type", job_type) and catalog.find_required_queue(job_type, to_queue, identity.has_queue)
    ]
    size = MAX_TERMS // 2
    for start in range(0, len(refused), size):
        selection = query.narrow(type=refused[start : start + size])
        async for jobs in export_jobs(context.store, selection, with_content=False, limit=0):
            _require_task(identity, catalog, jobs[0].type, to_queue)


def _require_task(identity: Identity, catalog: TaskCatalog, job_type: str, queue: str) -> None:
    if required := catalog.find_required_queue(job_type, queue, identity.has_queue):
        raise QueueNotPermitted(required, identity.queues or (), job_type)
