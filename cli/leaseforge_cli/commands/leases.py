"""`leaseforge leases`: running jobs."""

import uuid
from collections.abc import Mapping
from typing import Any

import click

from leaseforge.common.text import plural
from leaseforge_cli.api_client.client import api_client, printable, segment
from leaseforge_cli.api_client.output import (
    Columns,
    ago,
    confirm,
    duration,
    for_each,
    ids_argument,
    json_option,
    limit_option,
    print_json,
    print_page,
    reason_option,
    yes_option,
)
from leaseforge_cli.exit_codes import CommandFailed

COLUMNS: Columns = {
    "id": lambda lease: lease["job_id"],
    "queue": lambda lease: lease["queue"],
    "type": lambda lease: lease["type"],
    "state": lambda lease: lease["stop_state"] or next(filter(lease.get, ("expired", "stuck")), "running"),
    "attempt": lambda lease: lease["attempt"],
    "running": lambda lease: duration(lease["running_seconds"]),
    "usually": lambda lease: duration(lease["usual_seconds"]),
    "progress": lambda lease: _describe_progress(lease["progress"]),
    "expires": lambda lease: ago(lease["expires_at"]),
    "worker": lambda lease: lease["worker"],
}


@click.group(invoke_without_command=True)
@click.pass_context
def leases(context: click.Context) -> None:
    """List running jobs, show their stacks and restart them.

    Without a command, lists them.
    """
    if context.invoked_subcommand is None:
        context.invoke(list_leases)


@leases.command("list")
@click.option("--queue", help="only this queue")
@click.option("--type", help="only this job type")
@click.option("--worker", metavar="ID|HOST[:PID]", help="only this worker")
@limit_option("jobs")
@json_option
def list_leases(limit: int, as_json: bool, **filters: str | None) -> None:
    """List running jobs, the longest running first."""
    with api_client() as client:
        page = client.get_list("leases", limit=limit, **filters)
    print_page(page, COLUMNS, as_json=as_json, noun="running jobs")


@leases.command()
@click.argument("job_id", metavar="ID")
@json_option
def stack(job_id: str, as_json: bool) -> None:
    """Show where the code of a running job is right now."""
    with api_client() as client:
        answer = client.post(f"leases/{segment(job_id)}/stack")
    if as_json:
        print_json(answer)
    elif answer["stack"]:
        click.echo("\n".join(map(printable, answer["stack"].splitlines())))
    if not answer["stack"]:
        raise CommandFailed(answer["message"])


@leases.command()
@ids_argument
@reason_option
@yes_option
def restart(ids: tuple[str, ...], reason: str | None, yes: bool) -> int:
    """End the leases of running jobs and queue them again, without counting a failure."""
    confirm(f"Restart {plural(len(ids), 'job')}? The old attempts may run on.", yes=yes)
    with api_client() as client:
        return for_each(
            ids,
            lambda job_id: client.post(f"leases/{segment(job_id)}/restart", {"reason": reason}, key=uuid.uuid4().hex),
            done="restarted",
        )


def _describe_progress(progress: Mapping[str, Any] | None) -> str | None:
    if progress is None:
        return None
    return f"{progress['percent']}%" + (f", {ago(progress['at'])} ago" if progress["at"] else "")
