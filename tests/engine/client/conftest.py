"""Runs a test with both clients."""

import inspect
from collections.abc import AsyncIterator
from typing import Any

import anyio.to_thread
import pytest

from leaseforge import AsyncClient, Client
from tests.support.live_queue import LiveQueue


class Either:
    """A client of either kind; every method is awaited."""

    def __init__(self, client: Client | AsyncClient) -> None:
        self.client = client

    async def watch(self, job: Any) -> AsyncIterator[Any]:
        if isinstance(self.client, Client):
            for change in self.client.watch(job, timeout=30):
                yield change
        else:
            async for change in self.client.watch(job, timeout=30):
                yield change

    async def jobs(self, query: str) -> list[Any]:
        if isinstance(self.client, Client):
            return list(self.client.jobs(query))
        return [job async for job in self.client.jobs(query)]

    def __getattr__(self, name: str) -> Any:
        async def method(*args: Any, **kwargs: Any) -> Any:
            call = getattr(self.client, name)
            if isinstance(self.client, Client):
                return await anyio.to_thread.run_sync(lambda: call(*args, **kwargs))
            answer = call(*args, **kwargs)
            assert inspect.isawaitable(answer)
            return await answer

        return method


@pytest.fixture(params=["sync", "async"])
async def client(request: pytest.FixtureRequest, live_queue: LiveQueue) -> AsyncIterator[Any]:
    if request.param == "sync":
        with Client(live_queue.url) as sync_client:
            yield Either(sync_client)
    else:
        async with AsyncClient(live_queue.url) as async_client:
            yield Either(async_client)
