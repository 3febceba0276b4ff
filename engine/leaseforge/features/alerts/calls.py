"""Calls of the alert scripts. They do not look into the rules."""

from leaseforge.model.keys import SYSTEM
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call, fixed_key, read_key_call, read_result_code, script_call

MAX_RULES = 30


def save_rule_call(name: str, before: bytes, after: bytes) -> Call[ResultCode]:
    """Replaces the rule `before`. Empty bytes stand for no rule."""
    args = (("name", name), ("before", before), ("after", after), ("limit", MAX_RULES))
    return script_call("save_alert_rule", SYSTEM, args, read_result_code)


def rules_call() -> Call[dict[str, bytes]]:
    """Reads all rules by name."""
    return read_key_call("HGETALL", fixed_key(SYSTEM, "rules"), read=_by_name)


def _by_name(reply: list[bytes]) -> dict[str, bytes]:
    return {name.decode(): rule for name, rule in zip(reply[::2], reply[1::2], strict=True)}
