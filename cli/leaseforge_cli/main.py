"""Entry point of the `leaseforge` command. Turns every exception into one line and an exit code."""

import importlib
import os
import sys
import traceback
from collections.abc import Sequence
from typing import Any, NoReturn, cast

import click

from leaseforge_cli.exit_codes import ExitCode, explain

# name -> (module:function, help text). Listed here so that a command imports only its own module: importing the web
# framework would delay a worker by most of a second.
COMMANDS = {
    "acl": ("leaseforge_cli.commands.acl:acl", "Print Redis users with minimal permissions."),
    "audit": ("leaseforge_cli.commands.audit:audit", "Verify and export the audit trail."),
    "check": ("leaseforge_cli.commands.check:check", "Check that Redis is ready for production."),
    "dev": ("leaseforge_cli.dev.command:dev", "Run everything on this machine: server, worker and an embedded Redis."),
    "dlq": ("leaseforge_cli.commands.dlq:dlq", "List, retry and delete dead jobs."),
    "enqueue": ("leaseforge_cli.commands.enqueue:enqueue", "Enqueue a job."),
    "batch": ("leaseforge_cli.commands.enqueue:batch", "Enqueue up to 10,000 jobs as a batch."),
    "gateway": ("leaseforge_cli.commands.gateway:gateway", "Serve the gRPC API."),
    "jobs": ("leaseforge_cli.commands.jobs:jobs", "List, show, retry, requeue, cancel, delete and import jobs."),
    "journal": ("leaseforge_cli.journal.command:journal", "Keep a copy of all jobs in Postgres."),
    "leases": ("leaseforge_cli.commands.leases:leases", "List running jobs, show their stacks and restart them."),
    "loadgen": ("leaseforge_cli.loadgen.command:loadgen", "Enqueue demo jobs at a constant rate."),
    "login": ("leaseforge_cli.commands.login:login", "Log in to a server."),
    "logout": ("leaseforge_cli.commands.login:logout", "Delete the saved login."),
    "migrate": ("leaseforge_cli.commands.migrate:migrate", "Convert the data of an earlier release."),
    "probe": ("leaseforge_cli.commands.probe:probe", "Check whether the local server, worker or gateway is alive."),
    "queues": ("leaseforge_cli.commands.queues:queues", "List, show, limit, pause, resume and purge queues."),
    "reindex": ("leaseforge_cli.commands.reindex:reindex", "Repair the search index and the counts by job type."),
    "schedules": ("leaseforge_cli.commands.schedules:schedules", "List, create, pause, run and delete schedules."),
    "script": ("leaseforge_cli.commands.script:script", "Print a Lua script as Redis gets it."),
    "server": ("leaseforge_cli.commands.server:server", "Serve the API and the console."),
    "users": ("leaseforge_cli.commands.users:users", "List, create and change accounts."),
    "version": ("leaseforge_cli.commands.version:version", "Print the versions of Leaseforge and its dependencies."),
    "wait-for-redis": (
        "leaseforge_cli.commands.wait_for_redis:wait_for_redis",
        "Wait until Redis is ready.",
    ),
    "worker": ("leaseforge_cli.commands.worker:worker", "Run jobs with the tasks of the given modules."),
}


class LazyGroup(click.Group):
    """Imports the module of a subcommand only when it is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Returns the names of all subcommands."""
        return sorted(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Imports a subcommand."""
        if cmd_name not in COMMANDS:
            return None
        module, _, function = COMMANDS[cmd_name][0].partition(":")
        return cast("click.Command", getattr(importlib.import_module(module), function))

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Writes the list of subcommands in `--help`."""
        with formatter.section("Commands"):
            formatter.write_dl([(name, summary) for name, (_, summary) in sorted(COMMANDS.items())])


@click.group(
    cls=LazyGroup,
    context_settings={
        "help_option_names": ["-h", "--help"],
        "max_content_width": 110,
        "token_normalize_func": str.lower,
    },
)
def leaseforge() -> None:
    """Background jobs on Redis, with a web console.

    Commands read LEASEFORGE_... variables (see docs/reference/configuration.md). Options override them.
    """


_NO_ARGUMENTS: Any = getattr(click.exceptions, "NoArgsIsHelpError", ())
"""Older versions of click print the help themselves."""


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Runs a command line and exits. Entry point of the `leaseforge` script."""
    try:
        result = leaseforge.main(args=arguments, prog_name="leaseforge", standalone_mode=False)
    except click.ClickException as error:
        if isinstance(error, _NO_ARGUMENTS):
            error.show()
            sys.exit(ExitCode.USAGE)
        command = error.ctx.command_path if isinstance(error, click.UsageError) and error.ctx else "leaseforge"
        click.echo(f"leaseforge: {error.format_message()} (see {command} --help)", err=True)
        sys.exit(error.exit_code)
    except (click.Abort, KeyboardInterrupt):
        sys.exit(ExitCode.INTERRUPTED)
    except BrokenPipeError:
        # The reader of the output has exited, as in `leaseforge version | head -0`.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(ExitCode.FAILED)
    except Exception as error:
        if os.environ.get("LEASEFORGE_TRACEBACK"):
            traceback.print_exc()
        message, code = explain(error)
        click.echo(f"leaseforge: {message}", err=True)
        sys.exit(code)
    sys.exit(result if isinstance(result, int) else ExitCode.OK)
