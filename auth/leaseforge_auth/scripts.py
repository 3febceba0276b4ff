"""The Lua scripts of this package, and calls of them."""

from collections.abc import Callable, Sequence
from importlib.resources import files
from typing import Any

from leaseforge.store.call import Arg, Call, ReplicaWait
from leaseforge.store.scripts import SCRIPTS as ENGINE_SCRIPTS
from leaseforge.store.scripts import ScriptLibrary
from leaseforge_auth.keys import FIXED_KEYS, SCRIPT_KEYS

SCRIPTS = ScriptLibrary(files("leaseforge_auth"), base=ENGINE_SCRIPTS, key_types=SCRIPT_KEYS)
_ENDS_ACCESS = frozenset(
    {
        *("account_change", "account_declare", "account_delete", "api_token_revoke"),
        *("oidc_logout", "oidc_sign_in", "session_close", "session_revoke"),
    }
)
"""These scripts wait for a replica, so that a failover does not give the access back."""


def script_call[T](
    name: str, args: tuple[tuple[str, Arg], ...], read: Callable[[Any], T], rest: Sequence[Arg] = (), /, **passed: str
) -> Call[T]:
    """A call with the keys that the script's header names. `passed` has those that are not fixed."""
    script = SCRIPTS.load(name)
    keys = tuple([(key, FIXED_KEYS.get(key) or passed[key]) for key in script.header.keys])
    return Call(script, keys, args, read, rest, wait=ReplicaWait.AUTO if name in _ENDS_ACCESS else None)
