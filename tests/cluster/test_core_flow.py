"""A cluster answers as one server does, through either store; keys of two queues stand on different nodes."""

from dataclasses import replace

import pytest

from leaseforge import Client, named_job
from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.model.job_request import Parent
from leaseforge.store.async_store import connect
from leaseforge.store.sync_store import SyncStore, connect_sync
from tests.cluster.redis_cluster import OwnCluster
from tests.support.audit import audit_all
from tests.support.core_flow import core_flow


async def test_the_async_store_goes_through_every_transition(cluster: OwnCluster, sync_store: SyncStore) -> None:
    async with connect(cluster.url) as store:
        await store.check()
        said = await store.run(core_flow("flow"))

    assert said == sync_store.run(core_flow("flow"))
    audit_all(cluster.owner("flow").client, "flow")
    audit_all(cluster.owner("flow.next").client, "flow.next")


def test_the_sync_store_goes_through_every_transition(cluster: OwnCluster, sync_store: SyncStore) -> None:
    with connect_sync(cluster.url) as store:
        store.check()
        said = store.run(core_flow("flow"))

    assert said == sync_store.run(core_flow("flow"))
    audit_all(cluster.owner("flow").client, "flow")


@pytest.mark.parametrize("protocol", [2, 3])
async def test_both_protocols_give_the_same_answers(cluster: OwnCluster, sync_store: SyncStore, protocol: int) -> None:
    async with connect(f"{cluster.url}?protocol={protocol}") as store:
        said = await store.run(core_flow("flow"))

    assert said == sync_store.run(core_flow("flow"))


def test_a_follow_up_goes_to_another_node(cluster: OwnCluster) -> None:
    assert cluster.owner("flow") is not cluster.owner("flow.next")


async def test_waiting_for_a_queue_and_looking_at_the_cluster(cluster: OwnCluster) -> None:
    async with connect(cluster.url) as store:
        assert await store.wait(["flow"], timeout_s=0.05) is None
        cluster.owner("flow").client.rpush("lf:{flow}:wake", "1")

        assert await store.wait(["flow"], timeout_s=5) == "flow"
        cluster.owner("flow.next").client.rpush("lf:{flow.next}:wake", "1")

        assert await store.wait(["flow", "flow.next"], timeout_s=0.4) == "flow.next"
        await store.ping()
        assert (await store.info())["role"] == "master"


def test_a_family_and_its_search_fields_span_nodes(cluster: OwnCluster) -> None:
    with Client(cluster.url) as client:
        client.run(publish_search_fields({"mail": ["order"]}))
        root = client.enqueue("charge", queue="flow")
        job = named_job("mail", {"order": 7}, queue="flow.next")
        client.enqueue(replace(job, parent=Parent(root.id, "flow", "charge"), root=root.id))

        assert [member.id for member in client.family(root).members] == [root.id, job.id]
        assert [share.value for share in client.composition("flow.next").tags] == ["order:7"]


def test_large_jobs_reach_the_nodes_of_their_queues(cluster: OwnCluster) -> None:
    with Client(cluster.url) as client:
        jobs = client.enqueue_many(named_job("work", "x" * 100_000, queue=queue) for queue in ("flow", "flow.next"))

        assert [len(client.job(job).payload) for job in jobs] == [100_002] * 2
