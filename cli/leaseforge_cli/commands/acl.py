"""`leaseforge acl`: prints Redis users that have only the permissions they need."""

import secrets
from collections.abc import Mapping
from hashlib import sha256

import click

from leaseforge.features.migrations.conversion import migration_permissions
from leaseforge.store.permissions import producer_permissions, reader_permissions, worker_permissions
from leaseforge.store.server_check import DEFAULT_USER_RULES
from leaseforge_auth.redis_users import gateway_permissions, server_permissions

ROLES = {
    "server": server_permissions,
    "worker": worker_permissions,
    "producer": producer_permissions,
    "gateway": gateway_permissions,
    "reader": reader_permissions,
    "migrate": migration_permissions,
}
# Commands of redis-py for connecting and for clusters. CLIENT TRACKING would reveal the names of all keys.
_CONNECT = ("+@connection", "-@dangerous", "-client|tracking", "+cluster|slots", "+cluster|shards")
# The server works without these, but its system page shows less.
_SERVER_REPORT = ("+config|get", "+slowlog|get", "+acl|dryrun")
# A server of 2.0.0 does not start without this, so a deploy and a rollback need it.
_PREVIOUS_SERVER = ("+xread",)


def user_rules() -> Mapping[str, str]:
    """Returns the ACL rules of each Redis user, without passwords."""
    return {f"leaseforge-{role}": _rules(role) for role in ROLES}


@click.command()
@click.option("--generate", is_flag=True, help="generate a password for each user and print it to stderr once")
@click.option("--aclfile", is_flag=True, help="print an ACL file, which also disables the default user")
def acl(generate: bool, aclfile: bool) -> None:
    """Print Redis users with minimal permissions.

    The output is commands for redis-cli. Run them again after each upgrade; passwords do not change.
    """
    if aclfile:
        click.echo(f"user default {DEFAULT_USER_RULES}")
    for name, rules in user_rules().items():
        if generate:
            password = secrets.token_urlsafe(32)
            click.echo(f"{name}: {password}", err=True)
            rules = f"#{sha256(password.encode()).hexdigest()} {rules}"
        click.echo(f"{'user' if aclfile else 'ACL SETUSER'} {name} on {rules}")


def _rules(role: str) -> str:
    needed = ROLES[role]()
    keys = (f"~{pattern}" for pattern in needed.keys)
    commands = (*(f"+{command}" for command in sorted(needed.commands)), *needed.optional_rules)
    server = (*_SERVER_REPORT, *_PREVIOUS_SERVER) if role == "server" else ()
    return " ".join(("resetkeys", "resetchannels", *keys, "-@all", *_CONNECT, "+wait", *server, *commands))
