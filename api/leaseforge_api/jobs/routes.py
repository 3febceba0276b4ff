"""Routes that enqueue jobs and show one."""

import asyncio
from typing import Any

import structlog
from litestar import Request, Response, Router, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody

from leaseforge.errors import JobNotFound
from leaseforge.jobs import Job, NewJob, ResultCode
from leaseforge.observability import log_events, tracing
from leaseforge.observability.trace_context import TraceContext, read_headers
from leaseforge.queries.jobs import get_job, get_job_log
from leaseforge.store.async_store import Store
from leaseforge.transitions.enqueue import enqueue_jobs
from leaseforge_api.jobs.enqueuer import Enqueuer
from leaseforge_api.jobs.reader import JobReader
from leaseforge_api.jobs.requests import (
    BulkAnswer,
    BulkResult,
    EnqueueManyRequest,
    IdempotencyKey,
    JobRequest,
    convert_jobs,
    job_from,
)
from leaseforge_api.jobs.schemas import JobShown, LogLineShown, gone_job_shown, is_foreign, log_line_shown, shown_to
from leaseforge_api.paging import PageRequest, PageResponse
from leaseforge_api.server.bodies import MAX_BULK_BODY_BYTES, JsonBody
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission

_REFUSED = "the Idempotency-Key was used for another job in the last 24 h"

log = structlog.get_logger()


@post("/", summary="Enqueue a job", dto=JsonBody[JobRequest], **permission(Permission.JOBS_ENQUEUE))
async def enqueue(
    data: JSONBody[JobRequest],
    request: Request[Identity, Any, Any],
    enqueuer: NamedDependency[Enqueuer],
    idempotency_key: IdempotencyKey = None,
) -> Response[JobShown]:
    """Enqueues a job. A repeated request with the same key gets status 200 and the existing job."""
    identity = request.user  # faster than a dependency: with two of them, Litestar starts a task for each
    job = job_from(data, created_by=identity.username, idempotency_key=idempotency_key, trace=trace_of(request))
    accepted = await enqueuer.enqueue(job)
    # The caller may not be allowed to read an existing job. Then the response has only the values of this request.
    if accepted.job is None or (not accepted.is_new and is_foreign(identity, accepted.job)):
        shown = gone_job_shown(job, accepted.id)
    else:
        shown = await shown_to(identity, accepted.job)
    location = f"{request.app.state.root_path}/api/jobs/{accepted.id}"
    return Response(shown, status_code=201 if accepted.is_new else 200, headers={"Location": location})


@post(
    "/bulk",
    summary="Enqueue many jobs",
    status_code=200,
    dto=JsonBody[EnqueueManyRequest],
    request_max_body_size=MAX_BULK_BODY_BYTES,
    **permission(Permission.JOBS_ENQUEUE),
)
async def enqueue_many(
    data: JSONBody[EnqueueManyRequest],
    request: Request[Identity, Any, Any],
    store: NamedDependency[Store],
    identity: NamedDependency[Identity],
    idempotency_key: IdempotencyKey = None,
) -> BulkAnswer:
    """Enqueues up to 1,000 jobs and returns a result for each. An idempotency key covers all jobs by position."""
    # Validating 16 MB of payloads would block the event loop.
    jobs = await asyncio.to_thread(_checked, data, identity, idempotency_key, trace_of(request))
    enqueued = await store.run(enqueue_jobs(jobs))
    results = [
        BulkResult(one.id, one.answer, _REFUSED if one.answer is ResultCode.REFUSED else None) for one in enqueued
    ]
    created = sum(one.answer is ResultCode.CREATED for one in enqueued)
    log.info(log_events.JOBS_ENQUEUED, jobs=len(enqueued), created=created)
    return BulkAnswer([one.id for one in enqueued], results)


@get("/{job_id:str}", summary="Show a job", **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN))
async def show(
    job_id: FromPath[str], job_reader: NamedDependency[JobReader], identity: NamedDependency[Identity]
) -> JobShown:
    """Shows one job, from the Postgres journal if Redis no longer has it. Producers can read only their own jobs."""
    return await shown_to(identity, check_readable(identity, await job_reader.get_job(job_id)))


@get(
    "/{job_id:str}/log", summary="List a job's log lines", **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN)
)
async def log_lines(
    job_id: FromPath[str],
    store: NamedDependency[Store],
    job_reader: NamedDependency[JobReader],
    identity: NamedDependency[Identity],
    page: NamedDependency[PageRequest],
) -> PageResponse[LogLineShown]:
    """Log lines of the job's attempts, oldest first. The last 200 lines are kept."""
    job = check_readable(identity, await job_reader.get_job(job_id))
    lines = await store.run(get_job_log(job.queue, job.id))
    return page.listed([log_line_shown(line) for line in page.part_of(lines)], len(lines))


async def readable(job_id: str, store: Store, identity: Identity) -> Job:
    """Returns a job that Redis has. Raises JobNotFound also if the caller may not read it."""
    return check_readable(identity, await store.run(get_job(job_id)))


def check_readable(identity: Identity, job: Job) -> Job:
    """Returns the job. Raises JobNotFound if the caller may not read it."""
    if is_foreign(identity, job):
        raise JobNotFound(job.id)
    return job


def _checked(data: EnqueueManyRequest, identity: Identity, key: str | None, trace: TraceContext | None) -> list[NewJob]:
    def convert(index: int, item: JobRequest) -> NewJob:
        item_key = f"{key}#{index}" if key else None
        return job_from(
            item, created_by=identity.username, idempotency_key=item_key, trace=trace, prefix=f"jobs[{index}]."
        )

    return convert_jobs(data.jobs, convert)


def trace_of(request: Request[Any, Any, Any]) -> TraceContext | None:
    """The trace for new jobs: this request's span if it is recorded, else the caller's trace headers."""
    headers = request.headers
    return tracing.current_span() or read_headers(
        headers.get("traceparent"), ",".join(headers.getall("tracestate", []))
    )


jobs_router = Router("/jobs", route_handlers=[enqueue, enqueue_many, show, log_lines], tags=["jobs"])
