"""Saves, tests and deletes alert rules."""

import secrets
from dataclasses import replace
from datetime import UTC, datetime

from msgspec import structs

from leaseforge.common.typed_text import lower_scheme, unquote
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.schedule import clean_zone
from leaseforge.observability import log_events
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.alerts.destinations import DestinationError
from leaseforge_control.alerts.model import AlertFilter, AlertRule, Message, find_problems
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.alerts.store import change_rule, check_rule_exists, get_rule


async def save_rule(
    context: ActionContext, sender: AlertSender, name: str, url: str, filter: AlertFilter, *, is_new: bool = False
) -> AlertRule:
    """Creates a rule or, unless `is_new`, replaces it. An empty `url` keeps the stored one. Raises BadInput."""
    url = lower_scheme(unquote(url))
    if quiet := filter.quiet_hours:
        filter = structs.replace(filter, quiet_hours=structs.replace(quiet, timezone=str(clean_zone(quiet.timezone))))
    problems = list(find_problems(name, filter))
    try:
        service = await sender.check(url) if url else ""
    except DestinationError as error:
        problems.append(FieldProblem("url", str(error)))
    if problems:
        raise BadInput(problems)

    def change(current: AlertRule | None) -> AlertRule:
        if current and is_new:
            raise BadInput([FieldProblem("name", "is taken by another rule")])
        if current and (not url or sender.encrypt(url) == current.encrypted_url):
            return replace(current, filter=filter)
        if not url:
            raise BadInput([FieldProblem("url", "is required for a new rule")])
        rule = AlertRule(name, service, sender.encrypt(url), filter)
        # The new URL may repair the rule, so it gets the alerts that wait.
        return replace(rule, unsent=current.unsent, dropped=current.dropped) if current else rule

    rule = await context.store.run(change_rule(name, change))
    context.note(name=name, service=rule.service, url_given=bool(url))
    context.finish(log_events.ALERT_RULE_CHANGED, rule=name, action="save")
    return rule


async def delete_rule(context: ActionContext, name: str) -> None:
    """Deletes a rule. Raises AlertNotFound."""
    await context.store.run(check_rule_exists(name))
    await context.store.run(change_rule(name, lambda _: None))
    context.finish(log_events.ALERT_RULE_CHANGED, rule=name, action="delete")


async def send_test(context: ActionContext, sender: AlertSender, name: str) -> str | None:
    """Sends a test message, also in quiet hours. Returns the error if it fails. Raises AlertNotFound."""
    rule = await context.store.run(get_rule(name))
    text = f"{context.identity.username} tested the alert rule {name}."
    error, sent_at = None, rule.sent_at
    try:
        await sender.send(rule, Message("test", secrets.token_hex(8), "Test alert", text, "/alerts"))
        sent_at = datetime.now(UTC)
    except DestinationError as failure:
        error = str(failure)

    def tested(current: AlertRule | None) -> AlertRule | None:
        failures = current.failures if current and error else 0
        return current and replace(current, error=error, sent_at=sent_at, retry_at=None, failures=failures)

    await context.store.run(change_rule(name, tested))
    context.note(delivered=error is None)
    return error
