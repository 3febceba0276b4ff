"""Redis fails over while producers, a worker and a server use it. With -s it prints its figures."""

import asyncio
import os
import re
import signal
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import UTC, datetime
from itertools import islice, pairwise

import httpx
import pytest
import redis

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import StoreUnavailable
from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store import replicas
from leaseforge.store.async_store import connect
from leaseforge.store.sync_store import connect_sync
from tests.cluster.redis_cluster import Node
from tests.cluster.replicated_redis import wait_for_replicas
from tests.cluster.resharding import move_slot
from tests.cluster.topologies import Topology, cluster_topology, paused, sentinel_topology
from tests.console.browsing import Visitor, words
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import ADMIN, PASSWORD, start_api_server, start_worker
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess
from tests.support.waiting import eventually, eventually_sync

QUEUE = "flow"
PAYLOAD = "x" * 40_000
WARM_UP_JOBS = 550
"""22 MB: more than socket buffers hold."""
MAX_LAG_S = 2


class Load:
    """A blocking and an asyncio producer. `accepted` has the time at which each job was acknowledged."""

    def __init__(self, url: str, durability: str = "auto") -> None:
        self.url = url
        self.durability = durability
        self.accepted: dict[str, float] = {}
        self.counts = {"sync": 0, "async": 0}
        self.unconfirmed = 0
        self.is_stopping = False

    async def produce(self, kind: str) -> None:
        async with connect(self.url) as store:
            with connect_sync(self.url) as blocking:
                while not self.is_stopping:
                    jobs = [new_job("echo", PAYLOAD, queue=QUEUE, durability=self.durability) for _ in range(5)]
                    plan = enqueue_jobs(jobs)
                    self.unconfirmed += len(jobs)
                    with suppress(StoreUnavailable):
                        await (asyncio.to_thread(blocking.run, plan) if kind == "sync" else store.run(plan))
                        self.accepted |= {job.id: time.time() for job in jobs}
                        self.unconfirmed -= len(jobs)
                        self.counts[kind] += len(jobs)
                    await asyncio.sleep(0.05)

    async def wait_for_jobs(self, count: int = 50) -> None:
        """Waits until each producer has stored its half of `count` more jobs."""
        before = dict(self.counts)
        await eventually(lambda: all(self.counts[kind] - before[kind] >= count / 2 for kind in before), within_s=40)

    @asynccontextmanager
    async def running(self, warm_up_jobs: int = WARM_UP_JOBS) -> AsyncIterator[None]:
        producers = asyncio.gather(*(self.produce(kind) for kind in self.counts))
        try:
            await self.wait_for_jobs(warm_up_jobs)
            yield
            await self.wait_for_jobs()
        finally:
            self.is_stopping = True
            await producers

    async def find_lost_jobs(self, node: Node) -> set[str]:
        """Waits until all jobs on the node are completed, and checks the queue."""
        unfinished = [queue_key(QUEUE, state) for state in ("ready", "running", "retrying")]
        await eventually(lambda: not node.client.exists(*unfinished), within_s=60)
        records = audit_all(node.client, QUEUE).records
        assert {record["state"] for record in records.values()} == {JobState.COMPLETED}
        lost = self.accepted.keys() - records.keys()
        ends = [ms / 1000 for _, ms in node.client.zrange(queue_key(QUEUE, "completed"), 0, -1, withscores=True)]
        gap_s = max(later - earlier for earlier, later in pairwise(ends))
        print(f"\n{len(self.accepted)} accepted, {len(lost)} lost, no job completed for {gap_s:.1f} s")
        return lost


@pytest.fixture
def topology(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Topology]:
    folder = tmp_path_factory.mktemp("topology")
    config = {"min-replicas-to-write": "1", "min-replicas-max-lag": str(MAX_LAG_S)}
    is_cluster = request.param == "cluster"
    with cluster_topology(folder, QUEUE, config) if is_cluster else sentinel_topology(folder, config) as made:
        yield made


@pytest.fixture
async def console(topology: Topology, processes: StartProcess) -> AsyncIterator[Visitor]:
    """Starts a worker and a server, and signs in."""
    start_worker(processes, topology.url, "--demo", "--queues", "*", LEASE_SECONDS="15")
    server = start_api_server(processes, topology.url)
    async with httpx.AsyncClient(base_url=server.url, timeout=60) as client:
        visitor = Visitor(client)
        await visitor.post("/console/login", username=ADMIN, password=PASSWORD)
        assert "failed over" not in await visitor.text("/console/system")
        yield visitor


async def wait_for_text(console: Visitor, text: str) -> None:
    async def is_shown() -> bool:
        page = words((await console.get("/console/system")).text)
        assert text in page
        return True

    await eventually(is_shown, within_s=30, every_s=1)


@contextmanager
def failed_primary(topology: Topology, fault: str) -> Iterator[None]:
    """Kills the primary, or pauses it until the end of the block."""
    if fault == "killed":
        os.kill(topology.primary.pid, signal.SIGKILL)
        yield
    else:
        with paused(topology.primary.pid):
            yield


async def wait_for_recovery(topology: Topology, load: Load, console: Visitor) -> Node:
    """Returns the new primary when it accepts and completes jobs, and the console shows the failover."""
    promoted = await eventually(topology.promoted, within_s=60)
    assert promoted is not None
    completed = promoted.client.zcard(queue_key(QUEUE, "completed"))
    await load.wait_for_jobs()
    await eventually(lambda: promoted.client.zcard(queue_key(QUEUE, "completed")) > completed, within_s=30)
    await wait_for_text(console, "failed over")
    return promoted


async def wait_for_sample(primary: Node) -> None:
    """Waits until the server has taken a whole sample for its failover report."""
    with primary.client.monitor() as monitor:
        starts = (entry for entry in monitor.listen() if entry["command"] == "INFO replication stats")
        await asyncio.to_thread(lambda: (next(starts), next(starts)))


@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
async def test_clients_find_the_primary_while_the_first_sentinel_hangs(topology: Topology) -> None:
    with paused(topology.sentinels[0].pid), connect_sync(topology.url) as blocking:
        async with connect(topology.url, timeout_s=1.5) as store:
            blocking.run(enqueue_job(new_job("echo", queue=QUEUE)))
            await store.run(enqueue_job(new_job("echo", queue=QUEUE)))

    assert len(audit_all(topology.primary.client, QUEUE).records) == 2


@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
async def test_running_clients_lose_no_job_when_sentinel_replaces_a_running_primary(
    topology: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "_NEAR_S", 60.0)  # also on a busy machine
    wait_for_replicas(topology.primary, 2)
    load, first = Load(topology.url), parse_redis_url(topology.url).hosts[0]

    with redis.Redis(*first) as sentinel:
        async with load.running(warm_up_jobs=20):
            await eventually(lambda: _start_failover(sentinel), within_s=30, every_s=0.2)
            promoted = await eventually(topology.promoted, within_s=30)
            await eventually(lambda: "+switch-master" in topology.sentinels[0].output(), within_s=30)

    assert load.accepted.keys() <= audit_all(promoted.client, QUEUE).records.keys()


@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
def test_behind_sentinel_one_silent_replica_costs_one_wait(topology: Topology) -> None:
    wait_for_replicas(topology.primary, 2)
    with connect_sync(topology.url, retry_s=0.0) as store:
        store.run(enqueue_job(new_job("echo", queue=QUEUE)))
        with paused(topology.replicas[0].pid), topology.primary.client.monitor() as monitor:
            for _ in range(4):
                store.run(enqueue_job(new_job("echo", queue=QUEUE)))
            waits = (entry["command"] for entry in monitor.listen() if entry["command"].startswith("WAIT"))

            assert [wait.split()[1] for wait in islice(waits, 4)] == ["2", "1", "1", "1"]


@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
def test_a_client_that_has_only_read_does_not_write_to_the_former_primary(topology: Topology) -> None:
    wait_for_replicas(topology.primary, 2)
    topology.primary.client.config_set("min-replicas-to-write", 0)
    with connect_sync(topology.url) as store, redis.Redis(*parse_redis_url(topology.url).hosts[0]) as sentinel:
        store.ping()
        eventually_sync(lambda: _start_failover(sentinel), within_s=30, every_s=0.2)
        topology.sentinels[0].wait_for_output("+switch-master")

        job = store.run(enqueue_job(new_job("echo", queue=QUEUE)))

    assert audit_all(topology.promoted().client, QUEUE).records.keys() == {job.id}


@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
def test_a_busy_client_leaves_a_primary_that_is_cut_off_from_replicas_and_sentinels(
    topology: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "_REFRESH_S", 5.0)
    primary = topology.primary.client
    wait_for_replicas(topology.primary, 2)
    for node in topology.nodes:
        node.client.config_set("min-replicas-to-write", 0)
    with connect_sync(topology.url) as store:
        store.run(enqueue_job(new_job("echo", queue=QUEUE)))
        # Replicas and Sentinels need these commands, and the store does not.
        primary.execute_command("ACL", "SETUSER", "default", "-ping", "-psync", "-sync", "-slaveof", "-replicaof")
        primary.client_kill_filter(_type="replica")

        def reaches_new_primary() -> bool:
            with suppress(StoreUnavailable):
                store.run(enqueue_job(new_job("echo", queue=QUEUE)))
            promoted = topology.promoted()
            return promoted is not None and promoted.client.zcard(queue_key(QUEUE, "ready")) > 1

        eventually_sync(reaches_new_primary, within_s=40, every_s=0.1)


def _start_failover(sentinel: redis.Redis) -> bool:
    with suppress(redis.ResponseError):  # it has not yet heard from a replica
        return bool(sentinel.execute_command("SENTINEL", "FAILOVER", "jobs"))
    return False


@pytest.mark.parametrize("topology", ["cluster"], indirect=True)
def test_a_follow_up_stays_in_the_outbox_until_a_replica_of_its_queue_has_it(topology: Topology) -> None:
    follow_up = new_job("echo", queue=QUEUE)
    for node in topology.cluster.nodes:
        wait_for_replicas(node, 1)
    with LiveQueue(topology.url, "flow.next") as parents, connect_sync(topology.url, retry_s=0.0) as worker:
        parents.add()
        parents.settle(parents.claim_one(), Outcome.COMPLETE, follow_ups=[follow_up])
        with paused(*(replica.pid for replica in topology.replicas)):
            assert worker.run(forward_follow_ups(parents.name)).left == 1
            os.kill(topology.primary.pid, signal.SIGKILL)

        def has_forwarded() -> bool:
            with suppress(StoreUnavailable):
                return not worker.run(forward_follow_ups(parents.name)).left
            return False

        eventually_sync(has_forwarded, within_s=60, every_s=0.2)

    assert audit_all(topology.promoted().client, QUEUE).records.keys() == {follow_up.id}


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["killed", "paused"])
@pytest.mark.parametrize("topology", ["sentinel", "cluster"], indirect=True)
async def test_a_failover_loses_no_accepted_job(topology: Topology, console: Visitor, fault: str) -> None:
    load = Load(topology.url)
    async with load.running():
        with failed_primary(topology, fault):
            during = await console.get(f"/console/queues/{QUEUE}")
            assert during.status_code == 200 or (during.status_code == 503 and "failover" in words(during.text))
            promoted = await wait_for_recovery(topology, load, console)

    assert not await load.find_lost_jobs(promoted)


@pytest.mark.soak
@pytest.mark.parametrize("durability", ["local", "auto"])
@pytest.mark.parametrize("topology", ["sentinel"], indirect=True)
async def test_only_local_jobs_accepted_while_replicas_lag_are_lost(
    topology: Topology, console: Visitor, durability: str
) -> None:
    load, primary = Load(topology.url, durability), topology.primary
    async with load.running():
        replicated = set(load.accepted)
        primary.client.publish("mark", "")
        assert primary.client.wait(2, 4000) == 2
        with paused(*(replica.pid for replica in topology.replicas)):
            # Fills the socket buffers. Otherwise the replicas can read all writes from them when they resume.
            primary.client.publish("filler", bytes(40 * 2**20))
            await eventually(lambda: not primary.client.info("replication")["min_slaves_good_slaves"])
            primary.client.client_kill_filter(_type="replica")
            await wait_for_text(console, "0 in sync")
            await wait_for_sample(primary)
            os.kill(primary.pid, signal.SIGKILL)
        at_risk = load.accepted.keys() - replicated
        promoted = await eventually(topology.promoted, within_s=60)
        assert promoted is not None

    lost = await load.find_lost_jobs(promoted)
    assert lost <= at_risk
    assert bool(lost) == (durability == "local")
    await wait_for_text(console, "failed over to a replica and lost writes")
    page = await console.text("/console/system")
    reported = int(found[1].replace(",", "")) if (found := re.search(r"at least ([\d,]+) job", page)) else 0
    print(f"the incident reports at least {reported} jobs")
    assert reported <= len(lost) + load.unconfirmed
    if lost:
        times = [load.accepted[job_id] for job_id in lost]
        print(f"the lost jobs were accepted within {max(times) - min(times):.1f} s")
        assert 0 < reported <= len(lost)
        earlier = (datetime.fromtimestamp(min(times) - seconds, UTC) for seconds in range(60))
        assert any(f"The loss began after {at:%H:%M:%S} UTC" in page for at in earlier)


@pytest.mark.soak
@pytest.mark.parametrize("topology", ["cluster"], indirect=True)
async def test_a_slot_move_loses_no_job_and_is_no_failover(topology: Topology, console: Visitor) -> None:
    assert topology.cluster is not None
    target = next(node for node in topology.cluster.nodes if node is not topology.primary)
    load = Load(topology.url)
    async with load.running():
        await move_slot(topology.cluster, QUEUE, target)

    assert not await load.find_lost_jobs(target)
    assert "failed over" not in await console.text("/console/system")
    assert "echo" in await console.text(f"/console/jobs?q=queue:{QUEUE}+state:completed")
