"""`leaseforge probe`: health check for containers without an HTTP client."""

import http.client
import os
from collections.abc import Mapping

import click

from leaseforge.common.config import host_and_port
from leaseforge.common.sockets import find_local_address
from leaseforge.common.typed_text import unquote
from leaseforge.model.errors import FieldProblem, SettingsError
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

TIMEOUT_S = 5.0
# Variable and default value of each address. Not read from the settings classes, because they import the web
# framework, which is too slow for a command that runs every few seconds.
ADDRESSES = {
    "gateway": ("LEASEFORGE_METRICS_ADDR", "127.0.0.1:8083"),
    "journal": ("LEASEFORGE_METRICS_ADDR", "127.0.0.1:8084"),
    "server": ("LEASEFORGE_API_ADDR", "127.0.0.1:8080"),
    "worker": ("LEASEFORGE_METRICS_ADDR", "127.0.0.1:8081"),
}


@click.command()
@click.argument("part", type=click.Choice(sorted(ADDRESSES)))
@click.option("--ready", is_flag=True, help="check whether it accepts work, which needs Redis")
def probe(part: str, ready: bool) -> None:
    """Check whether the local server, worker, gateway or `leaseforge journal run` is alive.

    Exits with 0 if it is, otherwise with 1. The address is LEASEFORGE_API_ADDR or LEASEFORGE_METRICS_ADDR.
    """
    host, port = probe_address(part, os.environ)
    path = "/ready" if ready else "/livez"
    connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
    try:
        connection.request("GET", path)
        status = connection.getresponse().status
    except (OSError, http.client.HTTPException) as error:
        reason = str(error) or type(error).__name__
        raise CommandFailed(f"no response from the {part} at {host} port {port}: {reason}") from error
    finally:
        connection.close()
    if status != http.HTTPStatus.OK:
        raise CommandFailed(f"the {part} returned {status} for {path}")
    click.echo(f"{part}: {'ready' if ready else 'alive'}")


def probe_address(part: str, environ: Mapping[str, str]) -> tuple[str, int]:
    """Returns host and port. Raises SettingsError for an invalid address, CommandFailed if the process has none."""
    variable, default = ADDRESSES[part]
    text = unquote(environ.get(variable, "")) or default
    if part != "server" and text.lower() == "off":
        raise CommandFailed(f"{variable} is off: the {part} has no health check", ExitCode.SETTINGS)
    try:
        return find_local_address(host_and_port(text))
    except ValueError as error:
        raise SettingsError([FieldProblem(variable, str(error))]) from error
