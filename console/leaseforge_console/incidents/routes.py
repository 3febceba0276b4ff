"""The list of open and closed incidents, and the actions on them."""

from dataclasses import dataclass, replace
from functools import partial
from typing import Annotated, Any

from litestar import Response, get, post
from litestar.params import FromPath, QueryParameter

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_api.dependencies import UsersDep
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting.filters import mute_id
from leaseforge_console.formatting.tables import Pager, offset_pager
from leaseforge_console.web import edits
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Link
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions import incidents as actions
from leaseforge_control.incidents.lifecycle import growth_threshold
from leaseforge_control.incidents.model import Incident, IncidentRecord
from leaseforge_control.incidents.rules import rank
from leaseforge_control.incidents.store import get_incident, list_incidents, list_open
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

PAGE_SIZE = 50
_MUTE_S = {"hour": 3600, "day": 86_400, "week": 7 * 86_400, "doubled": None}
_PAGE = PageInfo("Incidents", "incidents")
_LIST = f"{HOME}/incidents"
_MUTE_CHANGED = "Someone changed the mute of this incident in the meantime."


@dataclass(frozen=True, slots=True)
class IncidentsPage:
    """One page of the open or the closed incidents."""

    records: list[IncidentRecord]
    pager: Pager
    is_closed: bool
    unstored: list[Incident]
    """Incidents that keep Redis from storing them."""


async def load_closed(store: Store, _snapshot: Snapshot, offset: int) -> IncidentsPage:
    """Reads a page of closed incidents, newest first."""
    total, records = await store.run(list_incidents(is_closed=True, offset=offset, limit=PAGE_SIZE))
    pager = offset_pager("/incidents?state=closed", offset, PAGE_SIZE, total, "incident")
    return IncidentsPage(records, pager, True, [])


async def load_open(store: Store, _snapshot: Snapshot) -> list[IncidentRecord]:
    """Reads all open incidents, newest first."""
    return await store.run(list_open())


def open_page(snapshot: Snapshot, records: list[IncidentRecord], *, offset: int) -> IncidentsPage:
    """Sorts like the overview. Known incidents and those whose cause is gone come last."""

    def order(record: IncidentRecord) -> tuple[bool, int]:
        return bool(record.cleared_at or record.is_known), rank(record.incident)

    unstored = [
        incident
        for incident in snapshot.incidents
        if incident.kind in ("replicas_missing", "read_only") and incident.key not in snapshot.incident_records
    ]
    pager = offset_pager("/incidents", offset, PAGE_SIZE, len(records), "incident")
    notes = {incident.key: incident.private_note for incident in snapshot.incidents}
    shown = [
        replace(record, incident=replace(record.incident, private_note=notes.get(record.incident.key, "")))
        for record in sorted(records, key=order)[offset : offset + PAGE_SIZE]
    ]
    return IncidentsPage(shown, pager, False, unstored)


@get("/incidents", before_request=refuse_unknown(), **permission(Permission.SYSTEM_READ))
async def show_incidents(
    ctx: Ctx,
    tab: Annotated[str, QueryParameter(name="state")] = "open",
    offset: Annotated[int, QueryParameter(ge=0, le=10_000)] = 0,
) -> Response[Any]:
    """Lists incidents, including muted ones and those whose cause is gone."""
    if tab == "closed":
        closed = LivePage(Topic(load_closed, (offset,)), _PAGE, lambda _snapshot, page: page)
        return await ctx.render_live("incidents/index.html", closed)
    build = partial(open_page, offset=offset)
    return await ctx.render_live("incidents/index.html", LivePage(Topic(load_open, ()), _PAGE, build))


@post("/incidents/{incident_id:str}/acknowledge", **performs(catalog.INCIDENT_ACKNOWLEDGE))
async def acknowledge_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Acknowledges an incident, unless it got worse or someone else already has."""
    record = await _read(ctx, incident_id)
    if record.id != incident_id:
        return ctx.refuse(ctx.page_behind_dialog(_LIST), f"{_describe_worsening(record)} Nothing was changed.")
    if (user := record.acknowledged_by) not in (None, ctx.user):
        return ctx.refuse(ctx.page_behind_dialog(_LIST), f"{user} has already acknowledged this incident.")
    await actions.acknowledge(ctx.action, incident_id)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), "Acknowledged the incident.")


@get("/incidents/{incident_id:str}/mute", **confirms(catalog.INCIDENT_MUTE))
async def confirm_mute(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Asks for the length of the mute."""
    record = await _read(ctx, incident_id)
    return await _render_mute(ctx, record, "hour", "", _describe_worsening(record) if record.id != incident_id else "")


@post("/incidents/{incident_id:str}/mute", **performs(catalog.INCIDENT_MUTE))
async def mute_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Mutes an incident, or marks it as known. Asks again if it got worse, or has a mute that the page did not show."""
    form, record, back = await ctx.form(), await _read(ctx, incident_id), ctx.page_behind_dialog(_LIST)
    length = form.text("length") or "hour"
    if length not in (*_MUTE_S, "known"):
        raise BadInput([FieldProblem("length", f"must be one of {', '.join(_MUTE_S)}")])
    if (is_worse := record.id != incident_id) or await _has_unseen_mute(ctx, record):
        change, effect = (_describe_worsening(record), "mute") if is_worse else (_MUTE_CHANGED, "replace")
        if length == "known":
            return ctx.refuse(back, f"{change} Nothing was changed.")
        question = f"{change} Confirm again to {effect} it."
        return await _render_mute(ctx, record, length, form.text("reason"), question, 409)
    if length == "known":
        record, text = await actions.mark_known(ctx.action, incident_id), "Marked as known. Its jobs are still counted."
    else:
        record, text = await actions.mute(ctx.action, incident_id, _MUTE_S[length]), "Muted the incident."
    undo = Link("Undo", f"/incidents/{incident_id}/unmute?seen={mute_id(record)}", is_post=True)
    return ctx.redirect(back, text, link=undo)


@post("/incidents/{incident_id:str}/unmute", **performs(catalog.INCIDENT_UNMUTE))
async def unmute_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Ends the mute that the page showed."""
    if await _has_unseen_mute(ctx, await _read(ctx, incident_id)):
        return ctx.refuse(ctx.page_behind_dialog(_LIST), f"{_MUTE_CHANGED} Nothing was changed.")
    await actions.unmute(ctx.action, incident_id)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), "Unmuted the incident.")


@get("/incidents/{incident_id:str}/assign", **confirms(catalog.INCIDENT_ASSIGN))
async def confirm_assign(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Asks for the assignee."""
    record = await _read(ctx, incident_id)
    return await _render_assign(ctx, record, record.assignee or ctx.user)


@post("/incidents/{incident_id:str}/assign", **performs(catalog.INCIDENT_ASSIGN))
async def assign_incident(ctx: Ctx, users: UsersDep, incident_id: FromPath[str]) -> Response[Any]:
    """Assigns an incident, or removes the assignment. Asks again if someone else has changed it since the dialog."""
    form, record = await ctx.form(), await _read(ctx, incident_id)
    assignee = form.text("assignee")
    if (assignee or None) != record.assignee and edits.is_outdated(form.text("seen"), edits.identify(record.assignee)):
        return await _render_assign(ctx, record, assignee, edits.describe_conflict(record.assignee or "nobody"), 409)
    try:
        await actions.assign(ctx.action, users, incident_id, assignee or None)
    except BadInput:
        return await _render_assign(ctx, record, assignee, "No user has this name.", 422)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Assigned the incident to {assignee or 'nobody'}.")


async def _read(ctx: RequestContext, incident_id: str) -> IncidentRecord:
    record = await ctx.store.run(get_incident(incident_id))
    ctx.identity.require_queues(record.incident.queue or ALL_QUEUES)
    return record


async def _has_unseen_mute(ctx: RequestContext, record: IncidentRecord) -> bool:
    return record.is_muted and edits.is_outdated(await ctx.read_seen(), mute_id(record))


def _describe_worsening(record: IncidentRecord) -> str:
    return f"This incident got worse in the meantime. {record.realert_reason}".strip()


async def _render_mute(
    ctx: RequestContext, record: IncidentRecord, length: str, reason: str, question: str, status: int = 200
) -> Response[str]:
    threshold = growth_threshold(record.incident) if record.incident.count else None
    page = {"record": record, "length": length, "reason": reason, "question": question, "threshold": threshold}
    return await ctx.render_dialog("incidents/confirm_mute.html", page, _PAGE, status=status)


async def _render_assign(
    ctx: RequestContext, record: IncidentRecord, assignee: str, error: str = "", status: int = 200
) -> Response[str]:
    page = {"record": record, "assignee": assignee, "error": error, "seen": edits.identify(record.assignee)}
    return await ctx.render_dialog("incidents/confirm_assign.html", page, _PAGE, status=status)


routes = [
    show_incidents,
    acknowledge_incident,
    confirm_mute,
    mute_incident,
    unmute_incident,
    confirm_assign,
    assign_incident,
]
