"""Calls of the incident scripts. They do not look into the records."""

from leaseforge.model.keys import system_key
from leaseforge.store.call import Call
from leaseforge.store.scripts import ENGINE

_OPEN = ("open", system_key("incidents:open"))
_CLOSED = ("closed", system_key("incidents:closed"))


def save_incident_call(key: str, before: bytes, after: bytes, *, is_closed: bool = False) -> Call[bool]:
    """Replaces the record `before`. Returns False if another change came first."""
    args = (("key", key), ("before", before), ("after", after), ("is_closed", int(is_closed)))
    return Call(ENGINE.load("save_incident"), (_OPEN, _CLOSED), args, bool)


def open_incidents_call() -> Call[list[bytes]]:
    """Reads the records of all open incidents."""
    return Call(ENGINE.load("read_open_incidents"), (_OPEN,), (), lambda reply: reply[1::2])


def closed_incidents_call(offset: int, limit: int) -> Call[tuple[int, list[bytes]]]:
    """Reads the number of closed incidents and a page of their records."""
    args = (("first", offset), ("last", offset + limit - 1))
    return Call(ENGINE.load("read_closed_incidents"), (_CLOSED,), args, lambda reply: (reply[0], reply[1]))
