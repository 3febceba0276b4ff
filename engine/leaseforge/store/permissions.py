"""The keys and commands that each role needs in Redis, read from the scripts."""

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from leaseforge.model.keys import QUEUE_KEYS, queue_key, system_key, waiter_channel
from leaseforge.store.scripts import SCRIPTS, ScriptLibrary
from leaseforge.store.server_report import SendCommand

JOB_KEYS = "lf:*"
JOB_TRANSITIONS = ("enqueue", "claim", "settle", "delete")
_NOTIFICATION_RULES = (f"&{waiter_channel('*')}", "+publish", "+subscribe")
# Commands that the stores send outside of scripts.
_STORE_COMMANDS = frozenset({"eval", "evalsha", "info", "type"})
_COMMAND = re.compile(r"redis\.p?call\('([A-Z]+)'")
_KEY_FAMILY = re.compile(r"PREFIX \.\. '([a-z:]+):")
_PROBE = """#!lua flags=no-writes
local allowed = {}
for i, command in ipairs(cjson.decode(ARGV[1])) do
  allowed[i] = redis.acl_check_cmd(unpack(command)) and 1 or 0
end
return allowed"""


@dataclass(frozen=True, slots=True)
class Permissions:
    """Key patterns, lower-case command names, scripts, and the scripts that a scratch job goes through."""

    keys: tuple[str, ...]
    commands: frozenset[str]
    scripts: tuple[tuple[ScriptLibrary, str], ...]
    job_transitions: tuple[str, ...] = ()

    @property
    def optional_rules(self) -> tuple[str, ...]:
        """ACL rules for roles that end jobs or wait for them. Without these, clients learn of an end by polling."""
        return _NOTIFICATION_RULES if self.job_transitions else ()


def worker_permissions() -> Permissions:
    """Everything about jobs, and waiting for them."""
    return Permissions((JOB_KEYS,), library_commands(SCRIPTS) | {"blpop"}, library_scripts(SCRIPTS), JOB_TRANSITIONS)


def producer_permissions() -> Permissions:
    """Queues, but no data of workers or bulk operations."""
    scripts = "".join(SCRIPTS.source(name) for name in SCRIPTS.files_of("enqueue"))
    families = sorted({f"{name}:*" for name in _KEY_FAMILY.findall(scripts)})
    keys = [queue_key("*", name) for name in (*families, "runs:*", *sorted(QUEUE_KEYS))]
    keys += [system_key(name) for name in ("journal", "queues", "schema", "search-fields")]
    return Permissions(tuple(keys), library_commands(SCRIPTS), library_scripts(SCRIPTS), ("enqueue", "delete"))


def reader_permissions() -> Permissions:
    """Only commands that read. Read-only key patterns would not work: EVALSHA needs write access to its keys."""
    scripts = tuple((SCRIPTS, name) for name in SCRIPTS.names() if "no-writes" in SCRIPTS.load(name).header.flags)
    return Permissions((JOB_KEYS,), _commands(SCRIPTS.load(name).text for _, name in scripts), scripts)


def library_scripts(*libraries: ScriptLibrary) -> tuple[tuple[ScriptLibrary, str], ...]:
    """Names all scripts of the libraries without loading them."""
    return tuple((library, name) for library in libraries for name in library.names())


def library_commands(library: ScriptLibrary) -> frozenset[str]:
    """Returns the commands needed to run all scripts of a library."""
    return _commands(library.source(name) for name in (*library.names(), *library.parts()))


def _commands(texts: Iterable[str]) -> frozenset[str]:
    return _STORE_COMMANDS | {word.lower() for text in texts for word in _COMMAND.findall(text)} - {"publish"}


async def find_missing(send: SendCommand, needed: Permissions) -> list[str]:
    """Returns the ACL rules that the connected user lacks, such as `+zadd`. Runs none of the commands."""
    # Redis 7.0 can crash if acl_check_cmd gets too few arguments.
    known = await send("COMMAND", "INFO", *needed.commands)
    probes = {
        f"+{name}": [name, *[system_key("guard")] * (abs(known[name]["arity"]) - 1)] for name in sorted(needed.commands)
    }
    probes |= {f"~{pattern}": ["eval", "", "1", pattern.replace("*", "check")] for pattern in needed.keys}
    allowed = await send("EVAL", _PROBE, 0, json.dumps(list(probes.values())))
    return [rule for rule, is_allowed in zip(probes, allowed, strict=True) if not is_allowed]


async def allows_notifications(send: SendCommand) -> bool:
    """Returns whether the connected user has the optional rules."""
    channel = waiter_channel("check")
    return await allows_commands(send, ["publish", channel, ""], ["subscribe", channel])


async def allows_commands(send: SendCommand, *commands: Sequence[str]) -> bool:
    """Returns whether the connected user may run these commands. A refusal does not enter the ACL log."""
    return all(await send("EVAL", _PROBE, 0, json.dumps(commands)))
