"""Ten queues drain on one primary and on three. Run with -s to see the CPU times."""

import asyncio
from pathlib import Path

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.store.async_store import connect
from tests.cluster.redis_cluster import Node, OwnCluster, running_cluster
from tests.cluster.resharding import Load
from tests.support.servers import chosen_binary

JOBS_PER_QUEUE = 3000


def cpu_seconds(node: Node) -> float:
    info = node.client.info("cpu")
    return float(info["used_cpu_sys"] + info["used_cpu_user"])


async def drain(load: Load) -> None:
    ended: list[Settlement] = []
    while claimed := (await load.exchange("worker", 50, ended)).claimed:
        ended = [Settlement(job.id, job.token, Outcome.COMPLETE) for job in claimed]
    assert len(load.settled) == JOBS_PER_QUEUE


async def measure(cluster: OwnCluster) -> float:
    """Returns the CPU time of the busiest primary, which limits the rate if each has a core."""
    async with connect(cluster.url) as store:
        loads = [Load(store, f"queue-{number}") for number in range(10)]
        for load in loads:
            await load.enqueue(JOBS_PER_QUEUE)
        before = {node: cpu_seconds(node) for node in cluster.nodes}
        await asyncio.gather(*map(drain, loads))
    used = [round(cpu_seconds(node) - before[node], 2) for node in cluster.nodes]
    shares = [sum(cluster.owner(load.queue) is node for load in loads) for node in cluster.nodes]
    print(f"\nqueues {shares}: CPU seconds {used}")
    return max(used)


@pytest.mark.soak
async def test_three_primaries_share_the_work_of_ten_queues(tmp_path: Path) -> None:
    with (
        running_cluster(tmp_path / "1", binary=chosen_binary(), primaries=1) as one,
        running_cluster(tmp_path / "3", binary=chosen_binary(), primaries=3) as three,
    ):
        # Both at once, because the same work can take twice the CPU time when the machine is busier.
        busiest_of_one, busiest_of_three = await asyncio.gather(measure(one), measure(three))

    assert busiest_of_one / busiest_of_three > 1.3
