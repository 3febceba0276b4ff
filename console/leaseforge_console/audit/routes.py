"""The audit log and its export."""

import asyncio
from dataclasses import replace
from itertools import compress
from typing import Annotated

from litestar import Response, get
from litestar.params import QueryParameter
from litestar.response import Stream

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.queries.restorable import find_restorable
from leaseforge.features.bulk.actions import get_operation
from leaseforge.features.schedules.actions import find_schedule_queue
from leaseforge.features.workers.queries import get_worker
from leaseforge.model.errors import (
    BadInput,
    BulkNotFound,
    JobNotFound,
    LeaseforgeError,
    ScheduleNotFound,
    WorkerNotFound,
)
from leaseforge_api.dependencies import UsersDep
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.audit.lines import FILE_NAME, MEDIA_TYPE, as_line
from leaseforge_auth.audit.search import Found, export, search
from leaseforge_auth.errors import UserNotFound
from leaseforge_console.audit.views import PAGE_SIZE, PARAMETERS, AuditQuery, AuditRow, audit_page
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown


@get("/audit", before_request=refuse_unknown(*PARAMETERS), **permission(Permission.AUDIT_READ, checks_queues=False))
async def show_audit(
    ctx: Ctx, users: UsersDep, before: Annotated[int | None, QueryParameter(ge=1, le=2**53)] = None
) -> Response[str]:
    """Lists matching actions, newest first."""
    query = AuditQuery(ctx.request.query_params)
    errors: dict[str, str] = {}
    try:
        found = await search(ctx.store, query.page_filter(), before=before, limit=PAGE_SIZE)
    except BadInput as error:
        found, errors = Found((), 0, 0, None), by_field(error)
    page = audit_page(query, found, errors, is_first=before is None)
    page = replace(page, rows=await _unlink_missing_targets(ctx, users, page.rows))
    if deletions := [row.deletion for row in page.rows if row.deletion]:
        queues = await ctx.store.run(list_queue_names())
        page = replace(page, restorable=await ctx.store.run(find_restorable(queues, deletions)))
    return await ctx.render("audit/index.html", page, PageInfo("Audit log", "audit"), status=400 if errors else 200)


@get(
    "/audit/export",
    before_request=refuse_unknown(*PARAMETERS),
    **permission(Permission.AUDIT_READ, checks_queues=False),
)
async def export_audit(ctx: Ctx) -> Stream:
    """Downloads all matching actions as JSON lines, oldest first."""
    rows = export(ctx.store, AuditQuery(ctx.request.query_params).export_filter())
    headers = {"Content-Disposition": f'attachment; filename="{FILE_NAME}"', "Cache-Control": "no-store"}
    return Stream((as_line(row) async for row in rows), media_type=MEDIA_TYPE, headers=headers)


async def _unlink_missing_targets(ctx: RequestContext, users: Users, rows: list[AuditRow]) -> list[AuditRow]:
    paths = list({row.sentence.path for row in rows})
    missing = set(compress(paths, await asyncio.gather(*(_is_missing(ctx, users, path) for path in paths))))
    return [
        replace(row, sentence=replace(row.sentence, path="")) if row.sentence.path in missing else row for row in rows
    ]


async def _is_missing(ctx: RequestContext, users: Users, path: str) -> bool:
    try:
        match path.split("/")[1:]:
            case "users", name:
                await users.show(name)
            case "jobs", job_id if ctx.reader.history is None:  # the journal keeps jobs that Redis has removed
                await ctx.store.run(get_job_summary(job_id, with_deleted=True))
            case "schedules", name:
                await ctx.store.run(find_schedule_queue(name))
            case "operations", operation_id:
                await ctx.store.run(get_operation(operation_id))
            case "workers", worker_id:
                await ctx.store.run(get_worker(worker_id))
    except UserNotFound, JobNotFound, ScheduleNotFound, BulkNotFound, WorkerNotFound:
        return True
    except LeaseforgeError:  # a damaged target must not hide the log
        return False
    return False


routes = [show_audit, export_audit]
