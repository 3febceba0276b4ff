"""A worker keeps few connections, but slow calls do not hold up the others."""

import asyncio

import pytest

from leaseforge import task
from leaseforge.core.transitions.sweep.calls import check_idle_call
from leaseforge.model.validation import new_job
from leaseforge.store import connection_limit
from leaseforge.store.async_store import connect
from tests.simulation.virtual import VirtualLoop
from tests.support.proxy import calls_of, never, proxied
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually
from tests.worker.workers import a_worker, ended, enqueue

pytestmark = [pytest.mark.slow, pytest.mark.one_server]


@pytest.fixture
def count_connections(redis_url):
    """Counts the connections that were opened since the test began."""
    with raw_client(redis_url) as client:
        first_id = client.client_id()
        yield lambda: sum(int(entry["id"]) > first_id for entry in client.client_list())


async def test_calls_that_hang_get_more_connections_which_close_afterwards(redis_url, count_connections, monkeypatch):
    monkeypatch.setattr(connection_limit, "PATIENCE_S", 0.01)
    with proxied(redis_url) as (proxy, url):
        async with connect(url, retry_s=0.0, timeout_s=60, usual_connections=2) as store:
            await store.run(check_idle_call("mail"))
            proxy.holds = calls_of("check_idle")
            hanging = [asyncio.create_task(store.run(check_idle_call("mail"))) for _ in range(2)]
            await eventually(lambda: proxy.held == 2)
            proxy.holds = never
            cancelled_while_waiting = asyncio.create_task(store.run(check_idle_call("mail")))
            await asyncio.sleep(0)
            cancelled_while_waiting.cancel()

            await asyncio.gather(*(store.run(check_idle_call("mail")) for _ in range(10)))
            assert count_connections() > 2
            for call in hanging:
                call.cancel()
            await asyncio.wait(hanging)

            await eventually(lambda: count_connections() == 0)
            assert await store.run(check_idle_call("mail")) is False


@pytest.mark.parametrize(("calls_in_a_row", "connections"), [(10, 4), (2000, 20)], ids=["burst", "lasting"])
def test_only_a_lasting_shortage_adds_connections_for_quick_calls(calls_in_a_row, connections):
    limit, running, sizes = connection_limit.ConnectionLimit(4, 64, lambda: asyncio.sleep(0)), set(), set()

    async def call_repeatedly(caller):
        for _ in range(calls_in_a_row):
            async with limit:
                running.add(caller)
                sizes.add(len(running))
                await asyncio.sleep(0.005)
                running.remove(caller)

    async def main():
        await asyncio.gather(*map(call_repeatedly, range(20)))

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(main())

    assert max(sizes) == connections


async def test_worker_of_many_queues_keeps_few_connections_after_an_outage(store, redis_url, count_connections):
    queues = [f"queue{number}" for number in range(20)]
    all_running = asyncio.Barrier(len(queues))

    @task
    async def work():
        await all_running.wait()  # so that the calls of all queues leave together

    async def run_a_job_in_each_queue():
        for job_id in await enqueue(store, *(new_job("work", {}, queue=queue) for queue in queues)):
            await ended(store, job_id)

    with proxied(redis_url) as (proxy, url):
        proxy.latency_s = 0.002
        async with a_worker(url, work, queues=",".join(f"{queue}=1" for queue in queues), concurrency=len(queues)):
            await run_a_job_in_each_queue()
            proxy.cut()
            await run_a_job_in_each_queue()

            # Four for calls, one each for waits, renewals and cancellations, and one of this test.
            await eventually(lambda: count_connections() <= 8, within_s=15)
