"""Any list of jobs as a file: everything its filter finds, sent while it is read."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime

import structlog
from litestar import get
from litestar.di import NamedDependency
from litestar.params import FromQuery
from litestar.response import Stream

from leaseforge.observability import log_events
from leaseforge.queries.queues import get_queue
from leaseforge.search.query import JobQuery
from leaseforge_api.live.reservation import Reservation
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_console.context import RequestContext
from leaseforge_console.exporting import MEDIA_TYPES, Format, lines
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList
from leaseforge_console.views.list_tools import wanted

log = structlog.get_logger()


@get(
    ["/export/jobs.csv", "/export/jobs.jsonl"],
    **permission(Permission.JOBS_READ, audit="jobs.export"),
)
async def export_jobs(
    ctx: NamedDependency[RequestContext],
    sessions: NamedDependency[Sessions],
    asked: NamedDependency[Asked],
    payloads: FromQuery[bool] = False,
) -> Stream:
    """All jobs that match."""
    return await _file(_Content(ctx, sessions, JobList.JOBS, asked, payloads))


@get(
    ["/export/delayed.csv", "/export/delayed.jsonl"],
    **permission(Permission.DELAYED_READ, audit="delayed.export"),
)
async def export_delayed(
    ctx: NamedDependency[RequestContext],
    sessions: NamedDependency[Sessions],
    asked: NamedDependency[Asked],
    payloads: FromQuery[bool] = False,
) -> Stream:
    """The delayed jobs that match, next due first."""
    return await _file(_Content(ctx, sessions, JobList.DELAYED, asked, payloads))


@get(
    ["/export/dead.csv", "/export/dead.jsonl"],
    **permission(Permission.DLQ_READ, audit="dlq.export"),
)
async def export_dead(
    ctx: NamedDependency[RequestContext],
    sessions: NamedDependency[Sessions],
    asked: NamedDependency[Asked],
    payloads: FromQuery[bool] = False,
) -> Stream:
    """The dead jobs that match, newest first."""
    return await _file(_Content(ctx, sessions, JobList.DEAD, asked, payloads))


@dataclass(frozen=True, slots=True)
class _Content:
    """What is asked for, and what it is made with. `whole` is with payloads."""

    ctx: RequestContext
    sessions: Sessions
    list: JobList
    asked: Asked
    whole: bool


async def _file(content: _Content) -> Stream:
    """Whatever is wrong is found before the first byte leaves: later it could only be told by a broken file."""
    ctx, list_, asked, whole = content.ctx, content.list, content.asked, content.whole
    if whole and not ctx.identity.can(Permission.PAYLOADS_READ):
        raise NotPermitted(Permission.PAYLOADS_READ)
    now = datetime.now(UTC)
    jobs = wanted(list_, asked, now)
    for queue in jobs.values("queue"):
        await ctx.store.run(get_queue(queue))
    seat = ctx.console.exports.take(ctx.user)
    form = Format(ctx.request.scope["path"].rpartition(".")[2])
    filter_ = asked.at("").query().removeprefix("?")
    ctx.audit(filter=filter_, format=form.value, payloads=whole)
    log.info(log_events.JOBS_EXPORTED, list=list_.value, format=form.value, whole=whole, user=ctx.user)
    name = f"{list_.value}-{now:%Y%m%d-%H%M%S}.{form.value}"
    headers = {"Content-Disposition": f'attachment; filename="{name}"', "Cache-Control": "no-store"}
    pieces = _pieces(content, jobs, form, seat)
    return Stream(pieces, media_type=MEDIA_TYPES[form], headers=headers)


async def _pieces(content: _Content, jobs: JobQuery, form: Format, seat: Reservation) -> AsyncIterator[bytes]:
    session: str = content.ctx.request.auth

    async def has_ended() -> bool:
        return session in await content.sessions.ended([session])

    with seat:
        async for piece in lines(content.ctx.store, jobs, form=form, whole=content.whole, has_ended=has_ended):
            yield piece
