"""Explains the error of a script that has met a key of a wrong type."""

from collections.abc import Sequence
from typing import Any

from leaseforge.model.errors import ScriptFault, WrongKeyType
from leaseforge.store.call import Call


def is_wrong_type(fault: ScriptFault) -> bool:
    """Returns whether a script failed because a key has another type than we gave it."""
    return "WRONGTYPE" in str(fault)


def wrong_type_error(call: Call[Any], types: Sequence[bytes]) -> WrongKeyType:
    """The error for such a script. `types` are the current types of the call's keys, empty if they are unknown.

    A script may also use keys that the call does not list. The error then names only their prefix.
    """
    expected = call.script.key_types
    keys = [
        key
        for (_, key), kind, found in zip(call.keys, expected, types, strict=False)
        if found.decode() not in (kind, "none")
    ]
    where = " and ".join(keys) or f"a key that starts with {call.keys[0][1].rpartition(':')[0]}:"
    return WrongKeyType(
        f"another program has written to {where}. Delete or rename the key, "
        "and let the program use another Redis database"
    )
