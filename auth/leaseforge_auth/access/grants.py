"""The stored form of roles, permissions and queues: `operator`, or `limited:operator,queue:mail,queue:shop.*`.

Servers of releases without queue limits skip words that they do not know. So they give a limited account or token no
permission, instead of permission for all queues.
"""

from collections.abc import Iterable
from functools import lru_cache

from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.queues import Queues

_LIMITED = "limited:"
_QUEUE = "queue:"


def encode_grants(names: Iterable[Role | Permission], queues: Queues = None) -> str:
    """Formats roles or permissions with their queues, without duplicates."""
    if queues is None:
        return ",".join(dict.fromkeys(names))
    return ",".join([*(_LIMITED + name for name in dict.fromkeys(names)), *(_QUEUE + queue for queue in queues)])


@lru_cache(256)
def decode_roles(text: str) -> tuple[Role, ...]:
    """Parses stored roles. Unknown names are ignored."""
    return tuple(Role(name) for name in _names(text) if name in Role.__members__.values())


@lru_cache(256)
def decode_permissions(text: str) -> frozenset[Permission]:
    """Parses stored permissions. Unknown names are ignored."""
    return frozenset(Permission(name) for name in _names(text) if name in Permission.__members__.values())


@lru_cache(256)
def decode_queues(text: str) -> Queues:
    """Parses the queues that are stored with roles."""
    queues = tuple(word.removeprefix(_QUEUE) for word in text.split(",") if word.startswith(_QUEUE))
    return queues if queues or _LIMITED in text else None


def _names(text: str) -> list[str]:
    return [word.removeprefix(_LIMITED) for word in text.split(",")]
