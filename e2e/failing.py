"""Tasks for the stories about jobs that fail."""

import os
from pathlib import Path

from leaseforge import task


@task(retry_delay=3600)
async def send_sms(outage_file: str) -> None:
    """Fails while the file exists."""
    if Path(outage_file).exists():
        raise ConnectionError("sms.example.com does not answer")


@task
async def reset_password() -> None:
    """Shares a queue with `send_sms`."""


@task(max_attempts=1)
async def render_invoice() -> None:
    """Fails on a worker that was started with a full disk."""
    if os.environ.get("DISK_IS_FULL"):
        raise OSError(28, "No space left on device")
