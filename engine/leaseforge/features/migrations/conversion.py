"""The type of a conversion, and the calls that conversions use.

A conversion works in small calls. It can be interrupted after any call, and running it again changes nothing.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.resources import files
from typing import Any

from leaseforge.model.errors import LeaseforgeError
from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Arg, Call, Plan, fixed_keys
from leaseforge.store.permissions import JOB_KEYS, Permissions, library_commands, library_scripts
from leaseforge.store.scripts import SCRIPTS as ENGINE_SCRIPTS
from leaseforge.store.scripts import ScriptLibrary

# The engine's library skips this folder, so that only the Redis user for migrations gets these commands.
SCRIPTS = ScriptLibrary(files("leaseforge.features.migrations") / "_scripts", base=ENGINE_SCRIPTS)
AUTH_PREFIX = "lf-auth:{sys}:"


class MigrationFailed(LeaseforgeError):
    """A conversion cannot continue. The text says what to do before running the migration again."""


@dataclass(frozen=True, slots=True)
class ConversionContext:
    """The queues to convert. A conversion calls `advance` with the number of items since its last call."""

    queues: Sequence[str]
    advance: Callable[[int], None]
    warn: Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Conversion:
    """One part of a migration, for data of layout `last_layout` and earlier. `unit` names the items that it counts."""

    description: str
    unit: str
    last_layout: int
    run: Callable[[ConversionContext], Plan[None]]


def script_call(name: str, queue: str, *arguments: Arg) -> Call[Any]:
    """Calls a script of this folder on the server that has the queue."""
    script = SCRIPTS.load(name)
    return Call(script, fixed_keys(script, queue), (), lambda reply: reply, arguments)


def command_call(*words: Arg, queue: str = SYSTEM) -> Call[Any]:
    """Runs one command on the server that has the queue. Its keys must have the queue's hash tag."""
    return script_call("run_command", queue, *words)


def read_hash(key: str) -> Plan[dict[str, str]]:
    """Returns the fields of a hash that belongs to no queue."""
    texts = [text.decode(errors="replace") for text in (yield from command_call("HGETALL", key))]
    return dict(zip(texts[::2], texts[1::2], strict=True))


def migration_permissions() -> Permissions:
    """All keys, the commands of the engine, and those that find and rename keys."""
    commands = library_commands(ENGINE_SCRIPTS) | library_commands(SCRIPTS) | {"smembers"}
    return Permissions((JOB_KEYS, f"{AUTH_PREFIX}*"), commands, library_scripts(SCRIPTS))
