"""`leaseforge journal` and its subcommands."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from typing import Any

import click

from leaseforge.common.config import read_settings
from leaseforge.common.text import plural
from leaseforge.model import limits
from leaseforge.model.errors import FieldProblem, SettingsError
from leaseforge.store.async_store import Store, connect
from leaseforge_cli.api_client.output import duration, json_option, print_fields, print_json, print_table
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.journal.settings import JournalCommandSettings
lazy from leaseforge.core.transitions.actions.journal_setting import disable_journal, enable_journal
lazy from leaseforge.features.journal.migrate import check_schema  # the journal needs the extra `postgres`
lazy from leaseforge.features.journal.migrate import migrate as apply_migrations
lazy from leaseforge.features.journal.postgres import connect as connect_postgres
lazy from leaseforge.features.journal.reconcile import reconcile as restore_lost_jobs
lazy from leaseforge.features.journal.status import journal_status
lazy from leaseforge_cli.journal.process import run_process

REDIS_RETRY_S = 5.0
MAX_SHOWN = 20


@click.group()
def journal() -> None:
    """Keep a copy of all jobs in Postgres.

    If Redis loses its data, accepted jobs are restored from there. Reads LEASEFORGE_PG_DSN and LEASEFORGE_REDIS_URL.
    Set it up with: leaseforge journal migrate, then leaseforge journal enable.
    """


@journal.command()
def migrate() -> None:
    """Create or update the tables in Postgres.

    Run it before the first start, and before you start a new release. Safe to repeat.
    """
    applied = asyncio.run(apply_migrations(_settings().journal.pg_dsn))
    click.echo(f"applied {', '.join(applied)}" if applied else "the tables are up to date")


@journal.command()
@click.option(
    "--when-full",
    type=click.Choice(["refuse", "accept"]),
    default="refuse",
    show_default=True,
    help="while Postgres is away and a queue has --max-entries changes: refuse new jobs, or accept them without a copy",
)
@click.option(
    "--max-entries",
    type=click.IntRange(limits.MIN_JOURNAL_ENTRIES, limits.MAX_JOURNAL_ENTRIES),
    default=1_000_000,
    show_default=True,
    metavar="N",
    help="changes of one queue that may wait for Postgres; one takes about 50 bytes of Redis",
)
def enable(when_full: str, max_entries: int) -> None:
    """Turn the journal on for all queues, or change its limits.

    Jobs that exist already are copied, too.
    """

    async def work(store: Store, dsn: str) -> None:
        async with connect_postgres(dsn) as connection:
            await check_schema(connection)
        await store.run(enable_journal(max_entries=max_entries, when_full=when_full))

    _run(work)
    click.echo("the journal is on")


@journal.command()
def disable() -> None:
    """Turn the journal off.

    Jobs that were copied stay in Postgres.
    """

    async def work(store: Store, _dsn: str) -> None:
        await store.run(disable_journal())

    _run(work)
    click.echo("the journal is off")


@journal.command()
def run() -> None:
    """Copy changed jobs to Postgres until a SIGTERM or Ctrl-C.

    Servers with LEASEFORGE_PG_DSN do this too. Several processes may run: one copies, the others take over if it stops.
    """
    run_process(_settings())


@journal.command()
@json_option
def status(as_json: bool) -> int:
    """Show how far Postgres is behind.

    Exits with 4 if Postgres cannot be used.
    """
    state = _run(journal_status)
    waiting = {name: queue for name, queue in state.queues.items() if queue.waiting or queue.has_lost_jobs}
    if as_json:
        print_json(
            {
                "enabled": state.is_enabled,
                "when_full": state.when_full,
                "max_entries": state.max_entries,
                "waiting": state.waiting,
                "behind_seconds": state.behind_s,
                "copied_at": state.copied_at,
                "error": state.error,
                "pending_migrations": state.pending_migrations,
                "queues": waiting,
            }
        )
    else:
        print_fields(
            {
                "journal": "on" if state.is_enabled else "off",
                "when full": f"{state.when_full} new jobs at {state.max_entries:,} changes" if state.is_enabled else "",
                "behind": f"{duration(state.behind_s)}, {plural(state.waiting, 'change')}",
                "last copy": state.copied_at,
                "postgres": state.error or "ok",
            }
        )
        _print_queues(waiting)
    return ExitCode.STORE_UNAVAILABLE if state.error else ExitCode.OK


@journal.command()
def reconcile() -> None:
    """Restore jobs that Redis has lost.

    The process that copies jobs does this by itself. Use this command to be sure, for example after a restore drill.
    Safe at any time: it never restores completed, cancelled or deleted jobs.
    """
    result = _run(restore_lost_jobs)
    click.echo(f"restored {plural(result.restored, 'job')}, compared {plural(result.queues, 'queue')}")


def _settings() -> JournalCommandSettings:
    """Reads the settings. Raises SettingsError if LEASEFORGE_PG_DSN is missing."""
    settings = read_settings(JournalCommandSettings, os.environ)
    if not settings.journal.pg_dsn:
        message = "is required: the Postgres of the journal, postgresql://user:password@host:5432/database"
        raise SettingsError([FieldProblem("LEASEFORGE_PG_DSN", message)])
    return settings


def _run[T](work: Callable[[Store, str], Awaitable[T]]) -> T:
    """Calls `work` with a connection to Redis and the URL of Postgres."""
    settings = _settings()

    async def connected() -> T:
        async with connect(settings.redis_url, retry_s=REDIS_RETRY_S) as store:
            return await work(store, settings.journal.pg_dsn)

    return asyncio.run(connected())


def _print_queues(queues: dict[str, Any]) -> None:
    """Prints the queues that are furthest behind."""
    if not queues:
        return
    rows = [{"name": name, "queue": queue} for name, queue in queues.items()]
    rows.sort(key=lambda row: -row["queue"].oldest_s)
    columns = {
        "queue": lambda row: row["name"],
        "changes": lambda row: f"{row['queue'].waiting:,}",
        "behind": lambda row: duration(row["queue"].oldest_s),
        "lost jobs": lambda row: row["queue"].has_lost_jobs,
    }
    click.echo("")
    print_table(rows[:MAX_SHOWN], columns)
    if len(rows) > MAX_SHOWN:
        click.echo(f"{MAX_SHOWN} of {len(rows):,} queues shown; use --json for all", err=True)
