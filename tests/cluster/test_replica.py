"""An enqueue that waits for a replica: done with its word, of unknown outcome without, and safe to repeat."""

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any

import pytest
import redis

from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.errors import StoreUnavailable
from leaseforge.model.job_request import Durability, NewJob
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge.store.sync_store import connect_sync
from tests.support.audit import audit
from tests.support.servers import SERVER_PARAMS, launch_server, server_binary
from tests.support.waiting import eventually_sync


@pytest.fixture(scope="module", params=SERVER_PARAMS)
def pair(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Any, ...]]:
    """A primary and its replica, in step."""
    folder, binary = tmp_path_factory.mktemp("pair"), server_binary(request.param)
    with ExitStack() as stack:
        servers = [launch_server(folder / name, binary, {"repl-diskless-sync-delay": "0"}) for name in ("one", "other")]
        for server in servers:
            stack.callback(server.stop)
        primary, replica = servers
        with redis.Redis(port=replica.port or 0) as client:
            client.replicaof("127.0.0.1", primary.port)
            eventually_sync(lambda: client.info("replication")["master_link_status"] == "up", within_s=30)
        yield primary, replica


@pytest.fixture
def primary(pair: tuple[EmbeddedServer, EmbeddedServer]) -> EmbeddedServer:
    with redis.Redis(port=pair[0].port or 0) as client:
        client.flushall()
        eventually_sync(lambda: client.wait(1, 1000) == 1, within_s=30)
    return pair[0]


@contextmanager
def stalled(server: EmbeddedServer) -> Iterator[None]:
    """The server's process stands still meanwhile."""
    assert server.pid is not None
    pid = server.pid
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def count_jobs(server: EmbeddedServer) -> int:
    with redis.Redis(port=server.port or 0) as client:
        return len(audit(client, "line").records)


def a_job() -> NewJob:
    return new_job("work", queue="line", idempotency_key="order-7", durability="replicated")


async def test_with_a_replica_it_is_done(pair: tuple[Any, Any], primary: EmbeddedServer) -> None:
    async with connect(primary.url) as store:
        stored = await store.run(enqueue_job(a_job()))

    assert stored.answer is ResultCode.CREATED
    assert count_jobs(pair[1]) == 1


def test_with_a_replica_it_is_done_for_sync_programs_too(pair: tuple[Any, Any], primary: EmbeddedServer) -> None:
    jobs = [a_job(), new_job("work", queue="line")]
    with connect_sync(primary.url) as store:
        stored = store.run(enqueue_jobs(jobs))

    assert [one.answer for one in stored] == [ResultCode.CREATED, ResultCode.CREATED]
    assert count_jobs(pair[1]) == 2


async def test_a_stalled_replica_leaves_the_outcome_open_and_the_same_request_finds_the_job(
    pair: tuple[Any, EmbeddedServer], primary: EmbeddedServer
) -> None:
    job = a_job()
    async with connect(primary.url) as store:
        with stalled(pair[1]):
            with pytest.raises(StoreUnavailable, match="no replica confirmed"):
                await store.run(enqueue_job(job))

            local = await store.run(enqueue_job(replace(job, durability=Durability.LOCAL)))
        again = await store.run(enqueue_job(job))

    assert (local.answer, again.answer, again.id) == (ResultCode.DUPLICATE, ResultCode.DUPLICATE, job.id)
    assert count_jobs(primary) == 1


def test_a_stalled_replica_leaves_the_outcome_open_for_sync_programs_too(
    pair: tuple[Any, EmbeddedServer], primary: EmbeddedServer
) -> None:
    job = a_job()
    with connect_sync(primary.url) as store:
        with stalled(pair[1]), pytest.raises(StoreUnavailable, match="may have it"):
            store.run(enqueue_job(job))
        again = store.run(enqueue_job(job))

    assert again.answer is ResultCode.DUPLICATE
    assert count_jobs(primary) == 1


async def test_a_repeat_on_a_new_connection_still_waits_for_the_replica(
    pair: tuple[Any, EmbeddedServer], primary: EmbeddedServer
) -> None:
    job = a_job()
    async with connect(primary.url) as store:
        with stalled(pair[1]):
            await store.run(enqueue_job(replace(job, durability=Durability.LOCAL)))
            await store.aclose()

            with pytest.raises(StoreUnavailable, match="no replica confirmed"):
                await store.run(enqueue_job(job))


async def test_many_wait_for_the_replica_at_once(pair: tuple[Any, Any], primary: EmbeddedServer) -> None:
    """More callers than connections wait their turn; none is refused."""
    jobs = [new_job("work", queue="line", durability="replicated") for _ in range(40)]
    async with connect(primary.url, connections=4) as store:
        stored = await asyncio.gather(*(store.run(enqueue_job(job)) for job in jobs))

    assert {one.answer for one in stored} == {ResultCode.CREATED}
    assert count_jobs(primary) == 40
