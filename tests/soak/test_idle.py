"""Idle workers send few requests to Redis, one worker as well as a hundred."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from bench.harness.measuring import count_requests
from leaseforge.features.workers.queries import list_workers
from leaseforge.store.async_store import Store
from tests.support.live_queue import LiveQueue
from tests.support.waiting import eventually
from tests.worker.workers import a_worker

WORKERS = 100
SECONDS = 60


@pytest.mark.soak
@pytest.mark.timeout(600)
async def test_a_hundred_idle_workers_send_at_most_two_requests_a_second_each(store: Store, redis_url: str) -> None:
    async def all_registered() -> bool:
        return (await store.run(list_workers())).total == WORKERS

    async with AsyncExitStack() as stack:
        for _ in range(WORKERS):
            await stack.enter_async_context(a_worker(redis_url, lease_s=10.0))
        await eventually(all_registered, within_s=120)
        await asyncio.sleep(12)  # after their first reports, workers know how many they are and sweep less often
        with LiveQueue(redis_url) as line:
            before = count_requests(line.raw)
            await asyncio.sleep(SECONDS)
            sent = count_requests(line.raw) - before

    assert sent.total() <= 2 * WORKERS * SECONDS, sent
