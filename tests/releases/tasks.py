"""The tasks that write the dumps. Every release can import them."""

import asyncio
import time
from typing import Any

from leaseforge import Context, PermanentFailure, Retry, task


@task
async def echo(ctx: Context, payload: Any) -> Any:
    ctx.log("first line")
    ctx.log("Grüße 👋")
    return payload


@task
def render(ctx: Context) -> bytes:
    time.sleep(0.04)
    return b"%PDF\x00\xff"


@task
async def order(ctx: Context) -> None:
    ctx.enqueue("echo", {"label": 7}, queue="idle")


@task
async def decline(ctx: Context) -> None:
    raise PermanentFailure("card 4711 was declined")


@task
async def fail(ctx: Context) -> None:
    raise ConnectionError("the mail server is down")


@task
async def hang(ctx: Context) -> None:
    ctx.progress(40, "page 3 of 7")
    await asyncio.sleep(3600)


@task(queue="pages")
async def crawl(page: int) -> int:
    """Needs 1.0.0. Its pause is over when a dump is loaded."""
    if page == 1:
        raise Retry(payload={"page": 2}, after=300, counts=False)
    return page
