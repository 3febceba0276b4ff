"""Any of the engine's scripts as a call of its own, its keys taken from its header."""

from typing import Any

from leaseforge.store.call import Arg, Call, fixed_keys
from leaseforge.store.scripts import SCRIPTS


def script_call(name: str, queue: str, *args: Arg) -> Call[Any]:
    """The script `name` on `queue`; answers what the script answers."""
    script = SCRIPTS.load(name)
    return Call(script, fixed_keys(script, queue), tuple(zip(script.header.args, args, strict=True)), lambda raw: raw)
