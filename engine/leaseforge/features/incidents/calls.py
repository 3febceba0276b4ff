"""Calls of the incident scripts. They do not look into the records."""

from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Call, fixed_key, read_key_call, script_call


def save_incident_call(key: str, before: bytes, after: bytes, *, is_closed: bool = False) -> Call[bool]:
    """Replaces the record `before`. Returns False if another change came first."""
    args = (("key", key), ("before", before), ("after", after), ("is_closed", int(is_closed)))
    return script_call("save_incident", SYSTEM, args, bool)


def open_incidents_call() -> Call[list[bytes]]:
    """Reads the records of all open incidents."""
    return read_key_call("HGETALL", fixed_key(SYSTEM, "open"), read=lambda reply: reply[1::2])


def closed_incidents_call(offset: int, limit: int) -> Call[tuple[int, list[bytes]]]:
    """Reads the number of closed incidents and a page of their records."""
    args = (("first", offset), ("last", offset + limit - 1))
    return script_call("read_closed_incidents", SYSTEM, args, lambda reply: (reply[0], reply[1]))
