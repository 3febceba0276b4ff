"""Search for ended jobs in the Postgres journal."""

from datetime import datetime
from typing import Annotated

from litestar import Router, get
from litestar.params import QueryParameter
from msgspec import Struct

from leaseforge.model.query import state_named
from leaseforge_api.dependencies import PageDep, ReaderDep
from leaseforge_api.field_types import StateName
from leaseforge_api.jobs.lists import CreatedBy, Tag, Type
from leaseforge_api.jobs.schemas import JobResponse, listed_job_response
from leaseforge_api.paging import QueueFilter
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission


class HistoryPage(Struct, frozen=True):
    """One page of ended jobs. `next` is the cursor of the next page, null on the last one."""

    items: list[JobResponse]
    next: str | None


@get("/history", summary="Search ended jobs", **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN))
async def search_history(
    reader: ReaderDep,
    page: PageDep,
    queue: QueueFilter = None,
    in_state: Annotated[
        StateName | None, QueryParameter(name="state", description="completed, dead or cancelled.")
    ] = None,
    type: Type = None,
    tag: Tag = None,
    created_by: CreatedBy = None,
    from_at: Annotated[
        datetime | None, QueryParameter(name="from", description="Created at or after this instant.")
    ] = None,
    to_at: Annotated[datetime | None, QueryParameter(name="to", description="Created before this instant.")] = None,
) -> HistoryPage:
    """Ended jobs in the Postgres journal, newest first, also those that Redis no longer has. Without payloads.

    A producer sees its own jobs only. Without a journal the list is empty.
    """
    found = await reader.search_history(
        queue=queue,
        type=type,
        state=state_named(in_state) if in_state else None,
        tag=tag,
        created_by=created_by,
        created_from=from_at,
        created_before=to_at,
        place=page.position,
        limit=page.limit,
    )
    if found is None:
        return HistoryPage([], None)
    items = [listed_job_response(reader.identity, job) for job in found.items]
    return HistoryPage(items, None if found.next is None else page.cursor_for(found.next))


job_history_router = Router("/jobs", route_handlers=[search_history], tags=["jobs"])
