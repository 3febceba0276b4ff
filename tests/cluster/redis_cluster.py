"""A Redis Cluster of our own: primaries on loopback ports, formed and resharded with plain commands."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import redis
from redis.crc import key_slot

from leaseforge.features.embedded.binary import ServerBinary
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.keys import queue_key
from tests.support.servers import launch_server
from tests.support.waiting import eventually_sync

SLOTS = 16384


class Node:
    """One server of a cluster, with a plain client that follows no redirection."""

    def __init__(self, server: EmbeddedServer) -> None:
        self.server = server
        self.port = server.port or 0
        self.announced_port = int(server.config.get("tls-port", self.port))
        pid = server.pid
        assert pid is not None
        self.pid = pid
        self.client: Any = redis.Redis(port=self.port)
        self.id = ""

    def cluster(self, *words: Any) -> Any:
        """One CLUSTER subcommand; replies are as the server gives them."""
        reply = self.client.execute_command("CLUSTER", *words)
        return reply.decode() if isinstance(reply, bytes) else reply


class OwnCluster:
    """Primaries that share the slots evenly, in the order of `nodes`."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.nodes = tuple(nodes)
        self.owners = [slot * len(self.nodes) // SLOTS for slot in range(SLOTS)]
        self._form()

    @property
    def url(self) -> str:
        return "cluster://" + ",".join(f"127.0.0.1:{node.announced_port}" for node in self.nodes)

    def owner(self, queue: str) -> Node:
        """The node that holds a queue's keys."""
        return self.nodes[self.owners[slot_of(queue)]]

    def flush(self) -> None:
        for node in self.nodes:
            node.client.flushall()

    def clean_database(self) -> str:
        """Empties the cluster and returns its URL."""
        self.flush()
        return self.url

    def begin_move(self, queue: str, target: Node) -> None:
        """The slot of a queue begins to move: from now on both nodes have half of it."""
        source, slot = self.owner(queue), slot_of(queue)
        target.cluster("SETSLOT", slot, "IMPORTING", source.id)
        source.cluster("SETSLOT", slot, "MIGRATING", target.id)

    def move_keys(self, queue: str, target: Node, *, most: int = 100) -> int:
        """Moves some of the slot's keys, as resharding tools do; how many, 0 when none is left."""
        source = self.owner(queue)
        keys = source.client.execute_command("CLUSTER", "GETKEYSINSLOT", slot_of(queue), most)
        if keys:
            source.client.execute_command("MIGRATE", "127.0.0.1", target.port, "", 0, 10_000, "KEYS", *keys)
        return len(keys)

    def end_move(self, queue: str, target: Node) -> None:
        """The slot belongs to its new node."""
        slot, source = slot_of(queue), self.owner(queue)
        others = [node for node in self.nodes if node not in (source, target)]
        for node in (target, source, *others):
            node.cluster("SETSLOT", slot, "NODE", target.id)
        self.owners[slot] = self.nodes.index(target)

    def _form(self) -> None:
        first = self.nodes[0]
        for number, node in enumerate(self.nodes):
            node.id = node.cluster("MYID")
            node.cluster("SET-CONFIG-EPOCH", number + 1)
            own = [slot for slot in range(SLOTS) if self.owners[slot] == number]
            node.cluster("ADDSLOTSRANGE", own[0], own[-1])
            if node is not first:
                node.cluster("MEET", "127.0.0.1", first.announced_port, first.server.config["cluster-port"])
        for node in self.nodes:
            eventually_sync(lambda node=node: _is_whole(node.client, len(self.nodes)), within_s=60)  # type: ignore[misc]  # bound at once
        for node in self.nodes:
            self._wait_until_all_reach(node)

    def _wait_until_all_reach(self, receiver: Node) -> None:
        """A new cluster reports `ok` before all its links are up, and drops what is published until then."""
        senders: set[bytes] = set()
        with receiver.client.pubsub() as pubsub:
            pubsub.subscribe("links")

            def all_were_heard() -> bool:
                for node in self.nodes:
                    node.client.publish("links", node.id)
                while message := pubsub.get_message(timeout=0.01):
                    if message["type"] == "message":
                        senders.add(message["data"])
                return len(senders) == len(self.nodes)

            eventually_sync(all_were_heard, within_s=60)


def slot_of(queue: str) -> int:
    return int(key_slot(queue_key(queue, "guard").encode()))


@contextmanager
def running_cluster(folder: Path, *, binary: ServerBinary, primaries: int = 3) -> Iterator[OwnCluster]:
    """A fresh cluster, gone with the block."""
    options = {"cluster-enabled": "yes", "cluster-config-file": "nodes.conf", "cluster-node-timeout": "15000"}
    with ExitStack() as stack:
        folders = [folder / f"node-{number}" for number in range(primaries)]
        yield OwnCluster([stack.enter_context(running_node(path, binary, options)) for path in folders])


@contextmanager
def running_node(folder: Path, binary: ServerBinary, config: Mapping[str, str]) -> Iterator[Node]:
    with ExitStack() as stack:
        server = launch_server(folder, binary, config)
        stack.callback(server.stop)
        node = Node(server)
        stack.callback(node.client.close)
        yield node


def _is_whole(client: Any, size: int) -> bool:
    info = client.execute_command("CLUSTER", "INFO")
    text = info.decode() if isinstance(info, bytes) else str(info)
    return ("cluster_state:ok" in text or "'cluster_state': 'ok'" in text) and (
        f"cluster_known_nodes:{size}" in text or f"'cluster_known_nodes': '{size}'" in text
    )
