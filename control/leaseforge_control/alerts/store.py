"""Reads and changes the alert rules in Redis."""

from collections.abc import Callable

import msgspec

from leaseforge.features.alerts.calls import MAX_RULES, rules_call, save_rule_call
from leaseforge.model.errors import AlertNotFound, BadInput, FieldProblem
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Plan
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.records import decode_record


def list_rules(*, with_damaged: bool = False) -> Plan[list[AlertRule]]:
    """Returns all rules, sorted by name. A damaged rule has only its name and an error."""
    stored = yield from rules_call()
    rules = []
    for name in sorted(stored):
        if rule := decode_record(stored[name], AlertRule):
            rules.append(rule)
        elif with_damaged:
            rules.append(
                AlertRule(name, "", b"", AlertFilter(), error="the rule is damaged: delete it and create it again")
            )
    return rules


def check_rule_exists(name: str) -> Plan[None]:
    """Raises AlertNotFound. A damaged rule exists."""
    if name not in (yield from rules_call()):
        raise AlertNotFound(name)


def get_rule(name: str) -> Plan[AlertRule]:
    """Returns a rule. Raises AlertNotFound."""
    stored = yield from rules_call()
    if (rule := decode_record(stored.get(name, b""), AlertRule)) is None:
        raise AlertNotFound(name)
    return rule


def change_rule[R: AlertRule | None](name: str, change: Callable[[AlertRule | None], R]) -> Plan[R]:
    """Applies `change`, and again after a concurrent change. None stands for no rule. Raises BadInput at the limit."""
    while True:
        stored = (yield from rules_call()).get(name, b"")
        rule = change(decode_record(stored, AlertRule))
        match (yield from save_rule_call(name, stored, msgspec.json.encode(rule) if rule else b"")):
            case ResultCode.OK:
                return rule
            case ResultCode.REFUSED:
                raise BadInput([FieldProblem("name", f"exceeds the limit of {MAX_RULES} rules: delete one first")])
