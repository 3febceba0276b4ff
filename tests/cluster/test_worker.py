"""A worker on a cluster, where one blocking command cannot wait for queues in different slots."""

import asyncio

import pytest

from leaseforge import AsyncClient, Continue, task
from leaseforge.model.keys import waiter_channel
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge_worker.demo.tasks import TASKS
from tests.cluster.redis_cluster import Node, OwnCluster
from tests.faults.ledger import Ledger
from tests.faults.ordered_run import OrderedRun
from tests.faults.workers import Crew
from tests.support.waiting import eventually
from tests.worker.peak import MOST_OVERTAKERS, Peak
from tests.worker.workers import a_worker, ended, enqueue

QUEUES = ("flow", "flow.next")


def has_blocked_client(node: Node) -> bool:
    return bool(node.client.info("clients")["blocked_clients"])


@pytest.mark.parametrize("served", [",".join(QUEUES), "*"])
async def test_a_worker_waits_for_queues_on_different_nodes(cluster: OwnCluster, served: str) -> None:
    owners = [cluster.owner(queue) for queue in QUEUES]
    assert owners[0] is not owners[1]
    async with connect(cluster.url) as store, a_worker(cluster.url, *TASKS, queues=served, lease_s=15.0) as worker:
        await enqueue(store, *(new_job("echo", queue=queue) for queue in QUEUES))
        for _ in range(2):
            await eventually(lambda: all(has_blocked_client(node) for node in owners))
            assert worker.health().accepts_work
            assert worker.health().redis_ok

            ids = await enqueue(store, *(new_job("echo", queue=queue) for queue in QUEUES))

            assert {(await ended(store, job_id)).state for job_id in ids} == {JobState.COMPLETED}


async def test_urgent_job_on_another_node_does_not_wait_for_a_backlog(cluster: OwnCluster) -> None:
    urgent, mail = QUEUES
    async with AsyncClient(cluster.url) as client:
        peak = Peak(client, cluster.url)
        await peak.fill(queue=mail)
        async with peak.worker(f"{urgent},{mail}"):
            await peak.next_starts(40)

            assert await peak.overtakers(await peak.enqueue(queue=urgent)) <= MOST_OVERTAKERS


async def test_pages_store_jobs_on_other_nodes_where_a_cancellation_reaches_them(cluster: OwnCluster) -> None:
    started = []

    @task
    async def row(ctx):
        started.append(ctx.job_id)
        await asyncio.Event().wait()

    @task(queue=QUEUES[0])
    async def crawl(ctx, page: int):
        ctx.enqueue(row, queue=QUEUES[page % 2])
        if page < 3:
            return Continue(payload=page + 1)

    async with (
        AsyncClient(cluster.url) as client,
        a_worker(cluster.url, crawl, row, queues=",".join(QUEUES), lease_s=600),
    ):
        await client.result(await client.enqueue(crawl, 1), timeout=20)
        await eventually(lambda: len(started) == 3)
        await eventually(lambda: any(node.client.pubsub_channels(waiter_channel("workers")) for node in cluster.nodes))
        for job_id in started:
            await client.cancel(job_id)

        assert [(await client.wait(job_id, timeout=20)).state for job_id in started] == ["cancelled"] * 3


async def test_ordered_keys_keep_their_order_when_a_worker_is_killed(cluster, processes, tmp_path, chance):
    crew = Crew(processes, cluster.url, Ledger(tmp_path))
    async with connect(cluster.url) as store:
        run = OrderedRun(store, crew, chance)

        await run.start(kills=1)
        crew.workers(2)

        await run.check()
