"""The route that enqueues exported jobs again."""

import asyncio
from typing import Annotated

from litestar import post
from litestar.params import JSONBody
from msgspec import Meta, Struct

from leaseforge.model import limits
from leaseforge.model.job_request import NewJob
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx
from leaseforge_api.jobs.requests import BulkResult, EnqueueManyResponse, convert_jobs
from leaseforge_api.server.bodies import MAX_BULK_BODY_BYTES
from leaseforge_control.actions import catalog
from leaseforge_control.actions import import_jobs as actions
from leaseforge_control.jobs.exported_job import ExportedJob, import_job


class ImportRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Up to 1,000 exported jobs. If one is invalid, none is stored."""

    jobs: Annotated[list[ExportedJob], Meta(min_length=1, max_length=limits.MAX_BULK)]


@post(
    "/import",
    summary="Import exported jobs",
    request_max_body_size=MAX_BULK_BODY_BYTES,
    **performs(catalog.JOB_ENQUEUE),
)
async def import_jobs(data: JSONBody[ImportRequest], context: ActionCtx) -> EnqueueManyResponse:
    """Enqueues the jobs under new ids that derive from the old ones.

    A job that was imported before is a duplicate. It is refused if it differs from the job that has its id.
    A job with `has_steps` is invalid, because its finished steps would run again.
    """

    def convert(index: int, job: ExportedJob) -> NewJob:
        return import_job(job, created_by=context.identity.creator, prefix=f"jobs[{index}].")

    # Validating 16 MB of payloads would block the event loop.
    jobs = await asyncio.to_thread(convert_jobs, data.jobs, convert)
    results = [BulkResult(*result) for result in await actions.import_jobs(context, jobs)]
    return EnqueueManyResponse([result.id for result in results], results)
