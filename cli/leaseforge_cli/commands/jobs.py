"""`leaseforge jobs`: lists, shows and changes jobs."""

import uuid
from typing import Any

import click

from leaseforge.common.text import plural
from leaseforge.features.bulk.model import BulkAction
from leaseforge.model import limits
from leaseforge.model.options import OPTIONS
from leaseforge.model.query import STATE_NAMES
from leaseforge.model.steps import StepKind
from leaseforge_cli.api_client.bulk import print_result, run_bulk_operation
from leaseforge_cli.api_client.client import api_client, segment
from leaseforge_cli.api_client.output import (
    Columns,
    SettingType,
    ago,
    confirm,
    erase_option,
    for_each,
    ids_argument,
    json_option,
    limit_option,
    parse_time,
    print_fields,
    print_json,
    print_page,
    print_table,
    reason_option,
    search_options,
    yes_option,
)
from leaseforge_cli.commands.import_jobs import import_jobs
from leaseforge_cli.commands.job_flags import describe_input
from leaseforge_cli.commands.steps import approve, from_step_option, reject, signal, skip, steps

COLUMNS: Columns = {
    "id": lambda job: job["id"],
    "queue": lambda job: job["queue"],
    "type": lambda job: job["type"],
    "status": lambda job: job["status"] + (f" ({job['waits_for']})" if job.get("waits_for") in tuple(StepKind) else ""),
    "attempts": lambda job: job["attempts"],
    "created": lambda job: ago(job["created_at"]),
    "error": lambda job: error_text(job),
}
at_option = click.option(
    "--at", type=SettingType(parse_time), metavar="TIME", help="new due time, by default local time"
)


@click.group(commands=[import_jobs, steps, signal, approve, reject, skip])
def jobs() -> None:
    """List, show, retry, requeue, cancel, delete and import jobs."""


@jobs.command("list")
@click.argument("q", required=False, metavar="[QUERY]")
@click.option("--queue", help="only this queue")
@click.option(
    "--state",
    type=click.Choice(STATE_NAMES),
    multiple=True,
    help="state; repeat for several",
)
@click.option("--arguments", metavar="TEXT", help="words in the arguments; reads the payload of each job")
@search_options
@limit_option("jobs")
@json_option
def list_jobs(limit: int, as_json: bool, **filters: Any) -> None:
    """List jobs that match QUERY and the options.

    Example: leaseforge jobs list 'order:4711 state:dead'. Put -- before a query that starts with a minus.
    """
    with api_client() as client:
        page = client.get_list("jobs", limit=limit, **filters)
    print_page(page, COLUMNS, as_json=as_json, noun="jobs")
    if "skipped" in page and not as_json:
        click.echo(_describe_argument_search(page), err=True)


def _describe_argument_search(page: dict[str, Any]) -> str:
    searched, selected = page["searched"], page["of"]
    extent = f"{searched:,} of {plural(selected, 'job')}" if page["next"] and selected else plural(searched, "job")
    skipped = f"; skipped {page['skipped']:,} with a payload over 64 KiB" if page["skipped"] else ""
    return f"searched the arguments of {extent}{skipped}"


@jobs.command()
@click.argument("id")
@json_option
def show(id: str, as_json: bool) -> None:
    """Show a job with its payload, result and failed attempts."""
    with api_client() as client:
        job = client.get(f"jobs/{segment(id)}")
    if as_json:
        print_json(job)
        return
    history = job.pop("history", [])
    job["error"] = error_text(job)
    is_withheld = not {"payload", "payload_base64"} & job.keys() and job.pop("payload_masked", False)
    if job.get("cost") == 1:
        del job["cost"]
    hidden_if_zero = (
        "failures",
        "recoveries",
        "replays",
        "releases",
        "follow_ups",
        "cancel_requested",
        "cancel_after_attempt",
        "ordered",
        "payload_masked",
    )
    print_fields({name: None if name in hidden_if_zero and not value else value for name, value in job.items()})
    if history:
        click.echo("")
        print_table(history, ATTEMPT_COLUMNS)
    if is_withheld:
        click.echo("You may not read the payload and the result of this job.", err=True)
    if job.get("stop_state") == "may_still_run":
        click.echo("An ended attempt may still be running. Stop its worker to end it.", err=True)


@jobs.command()
@click.argument("id")
@json_option
def family(id: str, as_json: bool) -> None:
    """Show the ancestors and follow-ups of a job as a tree."""
    with api_client() as client:
        tree = client.get(f"jobs/{segment(id)}/family")
    if as_json:
        print_json(tree)
        return
    columns: Columns = {
        "id": lambda member: member["id"],
        "type": lambda member: "> " * min(member["depth"], 8) + member["type"],
        "queue": lambda member: member["queue"],
        "status": lambda member: member["job"]["status"] if member["job"] else "removed",
    }
    print_table(tree["members"], columns)
    if tree["truncated"]:
        click.echo(f"There are more: leaseforge jobs list family:{tree['root']}", err=True)


ATTEMPT_COLUMNS: Columns = {
    "attempt": lambda attempt: attempt["number"],
    "outcome": lambda attempt: attempt["outcome"],
    "worker": lambda attempt: attempt["worker"],
    "ended": lambda attempt: ago(attempt["ended_at"]),
    "error": lambda attempt: error_text(attempt),
}


@jobs.command()
@ids_argument
@from_step_option
@reason_option
def retry(ids: tuple[str, ...], reason: str | None, from_step: int | str | None) -> int:
    """Run dead jobs again, with all their attempts. Finished steps and parts stay."""
    return _act(ids, "retry", reason, done="is ready", from_step=from_step)


@jobs.command()
@ids_argument
@from_step_option
@reason_option
def requeue(ids: tuple[str, ...], reason: str | None, from_step: int | str | None) -> int:
    """Run completed, cancelled or dead jobs again. Deletes their results.

    A job that has used Continue starts at its latest part. To repeat all parts, enqueue a new job.
    """
    return _act(ids, "requeue", reason, done="is ready", from_step=from_step)


@jobs.command()
@ids_argument
@reason_option
@yes_option
def cancel(ids: tuple[str, ...], reason: str | None, yes: bool) -> int:
    """Cancel waiting and delayed jobs, and ask running jobs to stop."""
    confirm(f"Cancel {plural(len(ids), 'job')}?", yes=yes)
    return _act(ids, "cancel", reason, done="is cancelled, or stops soon if it was running")


@jobs.command()
@ids_argument
@reason_option
@yes_option
@erase_option
def delete(ids: tuple[str, ...], reason: str | None, yes: bool, erase: bool) -> int:
    """Delete jobs that are not running. They can be restored for 24 hours."""
    confirm(f"Delete {plural(len(ids), 'job')}{' for good' if erase else ''}?", yes=yes)
    with api_client() as client:
        return for_each(
            ids, lambda id_: client.delete(f"jobs/{segment(id_)}", reason=reason, erase=erase or None), done="deleted"
        )


@jobs.command()
@ids_argument
@reason_option
def restore(ids: tuple[str, ...], reason: str | None) -> int:
    """Return deleted jobs to the state that they had."""
    return _act(ids, "restore", reason, done="is restored")


@jobs.command()
@ids_argument
@click.option("--priority", type=int, required=True, help="new priority; higher runs first")
@reason_option
def reprioritise(ids: tuple[str, ...], priority: int, reason: str | None) -> int:
    """Change the priority of waiting or delayed jobs."""
    return _act(ids, "reprioritise", reason, done=f"has priority {priority}", priority=priority)


@jobs.command()
@ids_argument
@at_option
@click.option("--delay", help="time from now, such as 5m; 0 runs the jobs now", **describe_input(OPTIONS["delay"].type))
@reason_option
def reschedule(ids: tuple[str, ...], at: str | None, delay: float | None, reason: str | None) -> int:
    """Give waiting or delayed jobs a new start time, earlier or later."""
    if (at is None) == (delay is None):
        raise click.UsageError("give either --at or --delay")
    return _act(ids, "reschedule", reason, done="is rescheduled", at=at, delay_seconds=delay)


@jobs.command()
@click.argument("id")
@limit_option("lines")
@json_option
def log(id: str, limit: int, as_json: bool) -> None:
    """Print the log lines of a job, oldest first."""
    with api_client() as client:
        page = client.get_list(f"jobs/{segment(id)}/log", limit=limit)
    print_page(page, LOG_COLUMNS, as_json=as_json, noun="lines")


LOG_COLUMNS: Columns = {
    "at": lambda line: line["at"],
    "line": lambda line: line["text"],
}


@jobs.command()
@click.argument("action", type=click.Choice([action.value for action in BulkAction]))
@click.argument("query")
@click.option("--to-queue", help="new queue, for move")
@click.option("--priority", type=int, help="new priority, for reprioritise")
@at_option
@click.option(
    "--rate", type=click.IntRange(1, limits.MAX_OPERATION_RATE), default=100, show_default=True, help="jobs per second"
)
@click.option("--stop-at-failure-rate", type=click.FloatRange(0, 1), help="stop if a larger share of jobs fails again")
@reason_option
@yes_option
def bulk(action: str, query: str, *, rate: int, yes: bool, **options: Any) -> None:
    """Apply an action to all jobs that match a query.

    Put the query in quotes: 'customer:acme error:timeout'. The command shows the count and asks first. Ctrl-C aborts.
    """
    with api_client() as client:
        operation = run_bulk_operation(
            client, {"action": action, "q": query, "rate_per_second": rate, **options}, yes=yes
        )
    click.echo(f"bulk operation {operation['id']}")
    print_result(operation, done="changed")


def error_text(item: Any) -> str:
    """Formats the error of a job or an attempt. Returns '' if there is none."""
    error = item["error"]
    return f"{error['kind']}: {error['message']}" if error else ""


def _act(ids: tuple[str, ...], verb: str, reason: str | None, *, done: str, **fields: Any) -> int:
    body = {name: value for name, value in (fields | {"reason": reason}).items() if value is not None}
    with api_client() as client:

        def act(id_: str) -> None:
            job = client.post(f"jobs/{segment(id_)}/{verb}", body, key=str(uuid.uuid4()))
            if verb in ("retry", "requeue") and any(each["outcome"] == "continued" for each in job.get("history", ())):
                click.echo(f"{job['id']} starts at its latest part. Earlier parts do not run again.", err=True)

        return for_each(ids, act, done=done)
