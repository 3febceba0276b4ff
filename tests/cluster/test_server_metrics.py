"""The metrics and the health of a server cover every primary of a cluster."""

import pytest

from leaseforge.model.keys import queue_key
from tests.cluster.redis_cluster import running_cluster
from tests.support.leaseforge_processes import start_api_server
from tests.support.servers import chosen_binary

MB = 2**20
USED, LIMIT = "leaseforge_redis_memory_used_bytes", "leaseforge_redis_memory_limit_bytes"


@pytest.fixture
def cluster(tmp_path):
    """A cluster whose settings a test may change."""
    with running_cluster(tmp_path / "cluster", binary=chosen_binary()) as cluster:
        yield cluster


@pytest.fixture
def client(cluster, processes):
    server = start_api_server(processes, cluster.url)
    with server.process, server.client(server.login()) as client:
        yield client


def read_metrics(client):
    lines = client.get("/metrics").text.splitlines()
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}


def read_health(client):
    return client.get("/api/system/health").json()["redis"]


def test_memory_is_that_of_the_fullest_primary(cluster, client):
    largest = cluster.owner("ballast")
    largest.client.setrange(queue_key("ballast", "bytes"), 20 * MB, b"x")

    without_limits = read_metrics(client)

    assert without_limits[USED] > 20 * MB
    assert LIMIT not in without_limits

    for fullest in cluster.nodes:
        for node, limit in zip(cluster.nodes, (0, 2000 * MB, 3000 * MB), strict=True):
            node.client.config_set("maxmemory", 50 * MB if node is fullest else limit)

        metrics, health = read_metrics(client), read_health(client)

        assert metrics[LIMIT] == health["memory_limit_bytes"] == 50 * MB
        assert (metrics[USED] > 20 * MB) == (health["memory_bytes"] > 20 * MB) == (fullest is largest)


def test_health_shows_an_unsafe_setting_of_any_primary(cluster, client):
    for unsafe in (*cluster.nodes, None):
        for node in cluster.nodes:
            append_only, policy = ("no", "allkeys-lru") if node is unsafe else ("yes", "noeviction")
            node.client.config_set("appendonly", append_only, "maxmemory-policy", policy)

        health = read_health(client)

        expected = (False, "allkeys-lru") if unsafe else (True, "noeviction")
        assert (health["appendonly"], health["maxmemory_policy"]) == expected
