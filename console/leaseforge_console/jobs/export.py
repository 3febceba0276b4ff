"""The download of all jobs that match a search."""

import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, NamedTuple
from urllib.parse import urlencode

import structlog
from litestar import Response, get, post
from litestar.params import FromQuery
from litestar.response import Stream

from leaseforge.features.search.counts import count_jobs
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import MAX_QUERY_LENGTH, JobQuery, parse_query
from leaseforge.observability import log_events
from leaseforge_api.action_access import confirms, performs
from leaseforge_api.dependencies import SessionsDep
from leaseforge_api.server.closing_stream import closing_stream
from leaseforge_auth.audit.entries import MAX_REASON, VISIBLE_CHARACTER
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_console.jobs import export_file
from leaseforge_console.jobs.export_file import MEDIA_TYPES, Excel, Format, count_masked, max_jobs, write_file
from leaseforge_console.jobs.views import jobs_path
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions.export import check_export, prepare_export

_INFO = PageInfo("Export jobs", "jobs")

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
    "jsonl": FormatChoice(
        "JSON Lines",
        "With payloads, “leaseforge jobs import FILE” can read it. Imported jobs run at once, also dead ones. "
        "Scheduled jobs keep their time. Finished steps are not exported.",
        Format.JSONL,
    ),
}


@dataclass(frozen=True, slots=True)
class Download:
    """A chosen file, and what it would lack. `matches` is an upper bound unless `is_exact`.

    `masked` of the `exported` jobs cannot be imported from it. Unless `is_all_checked`, more jobs follow these.
    """

    query: JobQuery
    choice: FormatChoice
    with_content: bool
    with_secrets: bool
    matches: int
    is_exact: bool
    exported: int = 0
    masked: int = 0
    is_all_checked: bool = True

    @property
    def limit(self) -> int:
        """The number of jobs after which the file is cut."""
        return max_jobs(with_content=self.with_content)

    @property
    def path(self) -> str:
        """The address of the file."""
        return "/export/secrets.jsonl" if self.with_secrets else f"/export/jobs.{self.choice.format}"

    @property
    def fields(self) -> dict[str, object]:
        """The parameters of the file."""
        fields = {"payloads": int(self.with_content), "excel": self.choice.excel, "q": str(self.query)}
        return {name: value for name, value in fields.items() if value}

    @property
    def back(self) -> str:
        """The list of its jobs."""
        return jobs_path(self.query)


@get("/export", before_request=refuse_unknown(), **confirms(catalog.JOBS_EXPORT))
async def choose_format(
    ctx: Ctx,
    q: FromQuery[str] = "",
    format: FromQuery[str] = "",
    payloads: FromQuery[bool] = False,
    secrets: FromQuery[bool] = False,
) -> Response[Any]:
    """Shows the dialog. With a format, it redirects to the file, or asks again if that lacks or reveals something."""
    query = parse_query(q)
    ctx.identity.require_queues(*query.values("queue"))
    if not format:
        page = {
            "query": query,
            "back": jobs_path(query),
            "formats": _CHOICES,
            "max_jobs": export_file.MAX_JOBS,
            "max_jobs_with_payloads": export_file.MAX_JOBS_WITH_PAYLOADS,
        }
        return await ctx.render_dialog("jobs/export.html", page, _INFO)
    if not (choice := _CHOICES.get(format)):
        raise BadInput([FieldProblem("format", f"must be one of {', '.join(_CHOICES)}")])
    with_secrets = secrets and choice.format is Format.JSONL
    download = await _inspect(ctx, query, choice, with_content=payloads or with_secrets, with_secrets=with_secrets)
    if with_secrets or download.masked or not download.is_all_checked or download.matches > download.limit:
        return await _ask_again(ctx, download)
    return ctx.redirect(f"{HOME}{download.path}?{urlencode(download.fields)}")


async def _inspect(
    ctx: RequestContext, query: JobQuery, choice: FormatChoice, *, with_content: bool, with_secrets: bool
) -> Download:
    resolved = await check_export(ctx.store, ctx.identity, query, with_content=with_content, with_secrets=with_secrets)
    counts = await ctx.store.run(count_jobs(resolved))
    matches = counts.candidates if counts.total is None else counts.total
    download = Download(query, choice, with_content, with_secrets, matches, counts.total is not None)
    if choice.format is not Format.JSONL or not with_content or with_secrets:
        return download
    with ctx.console.exports.reserve(ctx.user):
        exported, masked, is_all_checked = await count_masked(ctx.store, resolved)
    if is_all_checked and exported < download.limit:
        download = replace(download, matches=exported, is_exact=True)
    return replace(download, exported=exported, masked=masked, is_all_checked=is_all_checked)


async def _ask_again(ctx: RequestContext, download: Download, reason: str = "", error: str = "") -> Response[str]:
    page = {"download": download, "reason": reason, "error": error}
    return await ctx.render("jobs/confirm_export.html", page, _INFO, status=422 if error else 200)


@get(["/export/jobs.csv", "/export/jobs.jsonl"], before_request=refuse_unknown(), **performs(catalog.JOBS_EXPORT))
async def export_jobs(
    ctx: Ctx,
    sessions: SessionsDep,
    q: FromQuery[str] = "",
    payloads: FromQuery[bool] = False,
    excel: FromQuery[Excel | None] = None,
) -> Stream:
    """Streams a masked file. All checks come first, because a later error could only break the download."""
    format = Format(ctx.request.scope["path"].rpartition(".")[2])
    query = await prepare_export(ctx.action, parse_query(q), format=format.value, with_content=payloads)
    return _stream(ctx, sessions, query, format, with_content=payloads, excel=excel)


@post("/export/secrets.jsonl", **performs(catalog.SECRETS_EXPORT))
async def export_secrets(ctx: Ctx, sessions: SessionsDep) -> Response[Any]:
    """Streams a file with unmasked payloads and tags. It is a POST, so that no link can start it."""
    form = await ctx.form()
    typed, reason = parse_query(form.text("q", limit=MAX_QUERY_LENGTH)), form.text("reason")
    query = await prepare_export(ctx.action, typed, format=Format.JSONL.value, with_content=True, with_secrets=True)
    if not re.search(VISIBLE_CHARACTER, reason) or len(reason) > MAX_REASON:
        download = await _inspect(ctx, typed, _CHOICES["jsonl"], with_content=True, with_secrets=True)
        return await _ask_again(ctx, download, reason, f"Enter a reason of up to {MAX_REASON} characters.")
    return _stream(ctx, sessions, query, Format.JSONL, with_content=True, with_secrets=True)


def _stream(
    ctx: RequestContext,
    sessions: Sessions,
    query: JobQuery,
    format: Format,
    *,
    with_content: bool,
    with_secrets: bool = False,
    excel: Excel | None = None,
) -> Stream:
    reservation = ctx.console.exports.reserve(ctx.user)
    log.info(log_events.JOBS_EXPORTED, format=format.value, with_content=with_content, user=ctx.user)

    async def has_ended() -> bool:
        return bool(await sessions.ended([ctx.request.auth]))

    async def chunks() -> AsyncIterator[bytes]:
        with reservation:
            async for chunk in write_file(
                ctx.store,
                query,
                format=format,
                with_content=with_content,
                with_secrets=with_secrets,
                has_ended=has_ended,
                excel=excel,
            ):
                yield chunk

    name = f"jobs-{datetime.now(UTC):%Y%m%d-%H%M%S}{'-with-secrets' if with_secrets else ''}.{format}"
    headers = {"Content-Disposition": f'attachment; filename="{name}"', "Cache-Control": "no-store"}
    return closing_stream(chunks(), media_type=MEDIA_TYPES[format], headers=headers)
