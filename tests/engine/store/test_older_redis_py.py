"""The stores with a redis-py before 8.2. `make test-oldest` runs a real one."""

import asyncio
from contextlib import aclosing, suppress
from dataclasses import replace

import pytest
import redis

from leaseforge import AsyncClient, Client, StoreUnavailable, StoreUnsuitable
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.store import async_store, base_store, connections, sync_store
from leaseforge.store.kept_connection import KeptConnections, SyncKeptConnection
from tests.engine.store.any_store import open_store
from tests.engine.store.test_new_primary import READY, enqueue, lose_replicas, move, site  # noqa: F401 -- a fixture
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def older_redis_py(monkeypatch):
    for module in (async_store, base_store, connections, sync_store):
        monkeypatch.setattr(module, "IS_REDIS_PY_RECENT", False)
    for kept in (KeptConnections, SyncKeptConnection):
        monkeypatch.delattr(kept, "execute_command")
    for pool in (redis.ConnectionPool, redis.asyncio.ConnectionPool):
        monkeypatch.setattr(pool, "update_active_connections_for_reconnect", None, raising=False)


@pytest.mark.parametrize("client", [Client, AsyncClient])
def test_a_cluster_is_refused_before_the_first_call(client):
    with pytest.raises(StoreUnsuitable, match=r"Cluster needs redis-py 8\.2 or newer"):
        client("cluster://127.0.0.1:1")


async def test_a_single_server_is_reached_through_the_pool(own_queue):
    with Client(own_queue.url) as client:
        job = client.enqueue("work", queue=own_queue.name)
    async with AsyncClient(own_queue.url) as client:
        assert (await client.job(job)).type == "work"
        assert await client.store.wait([own_queue.name], timeout_s=1) == own_queue.name


async def test_calls_follow_a_new_primary(kind, site):  # noqa: F811
    async with aclosing(open_store(kind, site.url, retry_s=30.0)) as store:
        await asyncio.gather(*(store.run(enqueue()) for _ in range(8)))
        move(site)

        await asyncio.gather(*(store.run(enqueue()) for _ in range(8)))

    assert site.new.client.zcard(READY) == 8


async def test_a_connection_that_was_busy_follows_after_its_own_refusal(site):  # noqa: F811
    async def is_woken():
        with suppress(StoreUnavailable):
            return await store.wait(["default"], timeout_s=10)

    async with async_store.connect(site.url) as store:
        await store.run(enqueue())
        busy = asyncio.create_task(store.wait(["other"], timeout_s=1))
        await eventually(lambda: site.old.client.info()["blocked_clients"] or busy.done())
        move(site, lose_replicas)
        await store.run(enqueue())
        await busy

        assert await eventually(is_woken) == "default"


def test_redis_py_7_speaks_protocol_2_on_a_unix_socket(monkeypatch):
    monkeypatch.setattr(redis, "VERSION", (7, 0, 1))
    classes = replace(connections.BLOCKING, single=dict)

    options = connections.open_client(classes, parse_redis_url("unix:///a.sock?protocol=3"), timeout_s=1, connections=1)

    assert (options["unix_socket_path"], options["protocol"]) == ("/a.sock", 2)


def test_redis_py_7_2_0_can_read_the_port_of_a_unix_socket(monkeypatch):
    monkeypatch.setattr(redis, "VERSION", (7, 2, 0))
    address = parse_redis_url("unix:///a.sock")

    with connections.open_client(connections.BLOCKING, address, timeout_s=1, connections=1) as client:
        assert client.connection_pool.make_connection().port is None
