"""A primary whose replicas a test attaches, slows down, stops and promotes."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.cluster.redis_cluster import Node, running_node
from tests.cluster.topologies import REPLICATION
from tests.support.proxy import Proxy
from tests.support.servers import chosen_binary
from tests.support.waiting import eventually_sync


class ReplicatedRedis:
    """Clients connect through `address`, and replicas through `link`."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack = stack
        self._folder = folder
        self.primary = self._start("primary")
        self.replicas: list[Node] = []
        self.address = stack.enter_context(Proxy(self.primary.port))
        self.link = stack.enter_context(Proxy(self.primary.port))
        self.url = f"redis://127.0.0.1:{self.address.port}/0"

    def add_replica(self, *, syncs: bool = True) -> Node:
        replica = self._start(f"replica-{len(self.replicas)}")
        self.replicas.append(replica)
        self.primary.client.config_set("repl-diskless-sync-delay", 0 if syncs else 600)
        replica.client.replicaof("127.0.0.1", self.link.port)
        eventually_sync(lambda: self.primary.client.info("replication")["connected_slaves"] == len(self.replicas))
        if syncs:
            wait_for_replicas(self.primary, len(self.replicas))
        return replica

    def require_replica(self) -> None:
        self.primary.client.config_set("min-replicas-to-write", 1)

    def count_calls(self, command: str) -> int:
        return self.primary.client.info("commandstats").get(f"cmdstat_{command}", {}).get("calls", 0)

    def _start(self, name: str) -> Node:
        return self._stack.enter_context(running_node(self._folder / name, chosen_binary(), REPLICATION))


def wait_for_replicas(primary: Node, count: int) -> None:
    """Waits until this many replicas confirm a new write."""
    pipeline = primary.client.pipeline(transaction=False)
    eventually_sync(lambda: pipeline.publish("mark", "").wait(count, 1000).execute()[1] >= count, within_s=60)
    primary.client.config_resetstat()


@contextmanager
def replicated_redis(folder: Path) -> Iterator[ReplicatedRedis]:
    with ExitStack() as stack:
        yield ReplicatedRedis(stack, folder)
