"""Each way to change the primary on purpose, on the Redis of high-availability.md. With -s it prints its figures."""

import asyncio
import shutil
import signal
from types import SimpleNamespace

import grpc
import pytest

from leaseforge import Client
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.cluster.documented_redis import DocumentedRedis, host
from tests.cluster.installation import QUEUE, Installation
from tests.cluster.topologies import cluster_topology
from tests.engine.features.journal.conftest import execute
from tests.support.leaseforge_processes import LEASEFORGE, start_api_server, start_gateway
from tests.support.proxy import Proxy
from tests.support.waiting import eventually_sync

pytestmark = [pytest.mark.system, pytest.mark.linux, pytest.mark.timeout(600)]


@pytest.fixture
def machines(tmp_path, processes):
    machines = DocumentedRedis(tmp_path, processes)
    for machine in (1, 2, 3):
        machines.install(machine)
    machines.wait_for_replicas(1)
    yield machines
    for server in machines.servers.values():
        server.signal(signal.SIGKILL)  # a primary would wait for its replicas


@pytest.fixture
def sentinel(machines):
    for machine in (1, 2, 3):
        machines.start_sentinel(machine)
    machines.wait_for_sentinels()
    return machines


@pytest.fixture
def address(machines):
    with Proxy(machines.port) as proxy:
        yield SimpleNamespace(
            machines=machines,
            proxy=proxy,
            url=lambda role: f"redis://leaseforge-{role}:{machines.passwords[role]}@127.0.0.1:{proxy.port}/0",
        )


@pytest.fixture
def cluster(tmp_path, processes):
    page = DocumentedRedis(tmp_path, processes)
    with cluster_topology(tmp_path, QUEUE, down_after_ms=15_000) as topology:
        for node in topology.nodes:
            for line in page.users.read_text().splitlines():
                if line.startswith("user leaseforge-"):
                    node.client.execute_command("ACL", "SETUSER", *line.split()[1:])
        yield SimpleNamespace(
            topology=topology,
            url=lambda role: topology.url.replace("//", f"//leaseforge-{role}:{page.passwords[role]}@"),
        )


def demote_behind_the_address(address):
    machines = address.machines
    machines.send(1, "FAILOVER", "TO", host(2), machines.port)
    machines.wait_for_promotion()
    address.proxy.target = (host(2), machines.port)
    machines.send(3, "REPLICAOF", host(2), machines.port)


def leave_the_primary(machines):
    report = machines.check()
    assert "2 in sync" in report
    assert "3 usable" in report
    assert machines.paste(machines.block("shutdown")).strip() == "OK"
    machines.servers[1].wait()
    return machines.wait_for_promotion()


def patch_the_primary(machines):
    primary = leave_the_primary(machines)
    machines.sentinels[2].wait_for_output("+switch-master")
    machines.start_server(1)
    machines.wait_for_replicas(primary)


def patch_all_machines(machines):
    for machine in (2, 3):
        machines.servers[machine].end()
        machines.sentinels[machine].end()
        machines.start_server(machine)
        machines.start_sentinel(machine)
        machines.wait_for_replicas(1)
        machines.wait_for_sentinels()
    eventually_sync(lambda: "3 usable" in machines.check(), within_s=60)
    patch_the_primary(machines)


def replace_the_primary(machines):
    primary = leave_the_primary(machines)
    machines.sentinels[2].wait_for_output("+switch-master")
    machines.sentinels.pop(1).end()
    machines.install(4, primary=primary)
    machines.start_sentinel(4)
    machines.wait_for_replicas(primary)
    for machine in (2, 3):
        assert machines.paste(machines.block("sentinel reset").replace(host(2), host(machine))).strip() == "1"
    machines.wait_for_sentinels()


def send_sigterm(machines):
    machines.servers[1].end()
    machines.wait_for_promotion()


def send_sentinel_failover(machines):
    machines.send(2, "SENTINEL", "FAILOVER", "jobs", to_sentinel=True)
    machines.wait_for_replicas(machines.wait_for_promotion())


def pause_writes_and_fail_over(machines):
    machines.send(1, "CLIENT", "PAUSE", 4000, "WRITE")
    send_sentinel_failover(machines)


def send_cluster_failover(cluster):
    cluster.topology.replicas[0].cluster("FAILOVER")
    eventually_sync(cluster.topology.promoted)


@pytest.mark.parametrize(
    ("kind", "change_primary"),
    [
        ("address", demote_behind_the_address),
        ("sentinel", patch_the_primary),
        pytest.param("sentinel", patch_all_machines, marks=pytest.mark.soak),
        pytest.param("sentinel", replace_the_primary, marks=pytest.mark.soak),
        pytest.param("sentinel", send_sigterm, marks=pytest.mark.soak),
        pytest.param("sentinel", send_sentinel_failover, marks=pytest.mark.soak),
        pytest.param("sentinel", pause_writes_and_fail_over, marks=pytest.mark.soak),
        pytest.param("cluster", send_cluster_failover, marks=pytest.mark.soak),
    ],
)
def test_work_goes_on_without_a_restart(kind, change_primary, request, processes, tmp_path):
    redis = request.getfixturevalue(kind)
    installation = Installation(redis.url, processes, tmp_path)

    with installation.under_load():
        change_primary(redis)

    print(f"\n{change_primary.__name__}: {installation.describe()}")
    assert (installation.lost, installation.lost_leases) == ([], [])
    if change_primary not in (send_sentinel_failover, pause_writes_and_fail_over):  # these can lose a completion
        assert installation.repeated == []


def test_gateway_and_journal_writer_follow_the_address(address, postgres, processes):
    asyncio.run(execute(postgres.dsn(), "CREATE DATABASE failover"))
    env = {"LEASEFORGE_PG_DSN": postgres.dsn("failover"), "LEASEFORGE_REDIS_URL": address.url("server")}
    for command in ("migrate", "enable"):
        assert processes([*LEASEFORGE, "journal", command], env=env).wait() == 0
    writer = processes([*LEASEFORGE, "journal", "run"], env=env | {"LEASEFORGE_METRICS_ADDR": "127.0.0.1:0"})
    metadata = [("authorization", start_api_server(processes, address.url("server")).login()["Authorization"])]
    gateway = start_gateway(processes, address.url("gateway"))
    writer.wait_for_output("journal_started")

    with grpc.insecure_channel(gateway.address) as channel, Client(address.url("producer")) as client:

        def enqueue():
            QueueServiceStub(channel).EnqueueTask(EnqueueTaskRequest(task_type="echo"), metadata=metadata, timeout=30)
            client.enqueue("echo", durability="journal")

        enqueue()
        demote_behind_the_address(address)
        address.machines.wait_for_replicas(2)
        enqueue()

    assert address.machines.send(2, "ZCARD", "lf:{default}:ready") == 4


@pytest.mark.soak
def test_the_backup_of_a_replica_is_restored_as_the_manual_says(sentinel, tmp_path):
    data = {machine: tmp_path / host(machine) / "appendonlydir" for machine in (1, 2, 3)}
    with Client(sentinel.url("producer")) as client:
        kept = client.enqueue("echo")
        eventually_sync(lambda: sentinel.send(3, "ZCARD", "lf:{default}:ready"))
        sentinel.servers[3].end()
        shutil.copytree(data[3], tmp_path / "backup")
        client.enqueue("echo")

        for process in (*sentinel.sentinels.values(), *sentinel.servers.values()):
            process.end()
        for folder in data.values():
            shutil.rmtree(folder)
        shutil.copytree(tmp_path / "backup", data[1])
        for start in (sentinel.start_server, sentinel.start_sentinel):
            for machine in data:
                start(machine)
        sentinel.wait_for_replicas(1)

        assert [job.id for job in client.jobs("queue:default")] == [kept.id]
