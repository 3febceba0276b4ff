"""The route that enqueues exported jobs again."""

import asyncio
from typing import Annotated

import structlog
from litestar import post
from litestar.di import NamedDependency
from litestar.params import JSONBody
from msgspec import Meta, Struct

from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.model import limits
from leaseforge.model.exported_job import ExportedJob, import_job
from leaseforge.model.jobs import Enqueued, NewJob, ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_api.jobs.requests import BulkResult, EnqueueManyResponse, convert_jobs
from leaseforge_api.server.bodies import MAX_BULK_BODY_BYTES, JsonBody
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission

log = structlog.get_logger()


class ImportRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Up to 1,000 exported jobs. If one is invalid, none is stored."""

    jobs: Annotated[list[ExportedJob], Meta(min_length=1, max_length=limits.MAX_BULK)]


@post(
    "/import",
    summary="Import exported jobs",
    status_code=200,
    dto=JsonBody[ImportRequest],
    request_max_body_size=MAX_BULK_BODY_BYTES,
    **permission(Permission.JOBS_ENQUEUE),
)
async def import_jobs(
    data: JSONBody[ImportRequest], store: NamedDependency[Store], identity: NamedDependency[Identity]
) -> EnqueueManyResponse:
    """Enqueues the jobs under new ids that derive from the old ones. A job that was imported before is a duplicate."""

    def convert(index: int, job: ExportedJob) -> NewJob:
        return import_job(job, created_by=identity.username, prefix=f"jobs[{index}].")

    # Validating 16 MB of payloads would block the event loop.
    jobs = await asyncio.to_thread(convert_jobs, data.jobs, convert)
    results = list(map(_result, jobs, await store.run(enqueue_jobs(jobs))))
    created = sum(result.outcome == ResultCode.CREATED for result in results)
    log.info(log_events.JOBS_ENQUEUED, jobs=len(results), created=created)
    return EnqueueManyResponse([result.id for result in results], results)


def _result(job: NewJob, enqueued: Enqueued) -> BulkResult:
    if enqueued.answer is ResultCode.REFUSED:
        return BulkResult(enqueued.id, ResultCode.REFUSED, "it was imported with other content in the last 24 h")
    if enqueued.id != job.id:
        return BulkResult(enqueued.id, ResultCode.REFUSED, f"the unfinished job {enqueued.id} has its unique key")
    return BulkResult(enqueued.id, enqueued.answer, None)
