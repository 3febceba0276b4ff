"""An asyncio call ends as it should, at whichever moment it is cancelled or loses its connection."""

import asyncio

import uvloop

from leaseforge.store.async_store import connect
from leaseforge.store.server_check import layout_call


async def let_the_loop_turn(turns):
    for _ in range(turns):
        await asyncio.sleep(0)


async def test_a_cancellation_ends_the_search_for_the_primary(topology):
    """Timeouts cancel too. A call that goes on could wait for a silent primary for ever."""
    for turns in range(40):
        async with connect(topology.url) as store:
            call = asyncio.create_task(store.run(layout_call()))
            await let_the_loop_turn(turns)
            if call.cancel():
                await asyncio.wait([call])
                assert call.cancelled(), turns


def test_a_call_succeeds_while_the_timeout_of_another_closes_the_idle_connections(topology):
    async def call_while_closing(turns):
        async with connect(topology.url, retry_s=30.0) as store:
            await store.run(layout_call())
            closing = asyncio.create_task(store._reset_after_timeout(None))
            await let_the_loop_turn(turns)
            await store.run(layout_call())
            await closing

    for turns in range(6):
        uvloop.run(call_while_closing(turns))
        assert topology.primary.client.delete("lf:{sys}:schema")
