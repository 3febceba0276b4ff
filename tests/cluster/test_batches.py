"""Batches whose queues are on different nodes."""

import pytest

from leaseforge import Client
from tests.cluster.redis_cluster import OwnCluster
from tests.support.batch_simulation import QUEUES, run_random_batch


@pytest.mark.parametrize("rounds", [3, pytest.param(50, marks=pytest.mark.soak)])
def test_random_batches_end_once(cluster: OwnCluster, rounds: int) -> None:
    assert len({cluster.owner(queue).port for queue in QUEUES}) > 1
    with Client(cluster.url) as client:
        for seed in range(rounds):
            run_random_batch(client, seed)
