"""Reads take little of Redis's memory, and the server reports what counts against its limit."""

from contextlib import ExitStack

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import list_schedules, save_schedule
from leaseforge.features.search.export import export_jobs
from leaseforge.features.search.payloads import read_payloads
from leaseforge.model.query import parse_query
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job
from tests.api.support import claim_next, settle
from tests.engine.test_memory_full import full_server  # noqa: F401
from tests.support.live_queue import LiveQueue
from tests.support.memory import complete, fail, fill_to, sweep_all
from tests.support.waiting import eventually_sync

MB = 2**20


@pytest.fixture(scope="module")
def redis_url(full_server):  # noqa: F811
    return full_server.clean_database()


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as queue:
        yield queue
        queue.raw.config_set("maxmemory", 0)


async def measure_peak(raw, read):
    """Returns the result of `read`, and by how much the memory of Redis has grown meanwhile."""
    memory = raw.info("memory")
    # Redis cannot reset its peak, so its memory must reach it.
    raw.setrange("up to the peak", memory["used_memory_peak"] - memory["used_memory"], b"x")
    before = raw.info("memory")["used_memory_peak"]
    result = await read
    return result, raw.info("memory")["used_memory_peak"] - before


@pytest.mark.parametrize("reader", ["dlq", "export"])
async def test_large_jobs_are_read_one_at_a_time(client, admin, store, redis_client, reader):
    async def read_sizes():
        if reader == "dlq":
            return [len(job["payload"]["text"]) for job in (await client.get("/dlq", headers=admin)).json()]
        pages = export_jobs(store, parse_query("state:dead"), with_content=True, limit=100)
        return [len(job.payload) - len('{"text":""}') async for page in pages for job in page]

    sizes = [10, *[500_000] * 10, 20]
    for size in sizes:
        await store.run(enqueue_job(new_job("echo", {"text": "x" * size})))
        await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="Broken", max_attempts=1)

    read, growth = await measure_peak(redis_client, read_sizes())

    assert sorted(read) == sorted(sizes)
    assert growth < 2 * MB


async def test_payloads_of_many_queues_are_read_a_few_at_a_time(store, redis_client):
    jobs = [new_job("echo", "x" * 60_000, queue=f"queue-{number}") for number in range(80)]
    for job in jobs:
        await store.run(enqueue_job(job))

    plan = read_payloads([(job.queue, job.id) for job in jobs], max_bytes=65_536)
    payloads, growth = await measure_peak(redis_client, store.run(plan))

    assert [payloads[job.queue, job.id].content for job in jobs] == [job.payload for job in jobs]
    assert growth < 2 * MB


async def test_schedules_are_read_a_few_at_a_time(store, redis_client):
    names = [f"report-{number:02}" for number in range(80)]
    for name in names:
        await store.run(save_schedule(name, new_job("echo", "x" * 60_000), Schedule("0 3 * * *")))

    page, growth = await measure_peak(redis_client, store.run(list_schedules()))

    assert [schedule.name for schedule in page.schedules] == names
    assert growth < 2 * MB


async def read_metrics(client):
    lines = (await client.get("/metrics")).text.splitlines()
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}


async def test_metrics_count_what_a_queue_has_dropped(client, queue):
    fail(queue, 30, times=3)
    complete(queue, 100)
    fill_to(queue, 0.99)
    sweep_all(queue)

    metrics = await read_metrics(client)

    assert metrics['leaseforge_details_dropped_total{queue="line"}'] == queue.count("details_dropped") > 0
    assert metrics['leaseforge_tasks_trimmed_early_total{queue="line"}'] == queue.count("trimmed_early") > 0


async def test_the_buffer_of_a_slow_replica_is_not_used_memory(client, admin, store, queue):
    fail(queue, 30, times=10)
    queue.raw.config_set("repl-diskless-sync-delay", 0, "repl-backlog-size", 16_384)
    fill_to(queue, 0.6)
    limit = queue.raw.info("memory")["maxmemory"]
    replica = queue.raw.connection_pool.make_connection()
    with ExitStack() as stack:
        stack.callback(replica.disconnect)
        replica.send_command("SYNC")  # and it never reads
        eventually_sync(lambda: queue.raw.info("stats")["total_forks"])
        while queue.raw.info("memory")["used_memory"] < limit:
            queue.raw.set("written again and again", b"x" * MB)

        sweep_all(queue)
        [report] = await store.servers()
        metric = (await read_metrics(client))["leaseforge_redis_memory_used_bytes"]
        health = (await client.get("/api/system/health", headers=admin)).json()["redis"]["memory_bytes"]

    assert queue.count("details_dropped") == 0
    assert [0.55 < used / limit < 0.7 for used in (report.memory.used, metric, health)] == [True] * 3
