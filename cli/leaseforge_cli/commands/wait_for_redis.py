"""`leaseforge wait-for-redis`: delays the start of a container until Redis is ready."""

import os
import signal
import sys
import time

import click

from leaseforge.common.config import EngineSettings, read_settings, seconds
from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.api_client.output import SettingType
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

CHECK_INTERVAL_S = 1.0


@click.command("wait-for-redis")
@click.option(
    "--timeout", type=SettingType(seconds(0, 86_400)), default="5m", show_default=True, help="give up after this time"
)
def wait_for_redis(timeout: float) -> None:
    """Wait until Redis is ready.

    Exits with 0 when it is, and with 4 after the timeout. Exits with 5 at once if the configuration of Redis could lose
    jobs, or if the data is from another version of Leaseforge.
    """
    # The same exit status in a container and outside it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    url = read_settings(EngineSettings, os.environ).redis_url
    deadline = time.monotonic() + timeout
    last_error = ""
    with connect_sync(url, retry_s=0.0) as store:
        while True:
            try:
                store.check()
            except StoreUnavailable as error:
                if time.monotonic() >= deadline:
                    raise CommandFailed(
                        f"Redis was not ready within {timeout:g} s: {error}", ExitCode.STORE_UNAVAILABLE
                    ) from error
                if str(error) != last_error:
                    last_error = str(error)
                    click.echo(f"waiting for Redis: {last_error}", err=True)
            else:
                click.echo(f"Redis is ready: {store.address}")
                return
            time.sleep(CHECK_INTERVAL_S)
