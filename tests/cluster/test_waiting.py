"""Notifications and look-ups by id on Cluster and Sentinel."""

from pathlib import Path

import pytest

from leaseforge import AsyncClient, Client
from leaseforge.core.queries.find_queues import find_queues_call, find_queues_with
from leaseforge.core.transitions.settle.settlements import Outcome
from tests.cluster.redis_cluster import OwnCluster
from tests.cluster.topologies import sentinel_topology
from tests.engine.client.conftest import Either
from tests.engine.client.test_notifications import start_waiting, stop_polling
from tests.support.live_queue import LiveQueue

QUEUES = [f"queue-{number:02}" for number in range(12)]


async def check_notifications(url: str, direct_url: str, queues: list[str]) -> None:
    with Client(url) as sync_client:
        async with AsyncClient(url) as async_client:
            for name in queues:
                with LiveQueue(direct_url, name) as queue:
                    for client in (Either(sync_client), async_client):
                        waiting = await start_waiting(client, queue, queue.add())
                        queue.settle(queue.claim_one(), Outcome.COMPLETE)
                        assert (await waiting).state == "completed"


async def test_one_subscription_gets_the_messages_of_every_node(
    cluster: OwnCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_polling(monkeypatch)
    by_node = {cluster.owner(queue).port: queue for queue in QUEUES}

    assert len(by_node) == len(cluster.nodes)
    await check_notifications(cluster.url, cluster.url, list(by_node.values()))


async def test_notifications_work_through_sentinel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_polling(monkeypatch)
    with sentinel_topology(tmp_path) as topology:
        await check_notifications(topology.url, f"redis://127.0.0.1:{topology.primary.port}/0", QUEUES[:1])


async def test_each_node_rules_out_its_own_queues_and_no_others(cluster: OwnCluster) -> None:
    async with AsyncClient(cluster.url) as client:
        ids = [(await client.enqueue("work", queue=queue)).id for queue in QUEUES]
        first, foreign = QUEUES[0], [queue for queue in QUEUES if cluster.owner(queue) is not cluster.owner(QUEUES[0])]

        assert [await client.run(find_queues_with(f"job:{job_id}")) for job_id in ids] == [[each] for each in QUEUES]
        assert await client.run(find_queues_call(QUEUES, f"job:{ids[0]}")) == [first, *foreign]


def test_a_job_is_found_after_its_queue_has_moved_to_another_node(cluster: OwnCluster) -> None:
    with Client(cluster.url) as client:
        ids = [client.enqueue("work", queue=queue).id for queue in QUEUES]
        client.job(ids[0])
        for queue in (QUEUES[0], QUEUES[-1]):
            source = cluster.owner(queue)
            target = next(node for node in cluster.nodes if node is not source)
            cluster.begin_move(queue, target)
            cluster.move_keys(queue, target)
            cluster.end_move(queue, target)

        assert [client.job(job_id).queue for job_id in ids] == QUEUES
