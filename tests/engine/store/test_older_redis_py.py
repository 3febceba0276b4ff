"""The stores with a redis-py before 8.2. `make test-oldest` runs a real one."""

from dataclasses import replace

import pytest
import redis

from leaseforge import AsyncClient, Client, StoreUnsuitable
from leaseforge.model.redis_url import parse_redis_url
from leaseforge.store import base_store, connections
from leaseforge.store.kept_connection import KeptConnections, SyncKeptConnection


@pytest.fixture(autouse=True)
def older_redis_py(monkeypatch):
    for module in (base_store, connections):
        monkeypatch.setattr(module, "IS_REDIS_PY_RECENT", False)
    for kept in (KeptConnections, SyncKeptConnection):
        monkeypatch.delattr(kept, "execute_command")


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


def test_redis_py_7_speaks_protocol_2_on_a_unix_socket(monkeypatch):
    monkeypatch.setattr(redis, "VERSION", (7, 0, 1))
    classes = replace(connections.BLOCKING, single=dict)

    options = connections.open_client(classes, parse_redis_url("unix:///a.sock?protocol=3"), timeout_s=1, connections=1)

    assert (options["unix_socket_path"], options["protocol"]) == ("/a.sock", 2)
