"""The Redis users of `leaseforge acl` have what a cluster asks of them, too."""

from collections.abc import Iterator

import pytest

from leaseforge import Client
from leaseforge.store.async_store import connect
from leaseforge.store.checks.inspection import inspect_store
from leaseforge.store.permissions import worker_permissions
from leaseforge_cli.commands.acl import user_rules
from tests.cluster.redis_cluster import OwnCluster
from tests.support.core_flow import core_flow


@pytest.fixture
def users(cluster: OwnCluster) -> Iterator[OwnCluster]:
    """The cluster, with our users on every node."""
    for node in cluster.nodes:
        for name, rules in user_rules().items():
            node.client.execute_command("ACL", "SETUSER", name, "on", "nopass", *rules.split())
        node.client.acl_log_reset()
    yield cluster
    for node in cluster.nodes:
        node.client.acl_deluser(*user_rules())


async def test_each_user_does_its_work_on_every_node(users: OwnCluster) -> None:
    def url(name: str) -> str:
        return users.url.replace("//", f"//{name}:any@")

    with Client(url("leaseforge-producer")) as producer:
        producer.enqueue("work", queue="mail")
    async with connect(url("leaseforge-worker")) as worker:
        await worker.check()
        await worker.run(core_flow("flow"))
        assert await worker.wait(["mail"], timeout_s=5) == "mail"
    async with connect(url("leaseforge-server")) as server:
        assert [report.refused for report in await server.servers()] == [()] * 3

    assert [entry for node in users.nodes for entry in node.client.acl_log()] == []


async def test_the_check_runs_a_job_on_every_primary_and_leaves_no_key(users: OwnCluster) -> None:
    for node in users.nodes:
        node.client.config_resetstat()

    async with connect(users.url.replace("//", "//leaseforge-worker:any@")) as store:
        found = await inspect_store(store, worker_permissions(), every_script=True)

    for node in users.nodes:
        levels = {finding.check: finding.level for finding in found[f"127.0.0.1:{node.port}"]}
        assert levels.items() >= {"scripts": "ok", "job": "ok", "password": "warning"}.items()
        assert "cmdstat_zadd" in node.client.info("commandstats")
        assert node.client.dbsize() == 0


async def test_the_check_names_the_node_with_outdated_rules(users: OwnCluster) -> None:
    async with connect(users.url.replace("//", "//leaseforge-worker:any@")) as store:
        before = await inspect_store(store, worker_permissions())
        users.nodes[1].client.execute_command("ACL", "SETUSER", "leaseforge-worker", "-zadd")
        after = await inspect_store(store, worker_permissions())

    assert [(found.check, found.level) for found in before[str(store.address)]] == [("slots", "ok"), ("layout", "ok")]
    failed = [address for address, findings in after.items() for found in findings if found.level == "error"]
    assert failed == [f"127.0.0.1:{users.nodes[1].port}"]
