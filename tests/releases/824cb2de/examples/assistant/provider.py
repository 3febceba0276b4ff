"""Calls the model's API, and waits out its rate limits and outages."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import NoReturn

import httpx

from leaseforge import Retry, current_context, default_client, task

# Many servers close an idle connection after five seconds, and a call that reuses it at that moment fails.
limits = httpx.Limits(max_connections=100, keepalive_expiry=2)
http = httpx.AsyncClient(base_url=os.environ["MODEL_URL"], timeout=60, limits=limits)


@task(queue="model", cost=lambda prompt: len(prompt) / 4 + 100, max_attempts=3, expires=timedelta(days=1))
async def complete(prompt: str) -> str:
    async with call_model("/complete", prompt=prompt) as response:
        return (await response.aread()).decode()


@asynccontextmanager
async def call_model(path: str, **body: object) -> AsyncIterator[httpx.Response]:
    try:
        async with http.stream("POST", path, json=body) as response:
            if response.status_code == 429:
                wait = response.headers.get("Retry-After", "")
                raise Retry("rate limited", after=int(wait) if wait.isdigit() else 10, counts=False)
            if response.status_code == 503:
                await pause_and_retry()
            yield response.raise_for_status()
    except httpx.ConnectError, httpx.ConnectTimeout:
        await pause_and_retry()


async def pause_and_retry() -> NoReturn:
    queue, until = current_context().job.queue, datetime.now(UTC) + timedelta(seconds=5)
    await asyncio.to_thread(default_client().pause, queue, until=until, reason="The provider is down")
    raise Retry("the provider is down", after=5, counts=False)
