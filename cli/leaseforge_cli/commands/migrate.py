"""`leaseforge migrate`: converts the data of an earlier release, and updates the journal's tables."""

import asyncio
import os
import signal
import sys
import time
from collections.abc import Callable

import click

from leaseforge.common.config import EngineSettings, read_settings, seconds
from leaseforge.common.text import plural
from leaseforge.features.journal.settings import JournalSettings
from leaseforge.features.migrations.conversion import Conversion, MigrationFailed
from leaseforge.features.migrations.runner import (
    Migration,
    Reporter,
    find_live_processes,
    find_migration,
    run_migration,
)
from leaseforge.model.keys import LAYOUT_VERSION
from leaseforge.store.sync_store import SyncStore, connect_sync
from leaseforge_cli.api_client.output import SettingType, confirm, is_interactive
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
lazy from leaseforge.features.journal.migrate import list_pending  # needs the extra `postgres`
lazy from leaseforge.features.journal.migrate import migrate as migrate_journal

REDIS_RETRY_S = 30.0
"""Long enough for a failover."""
PROGRESS_EVERY_S = 2.0
CHECK_INTERVAL_S = 1.0
MAX_NAMED_PROCESSES = 5


@click.command()
@click.option("--dry-run", is_flag=True, help="print the steps and change nothing")
@click.option("--yes", "-y", is_flag=True, help="do not ask for confirmation")
@click.option(
    "--wait",
    type=SettingType(seconds(0, 86_400)),
    default="0",
    help="wait this long for the heartbeats of stopped processes to expire, such as 2m",
)
def migrate(dry_run: bool, yes: bool, wait: float) -> None:
    """Convert the data of an earlier release.

    Also updates the journal's tables if LEASEFORGE_PG_DSN is set. Does nothing if the data is current. You can
    interrupt it and run it again. See docs/upgrading.md.
    """
    # An exception, so that the connections and transactions end cleanly.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    dsn = read_settings(JournalSettings, os.environ).pg_dsn
    with connect_sync(read_settings(EngineSettings, os.environ).redis_url, retry_s=REDIS_RETRY_S) as store:
        migration = store.run(find_migration())
        journal_conversions = _find_journal_conversions(dsn)
        if migration is None and not journal_conversions:
            click.echo("Nothing to migrate: the data is current.")
            return
        _print_conversions(store, migration, journal_conversions)
        if dry_run:
            if migration and (processes := store.run(find_live_processes())):
                click.echo(f"Not possible yet: {_describe_processes(processes)}")
            click.echo("Dry run: nothing was changed.")
            return
        if migration and is_interactive():
            confirm("Earlier releases cannot use the data afterwards. Do you have a backup?", yes=yes)
        if migration:
            wait_for_processes(store, wait, click.echo)
            convert_data(store, migration, click.echo)
    if journal_conversions:
        asyncio.run(migrate_journal(dsn))
        click.echo("The journal's tables are current.")


def wait_for_processes(store: SyncStore, wait_s: float, say: Callable[[str], None]) -> None:
    """Waits until no process of the earlier release has a recent heartbeat. Raises CommandFailed after `wait_s`."""
    deadline = time.monotonic() + wait_s
    if (processes := store.run(find_live_processes())) and wait_s:
        say(f"Waiting up to {wait_s:g} s for the heartbeats of the earlier release to expire.")
    while processes:
        if time.monotonic() >= deadline:
            raise CommandFailed(_describe_processes(processes), ExitCode.CONFLICT)
        time.sleep(CHECK_INTERVAL_S)
        processes = store.run(find_live_processes())


def convert_data(store: SyncStore, migration: Migration, say: Callable[[str], None]) -> None:
    """Runs the migration. Prints a line after each conversion, and every few seconds during a long one."""
    progress = _Progress(migration, say)
    reporter = Reporter(progress.start, progress.advance, progress.end, lambda text: say(f"Warning: {text}"))
    try:
        store.run(run_migration(migration, reporter))
    except MigrationFailed as error:
        raise CommandFailed(f"{error}. Then run `leaseforge migrate` again.", ExitCode.CONFLICT) from error
    say(f"The data in Redis has layout version {LAYOUT_VERSION}.")


class _Progress:
    def __init__(self, migration: Migration, say: Callable[[str], None]) -> None:
        self._conversions = migration.conversions
        self._say = say

    def start(self, conversion: Conversion) -> None:
        self._conversion, self._count, self._printed_at = conversion, 0, time.monotonic()

    def advance(self, count: int) -> None:
        self._count += count
        if time.monotonic() - self._printed_at >= PROGRESS_EVERY_S:
            self._print(self._conversion, " so far")

    def end(self, conversion: Conversion) -> None:
        self._print(conversion, "")

    def _print(self, conversion: Conversion, suffix: str) -> None:
        position = f"[{self._conversions.index(conversion) + 1}/{len(self._conversions)}]"
        self._say(f"{position} {conversion.description}: {plural(self._count, conversion.unit)}{suffix}")
        self._printed_at = time.monotonic()


def _find_journal_conversions(dsn: str) -> list[str]:
    if not dsn:
        return []
    return asyncio.run(list_pending(dsn))


def _print_conversions(store: SyncStore, migration: Migration | None, journal_conversions: list[str]) -> None:
    if migration:
        click.echo(f"Redis at {store.address}, from layout {migration.layout} to {LAYOUT_VERSION}:")
        for number, conversion in enumerate(migration.conversions, 1):
            click.echo(f"  {number}. {conversion.description}")
        click.echo("  Set the layout version")
    if journal_conversions:
        click.echo(f"The journal in Postgres: {', '.join(journal_conversions)}")


def _describe_processes(processes: list[str]) -> str:
    named = ", ".join(processes[:MAX_NAMED_PROCESSES])
    others = f" and {len(processes) - MAX_NAMED_PROCESSES:,} more" if len(processes) > MAX_NAMED_PROCESSES else ""
    return (
        f"processes of the earlier release have a recent heartbeat: {named}{others}. "
        "Stop them. A heartbeat expires about 30 seconds later; --wait 2m waits for that."
    )
