"""The download of all jobs that match a search."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any, NamedTuple
from urllib.parse import urlencode

import structlog
from litestar import Response, get
from litestar.params import FromQuery
from litestar.response import Stream

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import parse_query
from leaseforge.observability import log_events
from leaseforge_api.action_access import confirms, performs
from leaseforge_api.dependencies import SessionsDep
from leaseforge_api.streams import closing_stream
from leaseforge_console.context import Ctx
from leaseforge_console.jobs.export_file import MAX_JOBS, MAX_JOBS_WITH_PAYLOADS, MEDIA_TYPES, Excel, Format, write_file
from leaseforge_console.jobs.views import jobs_path
from leaseforge_console.layout import PageInfo
from leaseforge_console.list_parameters import refuse_unknown
from leaseforge_console.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions.export import prepare_export

log = structlog.get_logger()


class FormatChoice(NamedTuple):
    """A format in the dialog."""

    label: str
    hint: str
    format: Format
    excel: str = ""


_CHOICES = {
    "csv": FormatChoice("CSV", "", Format.CSV),
    "excel": FormatChoice("CSV for Excel", "", Format.CSV, "commas"),
    "excel-semicolons": FormatChoice(
        "CSV for Excel (semicolons)", "If your Excel uses a decimal comma.", Format.CSV, "semicolons"
    ),
    "jsonl": FormatChoice("JSON Lines", "", Format.JSONL),
}


@get("/export", before_request=refuse_unknown(), **confirms(catalog.JOBS_EXPORT))
async def choose_format(
    ctx: Ctx, q: FromQuery[str] = "", format: FromQuery[str] = "", payloads: FromQuery[bool] = False
) -> Response[Any]:
    """Shows the dialog. With a format, it redirects to the file."""
    query = parse_query(q)
    if format:
        if not (choice := _CHOICES.get(format)):
            raise BadInput([FieldProblem("format", f"must be one of {', '.join(_CHOICES)}")])
        parameters = {"payloads": int(payloads), "excel": choice.excel, "q": q}
        search = urlencode({name: value for name, value in parameters.items() if value})
        return ctx.redirect(f"{HOME}/export/jobs.{choice.format}?{search}")
    page = {
        "query": query,
        "back": jobs_path(query),
        "formats": _CHOICES,
        "max_jobs": MAX_JOBS,
        "max_jobs_with_payloads": MAX_JOBS_WITH_PAYLOADS,
    }
    return await ctx.render_dialog("jobs/export.html", page, PageInfo("Export jobs", "jobs"))


@get(["/export/jobs.csv", "/export/jobs.jsonl"], before_request=refuse_unknown(), **performs(catalog.JOBS_EXPORT))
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
    log.info(log_events.JOBS_EXPORTED, format=format.value, with_content=payloads, user=ctx.user)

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
    return closing_stream(chunks(), media_type=MEDIA_TYPES[format], headers=headers)
