"""The list of open and closed incidents, and the actions on them."""

from dataclasses import dataclass
from typing import Annotated, Any

from litestar import Response, get, post
from litestar.params import FromPath, QueryParameter

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import confirms, performs
from leaseforge_api.dependencies import UsersDep
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import Ctx
from leaseforge_console.flash import Link
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.paths import HOME
from leaseforge_console.tables import Pager, offset_pager
from leaseforge_control.actions import catalog
from leaseforge_control.actions import incidents as actions
from leaseforge_control.incidents.model import Incident, IncidentRecord
from leaseforge_control.incidents.store import get_incident, list_incidents
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

PAGE_SIZE = 50
_MUTE_S = {"hour": 3600, "day": 86_400, "week": 7 * 86_400, "doubled": None}
_PAGE = PageInfo("Incidents", "incidents")
_LIST = f"{HOME}/incidents"


@dataclass(frozen=True, slots=True)
class IncidentsPage:
    """One page of the open or the closed incidents."""

    records: list[IncidentRecord]
    pager: Pager
    is_closed: bool
    unstored: list[Incident]
    """Incidents that keep Redis from storing them."""


async def load_incidents(store: Store, snapshot: Snapshot, is_closed: bool, offset: int) -> IncidentsPage:
    """Reads a page of incidents."""
    total, records = await store.run(list_incidents(is_closed=is_closed, offset=offset, limit=PAGE_SIZE))
    path = "/incidents?state=closed" if is_closed else "/incidents"
    unstored = [
        incident
        for incident in snapshot.incidents
        if incident.kind == "replicas_missing" and incident.key not in snapshot.incident_records and not is_closed
    ]
    return IncidentsPage(records, offset_pager(path, offset, PAGE_SIZE, total, "incident"), is_closed, unstored)


@get("/incidents", **permission(Permission.SYSTEM_READ))
async def show_incidents(
    ctx: Ctx,
    tab: Annotated[str, QueryParameter(name="state")] = "open",
    offset: Annotated[int, QueryParameter(ge=0, le=10_000)] = 0,
) -> Response[Any]:
    """Lists incidents, including muted ones and those whose cause is gone."""
    topic = Topic(load_incidents, (tab == "closed", offset))
    return await ctx.render_live("incidents/index.html", LivePage(topic, _PAGE, lambda _snapshot, page: page))


@post("/incidents/{incident_id:str}/acknowledge", **performs(catalog.INCIDENT_ACKNOWLEDGE))
async def acknowledge_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Acknowledges an incident."""
    await actions.acknowledge(ctx.action, incident_id)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), "Acknowledged the incident.")


@get("/incidents/{incident_id:str}/mute", **confirms(catalog.INCIDENT_MUTE))
async def confirm_mute(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Asks for the length of the mute."""
    return await ctx.render_dialog("incidents/confirm_mute.html", await ctx.store.run(get_incident(incident_id)), _PAGE)


@post("/incidents/{incident_id:str}/mute", **performs(catalog.INCIDENT_MUTE))
async def mute_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Mutes an incident."""
    length = (await ctx.form()).text("length") or "hour"
    if length not in _MUTE_S:
        raise BadInput([FieldProblem("length", f"must be one of {', '.join(_MUTE_S)}")])
    await actions.mute(ctx.action, incident_id, _MUTE_S[length])
    undo = Link("Undo", f"/incidents/{incident_id}/unmute", is_post=True)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), "Muted the incident.", link=undo)


@post("/incidents/{incident_id:str}/unmute", **performs(catalog.INCIDENT_UNMUTE))
async def unmute_incident(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Ends a mute."""
    await actions.unmute(ctx.action, incident_id)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), "Unmuted the incident.")


@get("/incidents/{incident_id:str}/assign", **confirms(catalog.INCIDENT_ASSIGN))
async def confirm_assign(ctx: Ctx, incident_id: FromPath[str]) -> Response[Any]:
    """Asks for the assignee."""
    record = await ctx.store.run(get_incident(incident_id))
    page = {"record": record, "assignee": record.assignee or ctx.identity.username, "error": ""}
    return await ctx.render_dialog("incidents/confirm_assign.html", page, _PAGE)


@post("/incidents/{incident_id:str}/assign", **performs(catalog.INCIDENT_ASSIGN))
async def assign_incident(ctx: Ctx, users: UsersDep, incident_id: FromPath[str]) -> Response[Any]:
    """Assigns an incident, or removes the assignment."""
    assignee = (await ctx.form()).text("assignee")
    try:
        await actions.assign(ctx.action, users, incident_id, assignee or None)
    except BadInput:
        record = await ctx.store.run(get_incident(incident_id))
        page = {"record": record, "assignee": assignee, "error": "No user has this name."}
        return await ctx.render_dialog("incidents/confirm_assign.html", page, _PAGE, status=422)
    return ctx.redirect(ctx.page_behind_dialog(_LIST), f"Assigned the incident to {assignee or 'nobody'}.")


routes = [
    show_incidents,
    acknowledge_incident,
    confirm_mute,
    mute_incident,
    unmute_incident,
    confirm_assign,
    assign_incident,
]
