"""The download of all jobs that match a search."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime

import structlog
from litestar import get
from litestar.di import NamedDependency
from litestar.params import FromQuery
from litestar.response import Stream

from leaseforge.features.search.sets import select_queues
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.query import parse_query
from leaseforge.observability import log_events
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.audit.action import action_of
from leaseforge_auth.errors import NotPermitted
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_console.context import RequestContext
from leaseforge_console.jobs.export_file import MEDIA_TYPES, Excel, Format, write_file

log = structlog.get_logger()


@get(["/export/jobs.csv", "/export/jobs.jsonl"], **permission(Permission.JOBS_READ, audit="jobs.export"))
async def export_jobs(
    ctx: NamedDependency[RequestContext],
    sessions: NamedDependency[Sessions],
    q: FromQuery[str] = "",
    payloads: FromQuery[bool] = False,
    excel: FromQuery[Excel | None] = None,
) -> Stream:
    """Streams the file. All checks come first, because a later error could only break the download."""
    if payloads and not ctx.identity.can(Permission.PAYLOADS_READ):
        raise NotPermitted(Permission.PAYLOADS_READ)
    query = await ctx.store.run(resolve_query(parse_query(q)))
    if query.values("queue"):
        await ctx.store.run(select_queues(query))  # Raises QueueNotFound.
    reservation = ctx.console.exports.reserve(ctx.user)
    format = Format(ctx.request.scope["path"].rpartition(".")[2])
    if payloads:
        action_of(ctx.request).exempt_from_quota()
    ctx.audit(filter=str(query), format=format.value, payloads=payloads)
    old_fields = {"list": "jobs", "whole": payloads}
    log.info(log_events.JOBS_EXPORTED, format=format.value, with_content=payloads, user=ctx.user, **old_fields)

    async def has_ended() -> bool:
        return bool(await sessions.ended([ctx.request.auth]))

    async def chunks() -> AsyncIterator[bytes]:
        with reservation:
            async for chunk in write_file(
                ctx.store, query, format=format, with_content=payloads, has_ended=has_ended, excel=excel
            ):
                yield chunk

    name = f"jobs-{datetime.now(UTC):%Y%m%d-%H%M%S}.{format}"
    headers = {"Content-Disposition": f'attachment; filename="{name}"', "Cache-Control": "no-store"}
    return Stream(chunks(), media_type=MEDIA_TYPES[format], headers=headers)
