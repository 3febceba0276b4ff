"""Each kind of call that can be large, at its limit and with default settings, on a link of 10 Mbit/s."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import pytest

from bench.scale.requests import console_client
from leaseforge import AsyncClient, AsyncSteps, Client, JobState, StoreUnavailable, named_job, task
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.limits import (
    LARGE_VALUE_BYTES,
    MAX_BULK_BYTES,
    MAX_FOLLOW_UP_BYTES,
    MAX_PAGE,
    MAX_PAYLOAD_BYTES,
    MAX_RESULT_BYTES,
)
from leaseforge.store.async_store import connect
from tests.engine.features.journal.conftest import dsn, empty_dsn  # noqa: F401 -- fixtures
from tests.engine.features.journal.test_writer import is_copied, writing
from tests.support.leaseforge_processes import start_api_server
from tests.support.proxy import Proxy, proxied
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually
from tests.worker.workers import a_worker

pytestmark = [pytest.mark.soak, pytest.mark.one_server]

BITS_PER_S = 10_000_000
PATIENCE_S = 200
PAYLOAD = "x" * (MAX_PAYLOAD_BYTES - 100)
MOST_STEPS = 16
SIZE_AND_TIME = r"within [\d.]+ s.* [\d.]+ MiB"


@task(name="take")
async def take(text: str) -> None:
    pass


@task(name="give")
async def give(size: int = LARGE_VALUE_BYTES) -> str:
    return "x" * (size - 2)


@task(name="save")
async def save(count: int) -> None:
    steps = AsyncSteps()
    for number in range(count):
        await steps.run(f"part {number}", asyncio.sleep, 0, "x" * (LARGE_VALUE_BYTES - 1000))
    await steps.sleep("reload", 0.01)


@task(name="spread")
async def spread(ctx, queue: str) -> None:
    for _ in range(MAX_FOLLOW_UP_BYTES // MAX_PAYLOAD_BYTES):
        ctx.enqueue(take.using(queue=queue).job(PAYLOAD))


@pytest.fixture
async def thin_url(redis_url, anyio_backend):  # with the backend, blocking tests can use it too
    with Client(redis_url) as client:  # a running Redis has this script, or a large call would be sent twice
        client.delete(client.enqueue("work", delay=60), erase=True)
    with proxied(redis_url) as (proxy, url):
        proxy.bits_per_s, proxy.latency_s = BITS_PER_S, 0.015
        yield url
    await asyncio.sleep(0.1)  # connections with unsent data notice that the link is gone


@pytest.fixture
def client(redis_url):
    """A client beside Redis."""
    with Client(redis_url) as client:
        yield client


def largest_jobs(count, queue="default"):
    return [take.using(queue=queue).job(PAYLOAD) for _ in range(count)]


WORK = {
    "claims": lambda: ([*largest_jobs(8), take.job("small")], 0),
    "claims of two queues": lambda: (largest_jobs(8) + largest_jobs(8, "other"), 0),
    "results": lambda: ([give.job() for _ in range(32)], 0),
    "the largest result": lambda: ([give.job(MAX_RESULT_BYTES)], 0),
    "steps of many jobs": lambda: ([save.job(1) for _ in range(16)], 0),
    "steps of one job": lambda: ([save.job(MOST_STEPS)], 0),
    "follow-ups": lambda: ([spread.job("default") for _ in range(2)], 8),
    "forwarded follow-ups": lambda: ([spread.job("other") for _ in range(2)], 8),
}


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize("kind", WORK)
async def test_workers_complete_all_jobs(kind, workers, thin_url, client):
    def count(state):
        return sum(queue.counts[state] for queue in client.queues())

    async def work():
        async with a_worker(thin_url, take, give, save, spread, queues="default,other", lease_s=10.0):
            await eventually(lambda: count(JobState.COMPLETED) + count(JobState.DEAD) == total, within_s=PATIENCE_S)

    jobs, follow_ups = WORK[kind]()
    total = len(client.enqueue_many(jobs)) + follow_ups

    await asyncio.gather(*(work() for _ in range(workers)))

    assert count(JobState.COMPLETED) == total


async def enqueue_from(kind, url, jobs, **options):
    if kind == "async":
        async with AsyncClient(url, **options) as client:
            return await client.enqueue_many(jobs)
    with Client(url, **options) as client:
        return client.enqueue_many(jobs)


@pytest.mark.parametrize("kind", ["async", "sync"])
async def test_the_largest_enqueue_succeeds_with_a_longer_timeout(kind, thin_url):
    assert len(await enqueue_from(kind, thin_url, largest_jobs(MAX_BULK_BYTES // MAX_PAYLOAD_BYTES), timeout=30)) == 16


@pytest.mark.parametrize("kind", ["async", "sync"])
async def test_the_largest_enqueue_names_its_size_after_the_default_timeout(kind, thin_url):
    with pytest.raises(StoreUnavailable, match=SIZE_AND_TIME):
        await enqueue_from(kind, thin_url, largest_jobs(MAX_BULK_BYTES // MAX_PAYLOAD_BYTES))


@pytest.mark.parametrize(("size", "timeout"), [(200_000, 5), (len(PAYLOAD), 30)])
def test_threads_enqueue_at_once(thin_url, size, timeout):
    with Client(thin_url, timeout=timeout) as client, ThreadPoolExecutor(20) as threads:
        assert len(set(threads.map(lambda _: client.enqueue(named_job("take", "x" * size)).id, range(20)))) == 20


async def test_clients_read_all_steps_of_a_job(thin_url, redis_url, client):
    job = client.enqueue(save.job(MOST_STEPS))
    async with a_worker(redis_url, save):
        await asyncio.to_thread(client.result, job, timeout=PATIENCE_S)

    with Client(thin_url) as distant:
        assert len(distant.steps(job)) == MOST_STEPS + 1
    async with AsyncClient(thin_url) as distant:
        assert len(await distant.steps(job)) == MOST_STEPS + 1


def test_a_server_stores_lists_and_exports_the_largest_jobs(thin_url, client, processes):
    server = start_api_server(processes, thin_url)
    with server.client(server.login()) as api, closing(console_client(server)) as console:
        jobs = [{"type": "take", "payload": PAYLOAD}] * (MAX_BULK_BYTES // MAX_PAYLOAD_BYTES)
        api.post("/api/jobs/bulk", json={"jobs": jobs}).raise_for_status()
        export = console.get("/console/export/jobs.jsonl?payloads=1").raise_for_status()
        assert [len(json.loads(line)["payload"]) for line in export.iter_lines()] == [len(PAYLOAD)] * len(jobs)

        [job, *_] = client.enqueue_many(largest_jobs(MAX_PAGE))
        assert len(api.get(f"/api/jobs?limit={MAX_PAGE}").raise_for_status().json()["items"]) == MAX_PAGE
        assert api.get(f"/api/jobs/{job.id}").raise_for_status().json()["payload"] == {"text": PAYLOAD}
        for page in ("/console/jobs", f"/console/jobs/{job.id}", "/api/jobs?arguments=7003"):
            (api if page.startswith("/api") else console).get(page).raise_for_status()


async def test_the_journal_copies_and_restores_the_largest_jobs(thin_url, client, store, redis_url, postgres, dsn):  # noqa: F811
    await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
    client.enqueue_many(largest_jobs(8))

    with Proxy(postgres.port) as proxy:
        proxy.bits_per_s, proxy.latency_s = BITS_PER_S, 0.015
        thin_dsn = postgres.tls_dsn(urlsplit(dsn).path[1:]).replace(f":{postgres.port}/", f":{proxy.port}/")
        async with connect(thin_url, retry_s=2.0) as distant:
            async with writing(distant, thin_dsn):
                await eventually(lambda: is_copied(store), within_s=PATIENCE_S)
            with raw_client(redis_url) as raw:
                raw.flushdb()
            assert (await reconcile(distant, thin_dsn)).restored == 8
