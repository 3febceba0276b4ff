"""Runs a bulk operation on the server and shows its progress."""

import time
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import click

from leaseforge.common.text import plural
from leaseforge.features.bulk.reasons import RUNNING_ADVICE, describe_refusal, describe_running, describe_skips
from leaseforge_cli.api_client.client import ApiClient, printable
from leaseforge_cli.api_client.output import confirm, progress_bar
from leaseforge_cli.exit_codes import CommandFailed

POLL_INTERVAL_S = 0.2


def run_bulk_operation(client: ApiClient, request: Mapping[str, Any], *, yes: bool) -> Any:
    """Creates an operation, confirms its count, runs it, and returns it when it no longer runs. Ctrl-C aborts it.

    Raises CommandFailed if a request fails. A running operation then continues on the server.
    """
    operation = client.post("bulk", request, key=str(uuid.uuid4()))
    path = f"bulk/{operation['id']}"
    with _abort_on_interrupt(client, operation["id"]):
        while operation["state"] == "collecting":
            operation = _poll(client, path)
    if operation["state"] != "ready":
        return operation
    total = operation["counts"]["total"]
    if running := operation["running_left_out"]:
        click.echo(f"{describe_running(running)}. {RUNNING_ADVICE}", err=True)
    for warning in operation["warnings"]:
        click.echo(printable(f"warning: {warning}"), err=True)
    try:
        confirm(f"{request['action'].capitalize()} {plural(total, 'job')}?", yes=yes or not total)
    except CommandFailed, click.Abort:
        client.post(f"{path}/abort")
        raise
    with _abort_on_interrupt(client, operation["id"]):
        return _follow(client, path, client.post(f"{path}/run", {"reason": request["reason"]}))


def print_result(operation: Any, *, done: str) -> None:
    """Prints the counts, with `done` as the verb. Raises CommandFailed if matching jobs remain."""
    counts, state = operation["counts"], operation["state"]
    click.echo(f"{done} {counts['done']:,} of {plural(counts['total'], 'job')}")
    skipped, by_reason = counts["skipped"], operation["changed_by_reason"]
    for reason, count in describe_skips(skipped["changed"], by_reason, skipped["gone"]).items():
        click.echo(printable(f"skipped {plural(count, 'job')}: {reason}"))
    problems = [
        f"{plural(count, 'job')} not {done} ({kind}): {describe_refusal(kind)}"
        for kind, count in counts["failed"].items()
    ]
    if state != "done":
        problems.append(operation["error"] or state)
    if operation["cut"]:
        problems.append("more jobs match, run the command again")
    if problems:
        raise CommandFailed(printable(f"bulk operation {operation['id']}: {'; '.join(problems)}"))


@contextmanager
def _abort_on_interrupt(client: ApiClient, operation_id: str) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        client.close()  # the connection may be in the middle of a request
        counts = client.post(f"bulk/{operation_id}/abort")["counts"]
        click.echo(f"aborted after {counts['done']:,} of {counts['total']:,} jobs", err=True)
        raise
    except CommandFailed as error:
        hint = f"check bulk operation {printable(operation_id)} in the console: it may still run"
        raise CommandFailed(f"{error}; {hint}", error.code) from error


def _follow(client: ApiClient, path: str, operation: Any) -> Any:
    total = operation["counts"]["total"]
    with progress_bar(total) as bar:
        left = total
        while operation["state"] == "running":
            operation = _poll(client, path)
            bar.update(left - operation["counts"]["left"])
            left = operation["counts"]["left"]
    return operation


def _poll(client: ApiClient, path: str) -> Any:
    time.sleep(POLL_INTERVAL_S)
    return client.get(path)
