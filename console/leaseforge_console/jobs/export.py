"""The download of all jobs that match a search."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime

import structlog
from litestar import get
from litestar.params import FromQuery
from litestar.response import Stream

from leaseforge.model.query import parse_query
from leaseforge.observability import log_events
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import SessionsDep
from leaseforge_console.context import Ctx
from leaseforge_console.jobs.export_file import MEDIA_TYPES, Excel, Format, write_file
from leaseforge_control.actions import catalog
from leaseforge_control.actions.export import prepare_export

log = structlog.get_logger()


@get(["/export/jobs.csv", "/export/jobs.jsonl"], **performs(catalog.JOBS_EXPORT))
async def export_jobs(
    ctx: Ctx,
    sessions: SessionsDep,
    q: FromQuery[str] = "",
    payloads: FromQuery[bool] = False,
    excel: FromQuery[Excel | None] = None,
) -> Stream:
    """Streams the file. All checks come first, because a later error could only break the download."""
    format = Format(ctx.request.scope["path"].rpartition(".")[2])
    query = await prepare_export(ctx.action, parse_query(q), format=format.value, with_content=payloads)
    reservation = ctx.console.exports.reserve(ctx.user)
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
