"""`leaseforge schedules`: lists, previews and changes schedules."""

import uuid
from typing import Any, get_args

import click
import msgspec

from leaseforge.common.config import seconds
from leaseforge.model.errors import BadInput
from leaseforge.model.options import OPTIONS
from leaseforge.model.schedule import MAX_PREVIEW, Missed, Overlap, Schedule
from leaseforge_cli.api_client.client import api_client, segment
from leaseforge_cli.api_client.files import read_payload
from leaseforge_cli.api_client.output import (
    Columns,
    SettingType,
    ago,
    cell,
    confirm,
    describe_pause,
    duration,
    json_option,
    limit_option,
    parse_time,
    print_fields,
    print_json,
    print_page,
    print_table,
    reason_option,
    yes_option,
)
from leaseforge_cli.commands.job_flags import job_flags
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

DAY_S = 86_400
COLUMNS: Columns = {
    "schedule": lambda schedule: schedule["name"],
    "queue": lambda schedule: schedule["queue"],
    "status": lambda schedule: _status(schedule),
    "next run": lambda schedule: ago(next(iter(schedule["next_runs"]), None)),
    "last run": lambda schedule: next(map(_result, schedule["runs"]), None),
    "times": lambda schedule: _times(schedule),
}
RUN_COLUMNS: Columns = {
    "due": lambda run: run["due_at"],
    "result": lambda run: _result(run),
    "duration": lambda run: duration(run["duration_seconds"]),
    "manual": lambda run: run["manual"],
    "missed before": lambda run: run["missed"],
    "job": lambda run: run["job_id"],
}
JOB_OPTIONS = ("queue", "priority", "key", "cost", "max_attempts", "timeout", "tags")

name_argument = click.argument("name")
queue_option = click.option("--queue", help="needed if several queues have a schedule of this name")
cron_option = click.option("--cron", metavar="EXPRESSION", help="five fields, such as '0 3 * * *'")
every_option = click.option(
    "--every",
    "every_seconds",
    type=SettingType(seconds(1, 366 * DAY_S)),
    metavar="SECONDS",
    help="interval, such as 30, 5m or 12h",
)
timezone_option = click.option("--timezone", default="UTC", show_default=True, help="time zone of --cron")


@click.group()
def schedules() -> None:
    """List, create, pause, run and delete schedules."""


@schedules.command("list")
@click.option("--queue", help="only this queue")
@limit_option("schedules")
@json_option
def list_schedules(queue: str | None, limit: int, as_json: bool) -> None:
    """List schedules by queue and name."""
    with api_client() as client:
        page = client.get_list("schedules", limit=limit, queue=queue)
    print_page(page, COLUMNS, as_json=as_json, noun="schedules")


@schedules.command()
@name_argument
@queue_option
@json_option
def show(name: str, queue: str | None, as_json: bool) -> None:
    """Show a schedule with its next due times and its last 50 runs."""
    with api_client() as client:
        schedule = client.get(f"schedules/{segment(name)}", queue=queue)
    if as_json:
        print_json(schedule)
        return
    print_fields(
        {"schedule": schedule["name"], "status": _status(schedule), "times": _times(schedule)}
        | describe_pause(schedule)
        | {
            field: schedule[field] or None
            for field in ("cron", "jitter_seconds", "overlap", "missed", "source", "queue")
        }
        | {field: value for field, value in schedule["job"].items() if field != "payload_masked"}
        | {"next runs": "\n".join(schedule["next_runs"])}
    )
    if schedule["runs"]:
        click.echo()
        print_table(schedule["runs"], RUN_COLUMNS)


@schedules.command()
@cron_option
@every_option
@timezone_option
@click.option("--count", type=click.IntRange(1, MAX_PREVIEW), default=5, show_default=True, help="number of due times")
def preview(cron: str | None, every_seconds: float | None, timezone: str, count: int) -> None:
    """Explain a cron expression or an interval and print its next due times. Needs no server."""
    try:
        when = Schedule(cron=cron, every=every_seconds, timezone=timezone)
    except BadInput as error:
        raise click.UsageError(str(error)) from error
    click.echo(when.description)
    for due in when.next_runs(count):
        click.echo(f"{due:%a %Y-%m-%d %H:%M:%S %Z}")


@schedules.command()
@name_argument
@click.argument("type", required=False)
@click.argument("payload", default="null", metavar="[JSON | @FILE | -]")
@cron_option
@every_option
@timezone_option
@click.option(
    "--jitter",
    "jitter_seconds",
    type=SettingType(seconds(0, DAY_S)),
    metavar="SECONDS",
    help="delay all runs by a fixed amount below this",
)
@click.option("--overlap", type=click.Choice(get_args(Overlap)), help="if the last job has not ended  [default: skip]")
@click.option("--missed", type=click.Choice(get_args(Missed)), help="after a time without workers  [default: run_once]")
@job_flags(JOB_OPTIONS)
@reason_option
@json_option
def save(name: str, type: str | None, payload: str, as_json: bool, **options: Any) -> None:
    """Create or replace a schedule. TYPE is the name of the task.

    Without TYPE, an existing schedule keeps its job. Other options that you omit return to their defaults.
    """
    request = {field: value for field, value in options.items() if value not in (None, ())}
    job = {field: request.pop(field) for name in JOB_OPTIONS if (field := OPTIONS[name].api) in request}
    if type is not None:
        request["job"] = job | {"type": type, "payload": msgspec.Raw(read_payload(payload))}
    elif job:
        raise click.UsageError("give TYPE to set options of the job")
    with api_client() as client:
        saved = client.send("PUT", f"schedules/{segment(name)}", body=request).json()
    _print_summary(saved, as_json=as_json)


@schedules.command()
@name_argument
@click.option("--until", type=SettingType(parse_time), metavar="TIME", help="end of the pause, by default local time")
@queue_option
@reason_option
@json_option
def pause(name: str, until: str | None, queue: str | None, reason: str | None, as_json: bool) -> None:
    """Pause a schedule. Due times during the pause get no job."""
    _print_summary(_post(name, "pause", queue, reason=reason, until=until), as_json=as_json)


@schedules.command()
@name_argument
@queue_option
@reason_option
@json_option
def resume(name: str, queue: str | None, reason: str | None, as_json: bool) -> None:
    """Resume a paused schedule."""
    _print_summary(_post(name, "resume", queue, reason=reason), as_json=as_json)


@schedules.command("run")
@name_argument
@queue_option
@reason_option
@json_option
def run_now(name: str, queue: str | None, reason: str | None, as_json: bool) -> None:
    """Run a schedule now and print the id of the job. The overlap policy applies."""
    run = _post(name, "run", queue, reason=reason)
    if run["job_id"] is None:
        raise CommandFailed("the previous job has not ended: wait for it or cancel it", ExitCode.CONFLICT)
    if as_json:
        print_json(run)
    else:
        click.echo(cell(run["job_id"]))


@schedules.command()
@name_argument
@queue_option
@reason_option
@json_option
def skip(name: str, queue: str | None, reason: str | None, as_json: bool) -> None:
    """Skip the next run of a schedule."""
    _print_summary(_post(name, "skip", queue, reason=reason), as_json=as_json)


@schedules.command()
@name_argument
@queue_option
@reason_option
@yes_option
def delete(name: str, queue: str | None, reason: str | None, yes: bool) -> None:
    """Delete a schedule and its list of runs. Its jobs stay."""
    confirm(f"Delete the schedule {name}?", yes=yes)
    with api_client() as client:
        client.delete(f"schedules/{segment(name)}", queue=queue, reason=reason)
    click.echo(f"{name} deleted")


def _post(name: str, verb: str, queue: str | None, **body: Any) -> Any:
    with api_client() as client:
        # The key makes retries safe.
        return client.post(f"schedules/{segment(name)}/{verb}", body, key=str(uuid.uuid4()), queue=queue)


def _print_summary(schedule: Any, *, as_json: bool) -> None:
    if as_json:
        print_json(schedule)
        return
    times = _times(schedule) if "description" in schedule else None
    print_fields(
        {"schedule": schedule["name"], "status": _status(schedule), "times": times}
        | describe_pause(schedule)
        | {"next run": next(iter(schedule.get("next_runs", ())), None)}
    )


def _status(schedule: Any) -> str:
    if schedule["paused"]:
        return f"paused until {schedule['paused_until']}" if schedule["paused_until"] else "paused"
    if "source" not in schedule:  # the caller may not read schedules
        return "not paused"
    if schedule["source"] == "code" and not schedule["declared"]:
        return "no worker declares it"
    return f"{duration(schedule['late_seconds'])} late" if schedule["late_seconds"] else "active"


def _times(schedule: Any) -> str:
    return f"{schedule['description']} ({schedule['timezone']})" if schedule["cron"] else str(schedule["description"])


def _result(run: Any) -> str:
    return str(run["status"] or run["outcome"])
