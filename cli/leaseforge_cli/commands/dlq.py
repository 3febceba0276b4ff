"""`leaseforge dlq`: dead jobs."""

import uuid

import click

from leaseforge.common.text import plural
from leaseforge.model import limits
from leaseforge.model.query import JobQuery
from leaseforge_cli.api_client.bulk import print_result, run_bulk_operation
from leaseforge_cli.api_client.client import api_client, segment
from leaseforge_cli.api_client.output import (
    Columns,
    ago,
    confirm,
    erase_option,
    for_each,
    ids_argument,
    json_option,
    limit_option,
    print_page,
    reason_option,
    search_options,
    yes_option,
)
from leaseforge_cli.commands.jobs import error_text
from leaseforge_cli.commands.queues import print_purge
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

DEFAULT_RATE = 100
COLUMNS: Columns = {
    "id": lambda job: job["id"],
    "queue": lambda job: job["queue"],
    "type": lambda job: job["type"],
    "failures": lambda job: job["failures"],
    "died": lambda job: ago(job["finished_at"]),
    "error": lambda job: error_text(job),
}
GROUP_COLUMNS: Columns = {
    "group": lambda group: group["key"],
    "queue": lambda group: group["queue"],
    "type": lambda group: group["type"],
    "jobs": lambda group: group["size"],
    "failures": lambda group: group["total"],
    "status": lambda group: "new" if group["is_new"] else "known",
    "first": lambda group: ago(group["first_at"]),
    "last": lambda group: ago(group["last_at"]),
    "error": lambda group: f"{group['kind']}: {group['message']}" + (" (and others)" if group["is_mixed"] else ""),
}
queue_option = click.option("--queue", help="only this queue")


@click.group()
def dlq() -> None:
    """List, retry and delete dead jobs."""


@dlq.command("list")
@click.argument("q", required=False, metavar="[QUERY]")
@queue_option
@search_options
@limit_option("jobs")
@json_option
def list_dead(limit: int, as_json: bool, **filters: str | None) -> None:
    """List dead jobs that match QUERY, such as 'order:4711', newest first."""
    with api_client() as client:
        page = client.get_list("dlq", limit=limit, **filters)
    print_page(page, COLUMNS, as_json=as_json, noun="dead jobs")


@dlq.command()
@queue_option
@click.option("--all", "show_all", is_flag=True, help="also errors without dead jobs")
@limit_option("groups")
@json_option
def groups(queue: str | None, show_all: bool, limit: int, as_json: bool) -> None:
    """List error groups, those with most dead jobs first."""
    with api_client() as client:
        page = client.get_list(
            "dlq/groups", limit=limit, queue=queue, seen_within=limits.MAX_SEEN_WITHIN_S if show_all else None
        )
    print_page(page, GROUP_COLUMNS, as_json=as_json, noun="groups")


@dlq.command("mark-known")
@click.argument("group")
@click.option("--queue", required=True, help="the queue of the group")
@click.option("--undo", is_flag=True, help="remove the mark")
@reason_option
def mark_known(group: str, queue: str, undo: bool, reason: str | None) -> None:
    """Mark an error group as known."""
    with api_client() as client:
        client.post("dlq/groups/known", {"queue": queue, "group": group, "known": not undo, "reason": reason})
    click.echo("mark removed" if undo else "marked as known")


@dlq.command()
@click.argument("ids", nargs=-1, metavar="[ID]...")
@click.option("--group", metavar="KEY", help="retry a whole group of failures (see: leaseforge dlq groups)")
@click.option("--queue", help="with --group: only this queue")
@click.option(
    "--rate",
    type=click.IntRange(1, limits.MAX_OPERATION_RATE),
    metavar="N",
    help=f"with --group: jobs per second  [default: {DEFAULT_RATE}]",
)
@reason_option
def retry(ids: tuple[str, ...], group: str | None, queue: str | None, rate: int | None, reason: str | None) -> int:
    """Run dead jobs again, with all their attempts.

    With --group, the command waits until the server has retried all jobs of the group. Ctrl-C aborts the retry.
    """
    if bool(ids) == (group is not None):
        raise click.UsageError("give either job ids or --group")
    if group is not None:
        _retry_group(group, queue, rate or DEFAULT_RATE, reason)
        return ExitCode.OK
    if queue is not None or rate is not None:
        raise click.UsageError("--queue and --rate need --group")
    body = {} if reason is None else {"reason": reason}
    with api_client() as client:
        return for_each(
            ids, lambda id_: client.post(f"dlq/{segment(id_)}/retry", body, key=str(uuid.uuid4())), done="is ready"
        )


@dlq.command()
@ids_argument
@reason_option
@yes_option
def delete(ids: tuple[str, ...], reason: str | None, yes: bool) -> int:
    """Delete dead jobs. They can be restored for 24 hours."""
    confirm(f"Delete {plural(len(ids), 'dead job')}?", yes=yes)
    with api_client() as client:
        return for_each(ids, lambda id_: client.delete(f"dlq/{segment(id_)}", reason=reason), done="deleted")


@dlq.command()
@queue_option
@reason_option
@yes_option
@json_option
@erase_option
def purge(queue: str | None, reason: str | None, yes: bool, erase: bool, as_json: bool) -> None:
    """Delete all dead jobs of one queue or of every queue, except those that die after the prompt."""
    with api_client() as client:
        dead = client.get("dlq", limit=1, queue=queue)
        place = queue or "all queues"
        confirm(f"Delete {plural(dead['total'], 'dead job')} of {place}{' for good' if erase else ''}?", yes=yes)
        body = {"frozen": dead["frozen"], "erase": erase} | ({} if reason is None else {"reason": reason})
        answer = client.post("dlq/purge", body, queue=queue)
    print_purge(answer, as_json=as_json)


def _retry_group(group: str, queue: str | None, rate: int, reason: str | None) -> None:
    """Retries a group as a bulk operation. Raises CommandFailed if the group is empty or some of its jobs remain."""
    query = JobQuery().narrow(queue=queue, group=group)
    request = {"action": "retry", "q": str(query), "rate_per_second": rate, "reason": reason}
    with api_client() as client:
        operation = run_bulk_operation(client, request, yes=True)
    counts, state = operation["counts"], operation["state"]
    if state == "done" and not counts["total"]:
        raise CommandFailed(f"no dead jobs in group {group!r}; see: leaseforge dlq groups", ExitCode.NOT_FOUND)
    print_result(operation, done="retried")
