"""Clients get past Sentinels that name no primary, and otherwise say why each one did not."""

from contextlib import aclosing

import pytest
import redis

from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.server_check import layout_call
from tests.cluster.topologies import paused
from tests.engine.store.any_store import open_store
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.parametrize("kind", ["sync", "async"])


def addresses_of(topology):
    return topology.url.split("/")[2].split(",")


async def test_a_call_with_a_short_timeout_gets_past_two_silent_sentinels(kind, topology):
    with paused(*(sentinel.pid for sentinel in topology.sentinels[:2])):
        async with aclosing(open_store(kind, topology.url, retry_s=30.0, timeout_s=0.4)) as store:
            await store.run(layout_call())

    assert topology.primary.client.delete("lf:{sys}:schema")


async def test_a_sentinel_that_refuses_the_command_is_skipped(kind, topology):
    for number, address in enumerate(addresses_of(topology)):
        with redis.Redis.from_url(f"redis://{address}") as sentinel:
            sentinel.execute_command("ACL", "SETUSER", "lookup", "on", ">secret", "+@all" if number else "-@all")
    url = f"{topology.url}?sentinel_username=lookup&sentinel_password=secret"

    async with aclosing(open_store(kind, url, retry_s=30.0)) as store:
        await store.run(layout_call())

    assert topology.primary.client.delete("lf:{sys}:schema")


async def test_the_error_has_the_reason_of_each_sentinel(kind, topology):
    silent, second, third = addresses_of(topology)
    closed = f"127.0.0.1:{free_port()}"
    url = f"sentinel://{silent},{closed},{third},{second}/other"
    reasons = [f"{silent}: no answer in time", f"{second}, {third}: unknown service", f"{closed}: Connection refused"]
    expected = f"Redis is not available: no Sentinel names a primary for 'other' ({'; '.join(sorted(reasons))})"

    async def has_all_reasons():
        with pytest.raises(StoreUnavailable) as caught:
            await store.run(layout_call())
        assert str(caught.value) == expected
        return True

    with paused(topology.sentinels[0].pid):
        async with aclosing(open_store(kind, url, retry_s=0.0, timeout_s=30.0)) as store:
            await eventually(has_all_reasons)  # on a busy machine, other Sentinels can be late too
