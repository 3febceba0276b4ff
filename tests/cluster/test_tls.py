"""Sentinel and Cluster with TLS on every link, client certificates, and the users of `leaseforge acl`."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest

from leaseforge.model.job_request import Durability
from leaseforge.store.async_store import connect
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.commands.acl import user_rules
from tests.cluster.test_failover import QUEUE, Load, failed_primary, wait_for_recovery
from tests.cluster.topologies import Topology, cluster_topology, sentinel_topology
from tests.console.browsing import Visitor
from tests.deploy.proxies import certificate
from tests.support.core_flow import core_flow
from tests.support.leaseforge_processes import ADMIN, LEASEFORGE, PASSWORD, start_api_server, start_worker
from tests.support.processes import StartProcess

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]


@pytest.fixture(params=["sentinel", "cluster"])
def topology(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Topology]:
    cert, key = certificate(tmp_path)
    config = {
        "tls-cert-file": str(cert),
        "tls-key-file": str(key),
        "tls-ca-cert-file": str(cert),
        "tls-replication": "yes",
        "tls-cluster": "yes",
    }
    folder, is_cluster = tmp_path / "redis", request.param == "cluster"
    with cluster_topology(folder, QUEUE, config) if is_cluster else sentinel_topology(folder, config) as made:
        for name, rules in user_rules().items():
            for node in made.nodes:
                node.client.execute_command("ACL", "SETUSER", name, "on", ">secret", *rules.split())
                # Replicas, Sentinels and the test use the default user. Leaseforge must not fall back to it.
                node.client.execute_command("ACL", "SETUSER", "default", "-eval", "-evalsha", "-blpop")
        yield replace(made, url=made.url.replace("://", "s://") + f"?ca_certs={cert}&certfile={cert}&keyfile={key}")


def url_of(topology: Topology, role: str) -> str:
    return topology.url.replace("://", f"://leaseforge-{role}:secret@")


@pytest.fixture
async def console(topology: Topology, processes: StartProcess) -> AsyncIterator[Visitor]:
    """Starts a worker and a server, and signs in."""
    start_worker(processes, url_of(topology, "worker"), "--demo", "--queues", "*", LEASE_SECONDS="15")
    server = start_api_server(processes, url_of(topology, "server"))
    async with httpx.AsyncClient(base_url=server.url, timeout=60) as client:
        visitor = Visitor(client)
        await visitor.post("/console/login", username=ADMIN, password=PASSWORD)
        yield visitor


async def test_both_stores_and_the_check_work(topology: Topology, processes: StartProcess) -> None:
    url = url_of(topology, "server")
    with connect_sync(url) as blocking:
        blocking.run(core_flow("blocking"))
    async with connect(url) as store:
        await store.run(core_flow(QUEUE))
    check = processes([*LEASEFORGE, "check"], env={"LEASEFORGE_REDIS_URL": url})

    assert check.wait(within_s=60) == 0, check.output()


@pytest.mark.parametrize("fault", ["killed", "paused"])
async def test_a_failover_loses_no_replicated_job(topology: Topology, console: Visitor, fault: str) -> None:
    load = Load(url_of(topology, "producer"), Durability.REPLICATED)
    async with load.running():
        with failed_primary(topology, fault):
            promoted = await wait_for_recovery(topology, load, console)

    assert [entry for node in topology.nodes if node is not topology.primary for entry in node.client.acl_log()] == []
    assert not await load.find_lost_jobs(promoted)
