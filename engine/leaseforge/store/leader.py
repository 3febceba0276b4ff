"""Elects the server process that runs a task of which only one may run."""

from leaseforge.model.keys import system_key
from leaseforge.store.call import Call, Plan
from leaseforge.store.scripts import ENGINE


def elect_leader(role: str, *, holder: str, ttl_ms: int) -> Plan[int]:
    """Returns the leader's term if the process `holder` is the leader for `role`, otherwise 0.

    Call it again within `ttl_ms` to stay the leader. Each change of leader raises the term.
    """
    call: Call[int] = Call(
        ENGINE.load("elect_leader"),
        (("leader", system_key(f"leader:{role}")),),
        (("holder", holder), ("ttl_ms", ttl_ms)),
        lambda raw: int(raw),
    )
    return (yield from call)
