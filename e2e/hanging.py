"""Tasks for the stories about work that hangs."""

import asyncio
import time
from pathlib import Path

from leaseforge import Context, task


@task(interrupt=False)
def import_catalog(ctx: Context, unlock_file: str) -> None:
    """The first attempt ignores cancellation and waits until the file exists."""
    ctx.progress(30)
    while ctx.attempt == 1 and not Path(unlock_file).exists():
        time.sleep(0.1)  # waits for the supplier


@task
async def sync_stock(ctx: Context, hangs: bool) -> None:
    """With `hangs`, the first attempt never ends."""
    if hangs and ctx.attempt == 1:
        await asyncio.Event().wait()  # waits for the warehouse
