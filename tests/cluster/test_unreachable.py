"""A cluster that is not there is StoreUnavailable like any other server, whatever its client raises."""

import socket
from collections.abc import Awaitable, Callable

import pytest

from leaseforge.core.queries.jobs import job_call
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.errors import StoreUnavailable, StoreUnsuitable
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store, connect
from leaseforge.store.sync_store import connect_sync
from tests.cluster.redis_cluster import OwnCluster
from tests.support import free_port
from tests.support.proxy import Proxy

ASKS: dict[str, Callable[[Store], Awaitable[object]]] = {
    "a call": lambda store: store.run(list_queue_names()),
    "calls together": lambda store: store.run_many([job_call("q", "1")]),
    "ping": lambda store: store.ping(),
    "the boot check": lambda store: store.check(),
    "waiting": lambda store: store.wait(["q"], timeout_s=0.05),
    "a replicated enqueue": lambda store: store.run(enqueue_job(new_job("t", durability="replicated"))),
}


@pytest.mark.parametrize("ask", list(ASKS))
async def test_an_async_store_says_that_the_cluster_is_unavailable(ask: str) -> None:
    async with connect(f"cluster://127.0.0.1:{free_port()}", retry_s=0.05) as store:
        with pytest.raises(StoreUnavailable):
            await ASKS[ask](store)


def test_a_sync_store_connects_when_it_is_first_used() -> None:
    with connect_sync(f"cluster://127.0.0.1:{free_port()}", retry_s=0.05) as store:
        with pytest.raises(StoreUnavailable):
            store.run(list_queue_names())
        with pytest.raises(StoreUnavailable):
            store.check()


async def test_one_primary_that_may_evict_jobs_makes_the_cluster_unsuitable(cluster: OwnCluster) -> None:
    last = cluster.nodes[-1].client
    last.config_set("maxmemory-policy", "allkeys-lru")
    try:
        async with connect(cluster.url) as store:
            with pytest.raises(StoreUnsuitable, match="maxmemory-policy"):
                await store.check()
        with connect_sync(cluster.url) as store_sync, pytest.raises(StoreUnsuitable, match="maxmemory-policy"):
            store_sync.check()
    finally:
        last.config_set("maxmemory-policy", "noeviction")


@pytest.mark.slow
@pytest.mark.parametrize("accepts", [True, False], ids=["no reply", "no connection"])
async def test_stores_skip_a_silent_address(cluster: OwnCluster, monkeypatch, accepts) -> None:
    monkeypatch.setattr("random.shuffle", lambda _: None)  # redis-py then asks the addresses in order
    with socket.create_server(("127.0.0.1", 0), backlog=0) as silent, socket.socket() as backlog:
        if not accepts:
            backlog.connect(silent.getsockname())
        url = cluster.url.replace("://", f"://127.0.0.1:{silent.getsockname()[1]},")

        async with connect(url, retry_s=0.0, timeout_s=5.0) as store:
            await store.check()
            assert await store.wait(["q"], timeout_s=1.0) is None  # other calls keep their time
        with connect_sync(url, retry_s=0.0, timeout_s=3600) as blocking:  # longer than a test may take
            blocking.check()


@pytest.mark.slow
async def test_stores_connect_although_all_addresses_are_slow(cluster: OwnCluster) -> None:
    port = cluster.owner("q").port
    with Proxy(port) as first, Proxy(port) as second:
        first.latency_s = second.latency_s = 0.3
        url = f"cluster://127.0.0.1:{first.port},127.0.0.1:{second.port}"

        async with connect(url, retry_s=30.0, timeout_s=30.0) as store:
            assert await store.run(job_call("q", "1")) is None
        with connect_sync(url, timeout_s=30.0) as blocking:
            assert blocking.run(job_call("q", "1")) is None
