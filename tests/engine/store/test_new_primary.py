"""The address of Redis moves to another server. The former primary stays up, with its connections open."""

import asyncio
from contextlib import ExitStack, aclosing, asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

from leaseforge import AsyncClient, Client
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.errors import StoreReadOnly, StoreUnavailable
from leaseforge.model.validation import new_job
from leaseforge.store import base_store, kept_connection, subscriptions
from leaseforge.store.async_store import connect
from tests.cluster.redis_cluster import running_node
from tests.engine.store.any_store import open_store
from tests.support.ports import free_port
from tests.support.proxy import Proxy, never
from tests.support.servers import chosen_binary
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

READY = "lf:{default}:ready"


@pytest.fixture
def site(tmp_path):
    """The servers do not replicate, so a connection that stays with the old one sees nothing new."""
    with ExitStack() as stack:
        old, new = (stack.enter_context(running_node(tmp_path / name, chosen_binary(), {})) for name in ("old", "new"))
        proxy = stack.enter_context(Proxy(old.port))
        yield SimpleNamespace(old=old, new=new, proxy=proxy, url=f"redis://127.0.0.1:{proxy.port}/0")


def demote(node):
    node.client.replicaof("127.0.0.1", free_port())


def lose_replicas(node):
    node.client.config_set("min-replicas-to-write", 1)


def refuse_reads(node):
    node.client.config_set("replica-serve-stale-data", "no")
    demote(node)


def move(site, end=demote):
    site.proxy.target = ("127.0.0.1", site.new.port)
    end(site.old)


def enqueue(**options):
    return enqueue_job(new_job("echo", **options))


@pytest.mark.parametrize("end", [demote, lose_replicas, refuse_reads])
async def test_one_refused_write_moves_all_connections(kind, site, end):
    async with aclosing(open_store(kind, site.url, retry_s=0.0)) as store:
        await asyncio.gather(*(store.run(enqueue()) for _ in range(8)))
        move(site, end)

        with pytest.raises(StoreUnavailable):
            await store.run(enqueue())
        await asyncio.gather(*(store.run(enqueue()) for _ in range(8)))

    assert site.new.client.zcard(READY) == 8


async def test_a_process_that_only_pings_follows(kind, site):
    async with aclosing(open_store(kind, site.url)) as store:
        await store.ping()
        move(site, refuse_reads)

        with pytest.raises(StoreUnavailable):
            await store.ping()
        await store.ping()


async def test_a_write_that_no_replica_confirms_is_repeated_on_the_new_primary(kind, site):
    async with aclosing(open_store(kind, site.url)) as store:
        first = asyncio.create_task(store.run(enqueue(durability="replicated")))
        await eventually(lambda: site.old.client.zcard(READY))
        site.proxy.target = ("127.0.0.1", site.new.port)
        await eventually(lambda: site.new.client.zcard(READY))
        with pytest.raises(StoreUnavailable, match="no replica confirmed"):
            await first

        await store.run(enqueue())

    assert site.new.client.zcard(READY) == 2


async def test_a_blocking_wait_follows(site):
    site.new.client.rpush("lf:{default}:wake", 1)
    async with connect(site.url) as store:
        await store.wait(["default"], timeout_s=0.01)
        move(site)

        with pytest.raises(StoreReadOnly):
            await store.wait(["default"], timeout_s=10)
        assert await store.wait(["default"], timeout_s=10) == "default"


async def test_a_subscription_follows(kind, site):
    with Client(site.url) as blocking, Client(site.new.server.url) as direct:
        async with AsyncClient(site.url) as client:

            async def call(method, *args, **options):
                if kind == "sync":
                    return await asyncio.to_thread(getattr(blocking, method), *args, **options)
                return await getattr(client, method)(*args, **options)

            async def has_spare_connection():
                await asyncio.gather(*(call("job", job) for _ in range(4)))
                return site.proxy.connections > 1

            job = await call("enqueue", "echo")
            # The wait may occupy one connection, and a write on a new one would not be refused.
            await eventually(has_spare_connection)
            direct.enqueue("echo", id=job.id)
            waiting = asyncio.create_task(call("wait", job.id, timeout=60))
            await eventually(site.old.client.pubsub_channels)
            move(site)

            await call("enqueue", "echo")

            await eventually(site.new.client.pubsub_channels, within_s=20)
            direct.cancel(job.id)
            assert (await waiting).state == "cancelled"


@pytest.mark.parametrize("fault", ["none", "dead connection", "next connection hangs"])
async def test_a_listener_follows_without_a_refused_write(site, monkeypatch, fault):
    monkeypatch.setattr(subscriptions, "SILENCE_S", 0.3)
    monkeypatch.setattr(subscriptions, "RECONNECT_S", 0.01)
    async with connect(site.url, timeout_s=0.5) as store:
        listening = asyncio.create_task(store.listen("test", lambda message: None))
        await eventually(site.old.client.pubsub_channels)
        if fault == "dead connection":
            site.proxy.drop_open_connections()
        elif fault == "next connection hangs":
            site.proxy.holds = lambda request: True
            site.proxy.cut()
            await eventually(lambda: site.proxy.held)
            site.proxy.holds = never

        move(site)

        await eventually(site.new.client.pubsub_channels)
        listening.cancel()
        await asyncio.wait([listening])


async def test_a_redis_that_stays_read_only_gets_few_connections(kind, site, monkeypatch):
    now = 100.0
    monkeypatch.setattr(base_store, "time", SimpleNamespace(monotonic=lambda: now))
    demote(site.old)
    async with aclosing(open_store(kind, site.url, retry_s=0.0)) as store:
        for _ in range(200):
            now += 0.05
            with pytest.raises(StoreReadOnly, match="Redis is read-only"):
                await store.run(enqueue())
        assert site.proxy.connections <= 25

        site.proxy.target = ("127.0.0.1", site.new.port)
        now += 1
        with suppress(StoreReadOnly):
            await store.run(enqueue())
        await store.run(enqueue())


@asynccontextmanager
async def loading(node):
    """Makes a server load its data until the block ends."""
    node.client.execute_command("DEBUG", "POPULATE", 60_000)
    node.client.config_set("loading-process-events-interval-bytes", 1024, "key-load-delay", 1000)
    with node.client.client() as client:
        client.connection.send_command("DEBUG", "RELOAD")
        await eventually(lambda: node.client.info("persistence")["loading"])
        try:
            yield
        finally:
            node.client.config_set("key-load-delay", 0)
            client.connection.read_response()


async def test_a_connection_survives_a_short_load_but_follows_the_address_during_a_long_one(site, monkeypatch):
    now = 100.0
    monkeypatch.setattr(kept_connection, "time", SimpleNamespace(monotonic=lambda: now))
    async with connect(site.url, retry_s=0.0) as store:

        async def fail_after(seconds):
            nonlocal now
            now += seconds
            with pytest.raises(StoreUnavailable, match="loading"):
                await store.run(enqueue())

        async with loading(site.old):
            await fail_after(0)
        await store.run(enqueue())

        async with loading(site.old):
            await fail_after(3600)
            await fail_after(1)
            assert site.proxy.connections == 1

            site.proxy.target = ("127.0.0.1", site.new.port)
            await fail_after(2)
            await store.run(enqueue())
        assert site.new.client.zcard(READY) == 1
