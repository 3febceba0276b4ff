"""Saves, tests and deletes alert rules."""

import secrets
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import anyio
from msgspec import structs

from leaseforge.common.typed_text import lower_scheme, unquote
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.schedule import clean_zone
from leaseforge.observability import log_events
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.alerts.destinations import DestinationError
from leaseforge_control.alerts.messages import list_handovers
from leaseforge_control.alerts.model import AlertFilter, AlertRule, Message, find_problems
from leaseforge_control.alerts.sender import TIMEOUT_S, AlertSender
from leaseforge_control.alerts.store import change_rule, check_rule_exists, get_rule, list_rules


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

    old = next((rule for rule in await context.store.run(list_rules()) if rule.name == name), None)
    if old and old.announced and change(old).encrypted_url != old.encrypted_url:
        # First, because both URLs may lead to one receiver, which must not close the new alerts.
        context.note(left_open=await _close_announced(sender, old))
    rule = await context.store.run(change_rule(name, change))
    context.note(name=name, service=rule.service, url_given=bool(url))
    context.finish(log_events.ALERT_RULE_CHANGED, rule=name, action="save")
    return rule


async def _close_announced(sender: AlertSender, rule: AlertRule) -> int:
    """Returns the number of alerts that stay open. A broken or slow destination must not keep its URL from changing."""
    messages = list_handovers(rule)
    with anyio.move_on_after(TIMEOUT_S), suppress(DestinationError):
        while messages:
            await sender.send(rule, messages[-1])
            messages.pop()
    return len(messages)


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
    if error is not None and context.audit:
        context.audit.failed()
    return error
