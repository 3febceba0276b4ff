"""`leaseforge enqueue` and `leaseforge batch`: enqueue one job or a batch."""

import http
import uuid
from contextlib import suppress
from itertools import pairwise
from typing import Any

import click
import msgspec

from leaseforge.common.config import seconds
from leaseforge.model import limits
from leaseforge_cli.api_client.client import api_client, segment
from leaseforge_cli.api_client.files import read_json, read_payload
from leaseforge_cli.api_client.output import SettingType, cell, json_option, parse_time, print_json

DELAY = SettingType(seconds(0, limits.MAX_DELAY_MS / 1000))
TIMEOUT = SettingType(seconds(0.001, limits.MAX_TIMEOUT_MS / 1000))
EXPIRES = SettingType(seconds(0.001, limits.MAX_DELAY_MS / 1000))
DEBOUNCE = SettingType(seconds(0.001, limits.MAX_DEBOUNCE_MS / 1000))
DEBOUNCE_FOR = SettingType(seconds(0.001, limits.MAX_DEBOUNCE_FOR_MS / 1000))
UNIQUE_TTL = SettingType(seconds(1, limits.MAX_UNIQUE_TTL_MS / 1000))


def _parse_cost(text: str) -> float:
    """The server cannot refuse `nan`, because JSON turns it into null."""
    with suppress(ValueError):
        if 0 <= (cost := float(text)) <= limits.MAX_COST:
            return cost
    raise ValueError(f"must be a number from 0 to {limits.MAX_COST:,}")


COST = SettingType(_parse_cost)


class _EnqueueCommand(click.Command):
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Warns of `--ordered false`, because the value becomes the payload. After `--json`, a payload is usual."""
        for flag, value in pairwise(args):
            if flag == "--ordered" and value in ("true", "false"):
                fix = "To turn the flag off, write --no-ordered. Otherwise put the payload before it"
                click.echo(f"warning: {flag} takes no value, so it is on, and the payload is {value}. {fix}", err=True)
        return super().parse_args(ctx, args)


@click.command(cls=_EnqueueCommand)
@click.argument("type")
@click.argument("payload", default="null", metavar="[JSON | @FILE | -]")
@click.option("--queue", help="queue  [default: set by the task]")
@click.option("--priority", type=int, help="jobs with a higher priority run first  [default: set by the task]")
@click.option(
    "--delay",
    "delay_seconds",
    type=DELAY,
    metavar="DURATION",
    help="delay before the job can run, such as 30, 5m or 12h",
)
@click.option(
    "--max-attempts", type=int, help="failures before the job is dead, 0 for no limit  [default: set by the task]"
)
@click.option("--timeout", "timeout_seconds", type=TIMEOUT, metavar="DURATION", help="time limit for one attempt")
@click.option("--unique-key", help="reject other jobs of the queue with this key until the job has finished")
@click.option(
    "--unique-ttl",
    "unique_ttl_seconds",
    type=UNIQUE_TTL,
    metavar="DURATION",
    help="release the unique key after this time at the latest",
)
@click.option(
    "--debounce",
    "debounce_seconds",
    type=DEBOUNCE,
    metavar="DURATION",
    help="with --unique-key: wait this long, and run once with the last payload",
)
@click.option(
    "--debounce-for",
    "debounce_for_seconds",
    type=DEBOUNCE_FOR,
    metavar="DURATION",
    help="longest wait from the first request  [default: ten times --debounce]",
)
@click.option(
    "--expires", "expires_seconds", type=EXPIRES, metavar="DURATION", help="start no attempt this long after it is due"
)
@click.option("--expires-at", type=SettingType(parse_time), metavar="TIME", help="start no attempt after this time")
@click.option("--key", help="a customer, for example; jobs with different keys take turns")
@click.option("--key-limit", type=int, help="jobs of this key that run at once  [default: set by the task]")
@click.option("--ordered/--no-ordered", default=None, help="run after the earlier ordered jobs of this key")
@click.option(
    "--cost", type=COST, metavar="UNITS", help="units of a rate that each start uses  [default: set by the task]"
)
@click.option("--tag", "tags", multiple=True, help="tag; repeat for several")
@click.option("--idempotency-key", help="make it safe to repeat this command within 24 hours")
@json_option
def enqueue(type: str, payload: str, idempotency_key: str | None, as_json: bool, **options: Any) -> None:
    """Enqueue a job and print its id. TYPE is the name of the task.

    The payload is JSON: an argument, a file (@FILE) or standard input (-). The default is null. The task receives the
    payload unchanged. The task's options apply unless you set others. An empty --key or --unique-key declines its key.
    """
    fields = {name: value for name, value in options.items() if value not in (None, ())}
    request = {"type": type, "payload": msgspec.Raw(read_payload(payload))} | fields
    with api_client() as client:
        # The key makes retries safe.
        response = client.send("POST", "jobs", body=request, key=idempotency_key or str(uuid.uuid4()))
    job = response.json()
    if as_json:
        print_json(job)
        return
    click.echo(job["id"])
    if response.status == http.HTTPStatus.OK:
        note = (
            "debounced into an earlier job" if options["debounce_seconds"] else "already enqueued by an earlier request"
        )
        click.echo(f"{note}; the job is {cell(job['status'])}", err=True)


@click.command()
@click.argument("request", metavar="JSON | @FILE | -")
@click.option("--add-to", metavar="ID", help='add the jobs to this batch; leave out "then"')
@click.option("--idempotency-key", help="make it safe to repeat this command within 24 hours")
def batch(request: str, add_to: str | None, idempotency_key: str | None) -> None:
    """Enqueue up to 10,000 jobs, and one that runs when they have ended. Print the id of the batch.

    Example: {"jobs": [{"type": "send", "payload": 1}], "then": {"type": "report"}}
    """
    body = msgspec.Raw(read_json(request, noun="batch", max_bytes=limits.MAX_BULK_BYTES))
    path = "batches" if add_to is None else f"batches/{segment(add_to)}/jobs"
    with api_client() as client:
        response = client.send("POST", path, body=body, key=idempotency_key or str(uuid.uuid4()))
    click.echo(add_to or response.json()["id"])
