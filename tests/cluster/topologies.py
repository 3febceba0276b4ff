"""Redis with replicas and automatic failover: behind three Sentinels, or as a cluster."""

import os
import re
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import redis

from leaseforge.features.embedded.binary import ServerBinary
from tests.cluster.redis_cluster import Node, OwnCluster, running_node
from tests.support.ports import free_port
from tests.support.processes import Process, ProcessGroup
from tests.support.servers import IS_CLUSTER, Databases, chosen_binary, server_binary, start_server
from tests.support.waiting import eventually_sync

DOWN_AFTER_MS = 2000
REPLICATION = {"repl-diskless-sync-delay": "0", "shutdown-timeout": "0"}


@dataclass(frozen=True)
class Topology:
    """`primary` and `replicas` hold the queue under test."""

    url: str
    nodes: Sequence[Node]
    primary: Node
    replicas: Sequence[Node]
    sentinels: Sequence[Process] = ()
    cluster: OwnCluster | None = None

    def promoted(self) -> Node | None:
        return next((node for node in self.replicas if node.client.info("replication")["role"] == "master"), None)


@contextmanager
def paused(*pids: int) -> Iterator[None]:
    """Stops processes. Their connections stay open."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@contextmanager
def sentinel_topology(folder: Path, config: Mapping[str, str] | None = None) -> Iterator[Topology]:
    """A primary, two replicas and three Sentinels. The Sentinels share the TLS settings of `config`."""
    config = config or {}
    tls = [f"{name} {value}" for name, value in config.items() if name.startswith("tls-")]
    with ExitStack() as stack:
        primary, *replicas = _start_nodes(stack, folder, 3, config)
        for replica in replicas:
            replica.client.replicaof("127.0.0.1", primary.announced_port)
            _wait_for_sync(replica)
        start = stack.enter_context(ProcessGroup(folder))
        first_port = free_port(following=2)
        ports = range(first_port, first_port + 3)
        sentinels = []
        for port in ports:
            lines = [
                *(["port 0", f"tls-port {port}", *tls] if tls else [f"port {port}"]),
                "bind 127.0.0.1",
                f"sentinel myid {port:040}",
                f"sentinel monitor jobs 127.0.0.1 {primary.announced_port} 2",
                f"sentinel down-after-milliseconds jobs {DOWN_AFTER_MS}",
                "sentinel failover-timeout jobs 5000",
                # Discovering each other would take seconds.
                *(f"sentinel known-sentinel jobs 127.0.0.1 {other} {other:040}" for other in ports if other != port),
            ]
            file = folder / f"sentinel-{port}.conf"
            file.write_text("\n".join(lines) + "\n")
            sentinels.append(start([_binary(config).path, file, "--sentinel"], cwd=folder))
        for sentinel in sentinels:
            sentinel.wait_for_output("+slave")
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
        yield Topology(f"sentinel://{hosts}/jobs", [primary, *replicas], primary, replicas, sentinels)


@contextmanager
def cluster_topology(
    folder: Path, queue: str, config: Mapping[str, str] | None = None, *, down_after_ms: int = DOWN_AFTER_MS
) -> Iterator[Topology]:
    """Three primaries with replicas. That of `queue` has two, so that one is left after a failover."""
    with ExitStack() as stack:
        config = {"cluster-enabled": "yes", "cluster-node-timeout": str(down_after_ms), **(config or {})}
        nodes = _start_nodes(stack, folder, 7, config)
        cluster = OwnCluster(nodes[:3])
        owner = cluster.owner(queue)
        primaries = dict(zip(nodes[3:], [*cluster.nodes, owner], strict=True))
        for replica, primary in primaries.items():
            _join(replica, primary)
        for replica in primaries:
            _wait_for_sync(replica)
        eventually_sync(lambda: all(_count_known_replicas(node) == len(primaries) for node in nodes), within_s=60)
        yield Topology(
            cluster.url, nodes, owner, [node for node in primaries if primaries[node] is owner], cluster=cluster
        )


@contextmanager
def running_databases(folder: Path) -> Iterator[Databases]:
    """One server, or with LEASEFORGE_TEST_SERVER=cluster three primaries with replicas."""
    if IS_CLUSTER:
        # A busy machine must not cause a failover.
        with cluster_topology(folder, "default", down_after_ms=30_000) as topology:
            assert topology.cluster is not None
            yield topology.cluster
        return
    server = start_server(folder)
    try:
        yield server
    finally:
        server.embedded.stop()


def _binary(config: Mapping[str, str]) -> ServerBinary:
    return server_binary("redis") if "tls-cert-file" in config else chosen_binary()


def _start_nodes(stack: ExitStack, folder: Path, count: int, config: Mapping[str, str]) -> list[Node]:
    return [
        stack.enter_context(running_node(folder / f"node-{number}", _binary(config), {**REPLICATION, **config}))
        for number in range(count)
    ]


def _join(replica: Node, primary: Node) -> None:
    def replicate() -> bool:
        with suppress(redis.ResponseError):  # it does not know the primary yet
            return bool(replica.cluster("REPLICATE", primary.id))
        return False

    replica.cluster("MEET", "127.0.0.1", primary.announced_port, primary.server.config["cluster-port"])
    eventually_sync(replicate, within_s=60)


def _wait_for_sync(replica: Node) -> None:
    eventually_sync(lambda: replica.client.info("replication")["master_link_status"] == "up", within_s=60)


def _count_known_replicas(node: Node) -> int:
    """A node can hear of a replica before it learns its primary. Until then it ignores a failover to that replica."""
    return len(re.findall(r"slave \w{40}", node.cluster("NODES")))
