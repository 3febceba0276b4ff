"""Layout 1 keeps accounts, sessions, tokens and the audit log under `lf:`, where workers can read them."""

from leaseforge.features.migrations.conversion import (
    AUTH_PREFIX,
    Conversion,
    ConversionContext,
    MigrationFailed,
    script_call,
)
from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Plan


def move_auth_keys(context: ConversionContext) -> Plan[None]:
    """Renames the keys. Their content and lifetime stay, so the audit log still verifies."""
    cursor = b"0"
    while True:
        cursor, moved, *taken = yield from script_call("move_auth_keys", SYSTEM, cursor, AUTH_PREFIX)
        context.advance(moved)
        if taken:
            raise MigrationFailed(
                f"the key {taken[0].decode(errors='replace')} exists in both layouts: a newer release has used this "
                "data before. Restore a backup, or delete the copy that you do not need"
            )
        if cursor == b"0":
            return


CONVERSION = Conversion("Move accounts, sessions, tokens and the audit log", "key", 1, move_auth_keys)
