"""Runs a bulk operation on the server and shows its progress."""

import sys
import time
import uuid
from collections.abc import Mapping
from typing import Any

import click

from leaseforge_cli.api_client.client import ApiClient, printable
from leaseforge_cli.exit_codes import CommandFailed

POLL_INTERVAL_S = 0.2


def run_bulk_operation(client: ApiClient, request: Mapping[str, Any]) -> Any:
    """Creates an operation, runs it, and returns it when it no longer runs. Ctrl-C aborts it.

    Raises CommandFailed if a request fails. A running operation then continues on the server.
    """
    operation = client.post("bulk", request, key=str(uuid.uuid4()))
    path = f"bulk/{operation['id']}"
    try:
        while operation["state"] == "collecting":
            operation = _poll(client, path)
        if operation["state"] != "ready":
            return operation
        return _follow(client, path, client.post(f"{path}/run", {"reason": request["reason"]}))
    except KeyboardInterrupt:
        client.close()  # the connection may be in the middle of a request
        counts = client.post(f"{path}/abort")["counts"]
        click.echo(f"aborted after {counts['done']:,} of {counts['total']:,} jobs", err=True)
        raise
    except CommandFailed as error:
        hint = f"check bulk operation {printable(operation['id'])} in the console: it may still run"
        raise CommandFailed(f"{error}; {hint}", error.code) from error


def _follow(client: ApiClient, path: str, operation: Any) -> Any:
    total = operation["counts"]["total"]
    with click.progressbar(length=total, show_pos=True, file=sys.stderr, hidden=not sys.stderr.isatty()) as bar:
        left = total
        while operation["state"] == "running":
            operation = _poll(client, path)
            bar.update(left - operation["counts"]["left"])
            left = operation["counts"]["left"]
    return operation


def _poll(client: ApiClient, path: str) -> Any:
    time.sleep(POLL_INTERVAL_S)
    return client.get(path)
