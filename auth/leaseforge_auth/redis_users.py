"""Redis permissions of the roles that use accounts. The engine defines the others and cannot import this package."""

from leaseforge.store.permissions import (
    JOB_KEYS,
    JOB_TRANSITIONS,
    Permissions,
    library_commands,
    library_scripts,
    producer_permissions,
)
from leaseforge.store.scripts import SCRIPTS as ENGINE_SCRIPTS
from leaseforge_auth import keys
from leaseforge_auth.scripts import SCRIPTS


def server_permissions() -> Permissions:
    """Everything about jobs and accounts."""
    commands = library_commands(ENGINE_SCRIPTS) | library_commands(SCRIPTS)
    return Permissions(
        (JOB_KEYS, f"{keys.PREFIX}*"), commands, library_scripts(ENGINE_SCRIPTS, SCRIPTS), JOB_TRANSITIONS
    )


def gateway_permissions() -> Permissions:
    """Those of a producer, and the keys of the scripts token_read and api_token_read."""
    producer = producer_permissions()
    token_keys = (keys.GUARD, keys.account("*"), keys.spent_token("*"), keys.api_token("*"))
    scripts = (*producer.scripts, (SCRIPTS, "token_read"), (SCRIPTS, "api_token_read"))
    return Permissions(producer.keys + token_keys, producer.commands, scripts, producer.job_transitions)
