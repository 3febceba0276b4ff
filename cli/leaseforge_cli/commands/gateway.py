"""`leaseforge gateway`: serves the gRPC API."""

import os

import click

from leaseforge.common.config import read_settings
from leaseforge.observability.health_server import AddressInUse
from leaseforge_api.grpc.server import serve_gateway
from leaseforge_api.grpc.settings import GatewaySettings
from leaseforge_cli.dev.ports import check_free
from leaseforge_cli.exit_codes import CommandFailed, ExitCode


@click.command()
def gateway() -> None:
    """Serve the gRPC API until a SIGTERM or Ctrl-C.

    Reads its settings from the environment. Use the Redis and the LEASEFORGE_AUTH_SECRET of `leaseforge server`.
    Set LEASEFORGE_GATEWAY_AUTH=off for clients that send no token, such as those of ForgeQueue.
    """
    settings = read_settings(GatewaySettings, os.environ)
    check_free(settings.address, variable="LEASEFORGE_GATEWAY_ADDR")
    try:
        serve_gateway(settings)
    except AddressInUse as error:
        raise CommandFailed(str(error), ExitCode.ADDRESS_IN_USE) from error
