"""`leaseforge acl`: prints Redis users that have only the permissions they need."""

import re
import secrets
from collections.abc import Iterable, Mapping
from hashlib import sha256

import click

from leaseforge.store.keys import QUEUE_KEYS, queue_key, system_key
from leaseforge.store.scripts import ENGINE, ScriptLibrary
from leaseforge_auth import keys as auth_keys
from leaseforge_auth.accounts.store import SCRIPTS as AUTH

# Commands of redis-py for connecting and for clusters. CLIENT TRACKING would reveal the names of all keys.
_CONNECT = ("+@connection", "-@dangerous", "-client|tracking", "+cluster|slots", "+cluster|shards")
# Commands that leaseforge.store sends outside of scripts.
_STORE = ("+eval", "+evalsha", "+wait", "+info", "+type")
_WAIT_FOR_JOBS = ("+blpop",)
_SERVER_REPORT = ("+config|get", "+slowlog|get")
_JOBS = "~lf:*"
# Keys that the scripts token_read and api_token_read use.
_TOKEN_CHECK = tuple(
    f"~{key}" for key in (auth_keys.GUARD, auth_keys.account("*"), auth_keys.spent_token("*"), auth_keys.api_token("*"))
)
_COMMAND = re.compile(r"redis\.p?call\('([A-Z]+)'")
_KEY_FAMILY = re.compile(r"PREFIX \.\. '([a-z:]+):")


def user_rules() -> Mapping[str, str]:
    """Returns the ACL rules of each Redis user, without passwords."""
    engine = _commands(ENGINE)
    return {
        "leaseforge-server": _rules([_JOBS, f"~{auth_keys.PREFIX}*"], engine | _commands(AUTH), _SERVER_REPORT),
        "leaseforge-worker": _rules([_JOBS], engine, _WAIT_FOR_JOBS),
        "leaseforge-producer": _rules(_producer_keys(), engine),
        "leaseforge-gateway": _rules([*_producer_keys(), *_TOKEN_CHECK], engine),
    }


@click.command()
@click.option("--generate", is_flag=True, help="generate a password for each user and print it to stderr once")
@click.option("--aclfile", is_flag=True, help="print an ACL file, which also disables the default user")
def acl(generate: bool, aclfile: bool) -> None:
    """Print Redis users with minimal permissions.

    The output is commands for redis-cli. Run them again after each upgrade; passwords do not change.
    """
    if aclfile:
        click.echo("user default off")
    for name, rules in user_rules().items():
        if generate:
            password = secrets.token_urlsafe(32)
            click.echo(f"{name}: {password}", err=True)
            rules = f"#{sha256(password.encode()).hexdigest()} {rules}"
        click.echo(f"{'user' if aclfile else 'ACL SETUSER'} {name} on {rules}")


def _rules(keys: Iterable[str], commands: Iterable[str], more: Iterable[str] = ()) -> str:
    script_commands = (f"+{command}" for command in sorted(commands))
    return " ".join(("resetkeys", "resetchannels", *keys, "-@all", *_CONNECT, *_STORE, *more, *script_commands))


def _commands(library: ScriptLibrary) -> set[str]:
    """Returns the commands that the scripts of a library call."""
    return {word.lower() for name in library.names() for word in _COMMAND.findall(library.load(name).text)}


def _producer_keys() -> list[str]:
    """Returns key patterns for enqueueing: queues, but no data of workers or bulk operations."""
    scripts = "".join(ENGINE.source(name) for name in ENGINE.files_of("enqueue"))
    families = sorted({f"{name}:*" for name in _KEY_FAMILY.findall(scripts)})
    names = [*families, "runs:*", *sorted(QUEUE_KEYS)]
    return [f"~{queue_key('*', name)}" for name in names] + [
        f"~{system_key(name)}" for name in ("journal", "queues", "schema", "search-fields")
    ]
