"""Ended jobs in the Postgres journal, also those that Redis no longer has."""

from dataclasses import dataclass
from urllib.parse import urlencode

from litestar import Response, get

from leaseforge.model.jobs import Job
from leaseforge.model.states import ENDED
from leaseforge_api.dependencies import PageDep
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting.filters import STATE_LABELS
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown

_FILTERS = ("queue", "type", "state", "tag", "created_by")
PATH = "/jobs/history"


@dataclass(frozen=True, slots=True)
class HistoryPage:
    """The page. `filters` has all fields of the form by name; `older` is the path of the next page."""

    jobs: tuple[Job, ...]
    filters: dict[str, str]
    states: tuple[tuple[str, str], ...]
    older: str | None
    is_on: bool


@get(PATH, before_request=refuse_unknown(*_FILTERS), **permission(Permission.JOBS_READ))
async def show_history(ctx: Ctx, page: PageDep) -> Response[str]:
    """A page of ended jobs, newest first."""
    query = ctx.request.query_params
    filters = {name: query.get(name, "") for name in _FILTERS}
    jobs: tuple[Job, ...] = ()
    older = None
    found = await ctx.reader.search_history(
        queue=filters["queue"] or None,
        type=filters["type"] or None,
        state=next((state for state in ENDED if state == filters["state"]), None),
        tag=filters["tag"] or None,
        created_by=filters["created_by"] or None,
        place=page.position,
        limit=page.limit,
    )
    if found is not None:
        jobs = found.items
        if found.next:
            # The cursor is valid only with exactly the same filters.
            kept = [(name, value) for name, value in query.multi_items() if name != "cursor"]
            older = f"{PATH}?{urlencode([*kept, ('cursor', page.cursor_for(found.next))])}"
    states = (("", "Any"), *((state.value, STATE_LABELS[state].capitalize()) for state in ENDED))
    shown = HistoryPage(jobs, filters, states, older, is_on=found is not None)
    return await ctx.render("jobs/history.html", shown, PageInfo("Job history", "jobs"))
