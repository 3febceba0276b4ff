"""Store.wait: idle workers are woken by the queues they wait on."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.async_store import Store, connect
from tests.support import eventually, free_port
from tests.support.live_queue import LiveQueue
from tests.support.proxy import Proxy


@pytest.fixture
async def waiter(live_queue: LiveQueue) -> AsyncIterator[Store]:
    """A store that waits on the database of `line`."""
    store = connect(live_queue.url)
    yield store
    await store.aclose()


async def blocked(live_queue: LiveQueue, count: int = 1) -> None:
    """Returns when that many clients wait in the server."""
    await eventually(lambda: live_queue.raw.info("clients")["blocked_clients"] >= count)


async def test_a_token_that_is_there_is_taken_at_once(waiter: Store, live_queue: LiveQueue) -> None:
    live_queue.add()

    assert await waiter.wait(["other", live_queue.name], timeout_s=0.1) == live_queue.name
    assert not live_queue.take_wake_token()


async def test_a_waiting_worker_is_woken_by_the_next_job(waiter: Store, live_queue: LiveQueue) -> None:
    waiting = asyncio.create_task(waiter.wait([live_queue.name], timeout_s=30.0))
    await blocked(live_queue)

    live_queue.add()

    assert await waiting == live_queue.name


async def test_one_token_wakes_one_of_many(live_queue: LiveQueue) -> None:
    stores = [connect(live_queue.url) for _ in range(3)]
    waiting = [asyncio.create_task(store.wait([live_queue.name], timeout_s=30.0)) for store in stores]
    await blocked(live_queue, 3)

    live_queue.add()

    done, idle = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
    assert [task.result() for task in done] == [live_queue.name]
    live_queue.exchange(0)  # the woken one has no room and passes the token on
    done, _ = await asyncio.wait(idle, return_when=asyncio.FIRST_COMPLETED)
    assert [task.result() for task in done] == [live_queue.name]
    for task in idle:
        task.cancel()
    await asyncio.gather(*waiting, return_exceptions=True)
    for store in stores:
        await store.aclose()


async def test_without_a_token_waiting_ends_with_nothing(waiter: Store) -> None:
    assert await waiter.wait(["line"], timeout_s=0.05) is None


async def test_a_cancelled_wait_leaves_the_store_usable(waiter: Store, live_queue: LiveQueue) -> None:
    waiting = asyncio.create_task(waiter.wait([live_queue.name], timeout_s=30.0))
    await blocked(live_queue)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    await eventually(lambda: live_queue.raw.info("clients")["blocked_clients"] == 0)

    live_queue.add()

    assert await waiter.wait([live_queue.name], timeout_s=30.0) == live_queue.name


async def test_a_lost_connection_is_reported_and_the_next_wait_works(waiter: Store, live_queue: LiveQueue) -> None:
    waiting = asyncio.create_task(waiter.wait([live_queue.name], timeout_s=30.0))
    await blocked(live_queue)

    live_queue.raw.execute_command("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")

    with pytest.raises(StoreUnavailable):
        await waiting
    live_queue.add()
    assert await waiter.wait([live_queue.name], timeout_s=30.0) == live_queue.name


async def test_closing_the_store_closes_the_connection_that_waits_share(waiter: Store, live_queue: LiveQueue) -> None:
    earlier = {client["id"] for client in live_queue.raw.client_list()}

    def count_connections() -> int:
        return sum(client["cmd"] == "blpop" and client["id"] not in earlier for client in live_queue.raw.client_list())

    for _ in range(2):
        await waiter.wait([live_queue.name], timeout_s=0.05)
    await eventually(lambda: count_connections() == 1)

    await waiter.aclose()

    await eventually(lambda: count_connections() == 0)


async def test_a_server_that_unblocks_its_clients_in_a_failover_counts_as_away(
    waiter: Store, live_queue: LiveQueue
) -> None:
    waiting = asyncio.create_task(waiter.wait([live_queue.name], timeout_s=30.0))
    await blocked(live_queue)

    for client in live_queue.raw.client_list():
        if client["cmd"] == "blpop":
            live_queue.raw.execute_command("CLIENT", "UNBLOCK", client["id"], "ERROR")

    with pytest.raises(StoreUnavailable):
        await waiting


async def test_a_server_that_says_nothing_any_more_counts_as_away(live_queue: LiveQueue, proxy: Proxy) -> None:
    store = connect(proxy.url(live_queue.url), timeout_s=0.2)
    proxy.mute = True

    with pytest.raises(StoreUnavailable):
        await store.wait([live_queue.name], timeout_s=0.1)
    await store.aclose()


async def test_no_server_at_all_is_reported_at_once() -> None:
    store = connect(f"redis://127.0.0.1:{free_port()}/0", retry_s=600.0)

    with pytest.raises(StoreUnavailable):
        await store.wait(["line"], timeout_s=30.0)
    await store.aclose()
