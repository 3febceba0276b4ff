"""Routes that list, acknowledge, mute and assign incidents."""

from typing import Annotated, Literal

from litestar import Router, get, post
from litestar.params import FromPath, JSONBody, QueryParameter

from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, StoreDep, UsersDep
from leaseforge_api.incidents.schemas import AssignRequest, IncidentResponse, MuteRequest, incident_response
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.paging import PageResponse
from leaseforge_api.redaction import redact
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions import incidents as actions
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.incidents.model import IncidentRecord
from leaseforge_control.incidents.store import list_incidents

InState = Annotated[Literal["open", "closed"], QueryParameter(name="state", description="Which incidents to list.")]


@get("/incidents", summary="List incidents", **permission(Permission.SYSTEM_READ))
async def index(store: StoreDep, page: PageDep, in_state: InState = "open") -> PageResponse[IncidentResponse]:
    """The open incidents, or the latest 1,000 closed ones. Newest first."""
    total, records = await store.run(
        list_incidents(is_closed=in_state == "closed", offset=page.offset, limit=page.limit)
    )
    return page.response([incident_response(record) for record in records], total)


@post(
    "/incidents/{incident_id:str}/acknowledge",
    summary="Acknowledge an incident",
    **performs(catalog.INCIDENT_ACKNOWLEDGE),
)
async def acknowledge(
    incident_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None
) -> IncidentResponse:
    """Shows others that you have seen the incident. It stays open, and alerts again if it grows."""
    return _changed(context, await actions.acknowledge(context, incident_id))


@post("/incidents/{incident_id:str}/mute", summary="Mute an incident", **performs(catalog.INCIDENT_MUTE))
async def mute(
    incident_id: FromPath[str], context: ActionCtx, data: JSONBody[MuteRequest | None] = None
) -> IncidentResponse:
    """Hides the incident from the overview and the bell, for a time, until its count grows, or as known."""
    if data and data.known:
        return _changed(context, await actions.mark_known(context, incident_id))
    return _changed(context, await actions.mute(context, incident_id, data.seconds if data else None))


@post("/incidents/{incident_id:str}/unmute", summary="Unmute an incident", **performs(catalog.INCIDENT_UNMUTE))
async def unmute(
    incident_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None
) -> IncidentResponse:
    """Ends a mute."""
    return _changed(context, await actions.unmute(context, incident_id))


@post("/incidents/{incident_id:str}/assign", summary="Assign an incident", **performs(catalog.INCIDENT_ASSIGN))
async def assign(
    incident_id: FromPath[str], context: ActionCtx, users: UsersDep, data: JSONBody[AssignRequest]
) -> IncidentResponse:
    """Names the user who handles the incident."""
    return _changed(context, await actions.assign(context, users, incident_id, data.assignee), "assignee")


def _changed(context: ActionContext, record: IncidentRecord, *sent: str) -> IncidentResponse:
    keep = ("id", "muted_until", *sent)
    return redact(incident_response(record), context.identity, Permission.SYSTEM_READ, keep=keep)


incidents_router = Router("/", route_handlers=[index, acknowledge, mute, unmute, assign], tags=["incidents"])
