"""Migrates the data of `leaseforge dev` after an upgrade. Never a Redis that the user has configured."""

from collections.abc import Callable

from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.features.migrations.runner import find_migration
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.commands.migrate import convert_data, wait_for_processes
from leaseforge_cli.dev.data_folder import DataFolder
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

HEARTBEAT_WAIT_S = 45.0
"""A server's heartbeat expires after 30 seconds."""


def upgrade_data(redis: EmbeddedServer, folder: DataFolder, say: Callable[[str], None]) -> None:
    """Copies data of an earlier layout aside, then migrates it. `redis` runs before and after."""
    with connect_sync(redis.url) as store:
        migration = store.run(find_migration())
        if migration is None:
            return
        wait_for_processes(store, HEARTBEAT_WAIT_S, say)
    redis.stop()
    if redis.pid is not None:
        raise CommandFailed("the data needs a migration: stop the other program that uses it", ExitCode.CONFLICT)
    say(f"the data is from an earlier release; a copy is in {folder.back_up_redis(migration.layout)}")
    redis.start()
    with connect_sync(redis.url) as store:
        convert_data(store, migration, say)
