"""Lists, edits, tests and deletes alert rules."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.model.errors import AlertNotFound, BadInput
from leaseforge_api.action_access import confirms, performs
from leaseforge_api.dependencies import StoreDep
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting.filters import TIME_ZONE
from leaseforge_console.web import edits
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Flash
from leaseforge_console.web.forms import FormData, by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import alerts as actions
from leaseforge_control.actions import catalog
from leaseforge_control.alerts.model import AlertFilter, AlertRule, QuietHours
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.alerts.store import get_rule, list_rules

ALERTS = f"{HOME}/alerts"


@dataclass(frozen=True, slots=True)
class RuleForm:
    """The fields of the dialog. `url` is only what the user just typed, never the stored URL."""

    is_new: bool
    name: str = ""
    filter: AlertFilter = field(default_factory=AlertFilter)
    url: str = ""
    errors: Mapping[str, str] = field(default_factory=dict)
    seen: str = ""

    @property
    def quiet_hours(self) -> QuietHours:
        """The rule's quiet hours, or empty ones in the user's time zone."""
        return self.filter.quiet_hours or QuietHours("", "", str(TIME_ZONE.get()))


@get("/alerts", **permission(Permission.SYSTEM_READ))
async def list_alerts(ctx: Ctx, store: StoreDep) -> Response[str]:
    """Lists all rules with the result of their last message."""
    rules = await store.run(list_rules(with_damaged=True))
    return await ctx.render("alerts/index.html", rules, PageInfo("Alerts", "alerts"))


@get("/alerts/new", **confirms(catalog.ALERT_SAVE))
async def new_alert(ctx: Ctx) -> Response[str]:
    """Shows the empty form."""
    return await _render_form(ctx, RuleForm(is_new=True))


@post("/alerts/new", **performs(catalog.ALERT_SAVE))
async def create_alert(ctx: Ctx, alert_sender: NamedDependency[AlertSender]) -> Response[Any]:
    """Creates a rule."""
    return await _save(ctx, alert_sender, (await ctx.form()).text("name").strip(), is_new=True)


@get("/alerts/rules/{alert:str}/edit", **confirms(catalog.ALERT_SAVE))
async def edit_alert(ctx: Ctx, store: StoreDep, alert: FromPath[str]) -> Response[str]:
    """Shows the form of a rule."""
    rule = await store.run(get_rule(alert))
    return await _render_form(ctx, RuleForm(is_new=False, name=rule.name, filter=rule.filter, seen=_seen(rule)))


@post("/alerts/rules/{alert:str}/edit", **performs(catalog.ALERT_SAVE))
async def update_alert(ctx: Ctx, alert_sender: NamedDependency[AlertSender], alert: FromPath[str]) -> Response[Any]:
    """Changes a rule."""
    return await _save(ctx, alert_sender, alert, is_new=False)


@post("/alerts/rules/{alert:str}/test", **performs(catalog.ALERT_TEST))
async def send_test_alert(ctx: Ctx, alert_sender: NamedDependency[AlertSender], alert: FromPath[str]) -> Response[Any]:
    """Sends a test message."""
    if error := await actions.send_test(ctx.action, alert_sender, alert):
        return ctx.redirect(ALERTS, Flash("bad", f"The test failed: {error}."))
    return ctx.redirect(ALERTS, f"Sent a test message to {alert}.")


@get("/alerts/rules/{alert:str}/delete", **confirms(catalog.ALERT_DELETE))
async def confirm_delete_alert(ctx: Ctx, alert: FromPath[str]) -> Response[str]:
    """Asks before deleting."""
    return await _render_delete(ctx, await _find_rule(ctx, alert))


@post("/alerts/rules/{alert:str}/delete", **performs(catalog.ALERT_DELETE))
async def delete_alert(ctx: Ctx, alert: FromPath[str]) -> Response[Any]:
    """Deletes a rule. Asks again if someone has edited it since the dialog."""
    form, rule = await ctx.form(), await _find_rule(ctx, alert)
    if edits.is_outdated(form.text("seen"), _seen(rule)):
        question = "Someone changed this rule in the meantime. Cancel to see it, or confirm again to delete it."
        return await _render_delete(ctx, rule, question, form.text("reason"))
    await actions.delete_rule(ctx.action, alert)
    return ctx.redirect(ALERTS, f"Deleted {alert}.")


async def _save(ctx: RequestContext, sender: AlertSender, name: str, *, is_new: bool) -> Response[Any]:
    form = await ctx.form()
    url, filter = form.lines("url").strip(), _read_filter(form)
    stored = None if is_new else await ctx.store.run(get_rule(name))
    seen = _seen(stored) if stored else ""
    if stored and _replaces_unseen_change(form.text("seen"), stored, filter, url):
        errors = {"form": "Someone changed this rule in the meantime. Cancel to see it, or save again to replace it."}
        return await _render_form(ctx, RuleForm(is_new, name, filter, url, errors, seen))
    try:
        await actions.save_rule(ctx.action, sender, name, url, filter, is_new=is_new)
    except BadInput as error:
        return await _render_form(ctx, RuleForm(is_new, name, filter, url, by_field(error), seen))
    return ctx.redirect(ALERTS, f"Saved {name}.")


def _seen(rule: AlertRule) -> str:
    return edits.fingerprint({"filter": repr(rule.filter), "url": repr(rule.encrypted_url)})


def _replaces_unseen_change(seen: str, stored: AlertRule, filter: AlertFilter, url: str) -> bool:
    """An empty `url` keeps the stored one."""
    seen_filter, _, seen_url = seen.partition(".")
    stored_filter, _, stored_url = _seen(stored).partition(".")
    replaces_filter = filter != stored.filter and edits.is_outdated(seen_filter, stored_filter)
    return replaces_filter or bool(url and edits.is_outdated(seen_url, stored_url))


async def _find_rule(ctx: RequestContext, name: str) -> AlertRule:
    """Also finds a damaged rule. Raises AlertNotFound."""
    for rule in await ctx.store.run(list_rules(with_damaged=True)):
        if rule.name == name:
            return rule
    raise AlertNotFound(name)


async def _render_delete(ctx: RequestContext, rule: AlertRule, question: str = "", reason: str = "") -> Response[str]:
    page = {"name": rule.name, "seen": _seen(rule), "question": question, "reason": reason}
    info = PageInfo("Delete alert rule", "alerts")
    return await ctx.render_dialog("alerts/confirm_delete.html", page, info, status=409 if question else 200)


def _read_filter(form: FormData) -> AlertFilter:
    quiet = QuietHours(form.text("start"), form.text("end"), form.text("timezone"), bool(form.text("except_critical")))
    return AlertFilter(
        queues=tuple(form.lines("queues").replace(",", " ").split()),
        types=tuple(form.lines("types").replace(",", " ").split()),
        critical_only=bool(form.text("critical_only")),
        quiet_hours=quiet if quiet.start or quiet.end else None,
    )


async def _render_form(ctx: RequestContext, form: RuleForm) -> Response[str]:
    status = 422 if form.errors else 200
    return await ctx.render_dialog("alerts/form.html", form, PageInfo("Alert rule", "alerts"), status=status)


routes = [
    list_alerts,
    new_alert,
    create_alert,
    edit_alert,
    update_alert,
    send_test_alert,
    confirm_delete_alert,
    delete_alert,
]
