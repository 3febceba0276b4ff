"""Runs an action on each selected row of a table. Each row gets a separate audit entry."""

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime

from leaseforge.core.transitions.actions.queues import check_pause_end
from leaseforge.model.schedule import to_unix_ms
from leaseforge_auth.audit.action import action_of
from leaseforge_console.formatting.tables import Table, TableQuery
from leaseforge_console.web import htmx
from leaseforge_console.web.context import RequestContext
from leaseforge_console.web.forms import FormData, parse_future_time
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions.context import ActionContext


def query_form(ctx: RequestContext) -> FormData:
    """The fields in the address, as a selection bar sends them."""
    return FormData(list(ctx.request.query_params.multi_items()))


def find_all_matches[Row](form: FormData, table: Table[Row], rows: Sequence[Row]) -> list[Row]:
    """The rows behind "Select all": those that match the search and the filter, on all pages."""
    return table.find(rows, TableQuery(form.text("q"), form.text("only")))


def read_until(form: FormData) -> datetime | None:
    """Reads the optional end in the user's time zone. Raises BadInput, before any row is changed."""
    if not (text := form.text("until")):
        return None
    until = parse_future_time(text, "until")
    check_pause_end(to_unix_ms(until, "until"), round(time.time() * 1000))
    return until


def list_path(ctx: RequestContext, path: str) -> str:
    """The page on which the rows were selected. Without JavaScript that is unknown, and the list at `path` is used."""
    return ctx.page_behind_dialog(HOME + path) if htmx.is_htmx(ctx.request) else HOME + path


async def act_on_each(
    ctx: RequestContext, targets: Sequence[str], act: Callable[[ActionContext, str], Awaitable[bool]]
) -> int:
    """Returns how many targets were changed. `act` returns False for one that no longer fits the action."""
    done = 0
    try:
        for target in targets:
            audit, status = await action_of(ctx.request).begin_part(target), 500
            try:
                is_changed = await act(replace(ctx.action, audit=audit, refresh_pages=None), target)
                done, status = done + is_changed, 200 if is_changed else 409
            finally:
                await audit.close(status)
    finally:
        ctx.action.note(selected=len(targets), done=done)
        ctx.live.refresh(ctx.request.auth)
    return done
