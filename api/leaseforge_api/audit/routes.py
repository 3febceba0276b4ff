"""Routes that list and export the audit trail."""

from collections.abc import AsyncIterator
from datetime import datetime
from typing import Annotated

from litestar import Router, get
from litestar.di import NamedDependency, Provide
from litestar.params import QueryParameter
from litestar.response import Stream

from leaseforge.store.async_store import Store
from leaseforge_api.audit.schemas import AuditPage
from leaseforge_api.dependencies import PageDep, StoreDep
from leaseforge_api.field_types import unix_ms
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.audit.entries import Result
from leaseforge_auth.audit.lines import FILE_NAME, MEDIA_TYPE, as_line, audited
from leaseforge_auth.audit.search import Filter, export, search

_TEXT = 200


async def audit_filter(
    user: Annotated[str, QueryParameter(max_length=_TEXT, description="Actions of this account.")] = "",
    action: Annotated[
        str, QueryParameter(max_length=_TEXT, description="`queue.purge`, or `queue` for all actions on queues.")
    ] = "",
    target: Annotated[str, QueryParameter(max_length=_TEXT, description="The queue, job or account acted on.")] = "",
    result: Annotated[Result | None, QueryParameter(description="Result of the action.")] = None,
    since: Annotated[datetime | None, QueryParameter(description="Started at or after this time.")] = None,
    until: Annotated[datetime | None, QueryParameter(description="Started before this time.")] = None,
) -> Filter:
    """Reads the filter from the query parameters."""
    return Filter(user, action, target, result, unix_ms(since), unix_ms(until))


@get("/", summary="List audited actions", **permission(Permission.AUDIT_READ, checks_queues=False))
async def index(store: StoreDep, actions: NamedDependency[Filter], page: PageDep) -> AuditPage:
    """Actions, newest first. If a page has few results, `next` continues the search."""
    found = await search(store, actions, before=page.offset or None, limit=page.limit)
    following = None if found.next_before is None else page.cursor_for(found.next_before)
    return AuditPage([audited(row) for row in found.rows], found.searched, found.total, following)


@get(
    "/export", summary="Export the audit trail as JSON lines", **permission(Permission.AUDIT_READ, checks_queues=False)
)
async def as_lines(store: StoreDep, actions: NamedDependency[Filter]) -> Stream:
    """All matching actions, oldest first, with one JSON object per line."""
    headers = {"Content-Disposition": f'attachment; filename="{FILE_NAME}"'}
    return Stream(_lines(store, actions), media_type=MEDIA_TYPE, headers=headers)


async def _lines(store: Store, actions: Filter) -> AsyncIterator[bytes]:
    async for row in export(store, actions):
        yield as_line(row)


audit_router = Router(
    "/audit",
    route_handlers=[index, as_lines],
    dependencies={"actions": Provide(audit_filter)},
    tags=["audit"],
)
