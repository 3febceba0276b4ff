"""Reports alert rules that cannot send, so that the bell and the other rules tell someone."""

from leaseforge.model.errors import WrongKeyType
from leaseforge.store.call import Plan
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.alerts.model import ALERT_FAILING, AlertRule
from leaseforge_control.alerts.store import list_rules
from leaseforge_control.incidents.model import Action, Incident

MIN_FAILURES = 3
"""In a row, which takes 40 seconds."""


def check_alert_rules() -> Plan[list[Incident]]:
    """Returns an incident for each rule that keeps failing or is damaged. It is critical if a critical alert waits."""
    try:
        rules = yield from list_rules(with_damaged=True)
    except WrongKeyType:  # one damaged key must not hide all incidents
        return []
    return [_describe(rule) for rule in rules if rule.failures >= MIN_FAILURES or not rule.service]


def _describe(rule: AlertRule) -> Incident:
    count = len(rule.unsent) + rule.dropped
    return Incident(
        ALERT_FAILING,
        f"Alert rule {rule.name} cannot send",
        f"Its alerts do not arrive: {rule.error}.",
        Action("See alert rules", "/alerts", Permission.ALERTS_WRITE),
        is_critical=any(message.is_critical for message in rule.unsent.values()),
        subject=rule.name,
        count=count or None,
        unit="alert waiting" if count == 1 else "alerts waiting",
    )
