"""Routes that list, save, test and delete alert rules."""

from litestar import Router, delete, get, post, put
from litestar.di import NamedDependency
from litestar.params import FromPath, JSONBody
from msgspec import UNSET, Struct, UnsetType, field

from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, StoreDep
from leaseforge_api.field_types import HiddenFields, Instant, instant_or_none
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.paging import PageResponse
from leaseforge_api.redaction import redact
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import alerts as actions
from leaseforge_control.actions import catalog
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.alerts.store import list_rules


class AlertRuleRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The destination and the filter of a rule. Without `url`, an existing rule keeps its URL."""

    url: str = ""
    filter: AlertFilter = field(default_factory=AlertFilter)


class AlertRuleResponse(Struct, frozen=True):
    """An alert rule without its URL. `error` is set if its last message failed."""

    name: str
    service: str
    filter: AlertFilter
    sent_at: Instant | None
    error: str | None
    hidden_fields: HiddenFields | UnsetType = UNSET


class AlertTestResponse(Struct, frozen=True):
    """The result of a test message."""

    delivered: bool
    error: str | None


@get("/", summary="List alert rules", **permission(Permission.SYSTEM_READ))
async def index(store: StoreDep, page: PageDep) -> PageResponse[AlertRuleResponse]:
    """All rules, sorted by name."""
    rules = await store.run(list_rules(with_damaged=True))
    return page.response([_response(rule) for rule in page.slice(rules)], len(rules))


@put("/{alert:str}", summary="Save an alert rule", **performs(catalog.ALERT_SAVE))
async def save(
    alert: FromPath[str],
    data: JSONBody[AlertRuleRequest],
    context: ActionCtx,
    alert_sender: NamedDependency[AlertSender],
) -> AlertRuleResponse:
    """Creates or replaces a rule. A new URL also gets the incidents that are already open."""
    response = _response(await actions.save_rule(context, alert_sender, alert, data.url, data.filter))
    keep = ("name", "filter", "service") if data.url else ("name", "filter")
    return redact(response, context.identity, Permission.SYSTEM_READ, keep=keep)


@post("/{alert:str}/test", summary="Test an alert rule", **performs(catalog.ALERT_TEST))
async def send_test(
    alert: FromPath[str],
    context: ActionCtx,
    alert_sender: NamedDependency[AlertSender],
    data: JSONBody[ActionRequest | None] = None,
) -> AlertTestResponse:
    """Sends a test message and waits for the result."""
    error = await actions.send_test(context, alert_sender, alert)
    return AlertTestResponse(error is None, error)


@delete("/{alert:str}", summary="Delete an alert rule", **performs(catalog.ALERT_DELETE, status_code=204))
async def remove(alert: FromPath[str], context: ActionCtx) -> None:
    """Deletes a rule. Its destination gets no further messages."""
    await actions.delete_rule(context, alert)


def _response(rule: AlertRule) -> AlertRuleResponse:
    return AlertRuleResponse(rule.name, rule.service, rule.filter, instant_or_none(rule.sent_at), rule.error)


alerts_router = Router("/alerts", route_handlers=[index, save, send_test, remove], tags=["alerts"])
