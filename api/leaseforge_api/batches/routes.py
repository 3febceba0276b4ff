"""Routes that create a batch and add members. To read or cancel a batch, use the routes of its `then` job."""

import asyncio
from dataclasses import replace
from typing import Any

from litestar import Request, Response, Router, post
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody

from leaseforge.core.queries.jobs import get_job, get_job_summary
from leaseforge.core.transitions.idempotency import body_hash
from leaseforge.features.batches.producer import add_to_batch, create_batch
from leaseforge.model.errors import BadInput, FieldProblem, JobNotFound
from leaseforge.model.jobs import Job, NewJob, ResultCode
from leaseforge.store.async_store import Store
from leaseforge_api.batches.schemas import BatchRequest, MembersRequest
from leaseforge_api.jobs.requests import IdempotencyKey, JobRequest, convert_jobs, job_from
from leaseforge_api.jobs.routes import check_readable, trace_of
from leaseforge_api.jobs.schemas import JobResponse, gone_job_response, job_response_for
from leaseforge_api.server.bodies import MAX_BULK_BODY_BYTES, JsonBody
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission


@post("/", summary="Create a batch", dto=JsonBody[BatchRequest], **permission(Permission.JOBS_ENQUEUE))
async def create(
    data: JSONBody[BatchRequest],
    request: Request[Identity, Any, Any],
    store: NamedDependency[Store],
    idempotency_key: IdempotencyKey = None,
) -> Response[JobResponse]:
    """Stores the members and returns the `then` job, whose id is the id of the batch.

    A repeated request with the same key stores the members that are still missing, and gets status 200.
    """
    identity = request.user
    if data.then.delay_seconds or data.then.scheduled_at:
        raise BadInput([FieldProblem("then", "runs when the batch ends: remove delay_seconds and scheduled_at")])
    then = job_from(
        data.then,
        created_by=identity.username,
        idempotency_key=idempotency_key,
        trace=trace_of(request.scope),
        prefix="then.",
    )
    if data.member_of is not None:
        outer = await _get_batch(store, identity, data.member_of)
        then = replace(then, batch=outer.id, batch_queue=outer.queue)
    members = await _convert_members(data, request)
    stored = await store.run(create_batch(members, then, within_ms=round(data.within_seconds * 1000)))
    is_new = stored.answer is ResultCode.CREATED
    try:
        job = await store.run(get_job(stored.id, queue=stored.queue))
        shown = await job_response_for(identity, job if is_new else check_readable(identity, job))
    except JobNotFound:
        shown = gone_job_response(then, stored.id)
    location = f"{request.app.state.root_path}/api/jobs/{stored.id}"
    return Response(shown, status_code=201 if is_new else 200, headers={"Location": location})


@post(
    "/{job_id:str}/jobs",
    summary="Add jobs to a batch",
    status_code=204,
    dto=JsonBody[MembersRequest],
    **permission(Permission.JOBS_ENQUEUE),
)
async def add_members(
    job_id: FromPath[str],
    data: JSONBody[MembersRequest],
    request: Request[Identity, Any, Any],
    store: NamedDependency[Store],
    idempotency_key: IdempotencyKey = None,
) -> None:
    """Adds members to a batch that has not ended. The same jobs with the same key are added once."""
    members = await _convert_members(data, request)
    batch = await _get_batch(store, request.user, job_id)
    # Includes the jobs, so that a key that is reused for other jobs does not drop them.
    key = idempotency_key and "\0".join((request.user.username, idempotency_key, *map(body_hash, members)))
    await store.run(add_to_batch(batch.queue, batch.id, members, idempotency_key=key))


async def _get_batch(store: Store, identity: Identity, batch_id: str) -> Job:
    """Returns the `then` job. Raises JobNotFound unless the caller created it or may read it."""
    job = await store.run(get_job_summary(batch_id))
    return job if job.created_by == identity.username else check_readable(identity, job)


async def _convert_members(data: MembersRequest, request: Request[Identity, Any, Any]) -> list[NewJob]:
    trace = trace_of(request.scope)

    def convert(index: int, item: JobRequest) -> NewJob:
        return job_from(item, created_by=request.user.username, trace=trace, prefix=f"jobs[{index}].")

    # Validating 16 MB of payloads would block the event loop.
    return await asyncio.to_thread(convert_jobs, data.jobs, convert)


batches_router = Router(
    "/batches", route_handlers=[create, add_members], tags=["batches"], request_max_body_size=MAX_BULK_BODY_BYTES
)
