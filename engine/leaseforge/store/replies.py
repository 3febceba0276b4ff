"""Reads the replies that need more than `Call.read`: keys of a wrong type, and the confirmations of replicas."""

from collections.abc import Sequence
from typing import Any, TypeVar

from leaseforge.model.errors import ReplicasUnavailable, ScriptFault, StoreUnsuitable, WrongKeyType
from leaseforge.store.call import Call, Replicated
from leaseforge.store.retry import is_retryable

T = TypeVar("T")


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


def split_replicated(replies: Sequence[Any]) -> tuple[Any, int]:
    """Returns the reply of a `Replicated` call and the number of confirmations.

    Raises errors unchanged. redis-py would put a text before the error code, which decides about a retry.
    Raises StoreUnsuitable if the server blocks WAIT, as some managed services do.
    """
    *writes, confirmed = replies
    for reply in writes:
        if isinstance(reply, Exception):
            raise reply
    if isinstance(confirmed, Exception):
        if is_retryable(confirmed):
            raise confirmed
        raise StoreUnsuitable(
            'Redis refuses the command WAIT, which durability "replicated" needs. The primary has the job, '
            'but no replica confirmed it. Allow WAIT, or use durability "journal" or "local"'
        ) from confirmed
    return writes[0], confirmed


def read_confirmed(item: Replicated[T], reply: Any, confirmed: int) -> T:
    """Returns the result of the call. Raises ReplicasUnavailable if too few replicas confirmed the writes."""
    if confirmed < item.replicas:
        raise ReplicasUnavailable(
            f"{confirmed} of {item.replicas} replicas confirmed the write within {item.timeout_ms} ms. Its outcome is "
            "unknown. Repeat the same request: it takes effect once"
        )
    return item.call.read(reply)
