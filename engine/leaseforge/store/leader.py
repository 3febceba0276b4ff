"""Elects the server process that runs a task of which only one may run."""

from leaseforge.model.keys import SYSTEM, system_key
from leaseforge.store.call import Call, Plan, script_call


def elect_leader(role: str, *, holder: str, ttl_ms: int) -> Plan[int]:
    """Returns the leader's term if the process `holder` is the leader for `role`, otherwise 0.

    Call it again within `ttl_ms` to stay the leader. Each change of leader raises the term.
    """
    call: Call[int] = script_call(
        "elect_leader",
        SYSTEM,
        (("holder", holder), ("ttl_ms", ttl_ms)),
        lambda raw: int(raw),
        leader=system_key(f"leader:{role}"),
    )
    return (yield from call)
