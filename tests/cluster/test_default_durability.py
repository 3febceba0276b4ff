"""With default options, a write waits for a replica, and a replica in trouble causes no outage."""

import asyncio
import pickle
from contextlib import aclosing

import msgspec
import pytest

from leaseforge import AsyncClient, Client, NewJob, ReplicasUnavailable, Schedule, StoreFull, named_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job, preview_enqueue
from leaseforge.features.schedules.actions import resume_schedule, run_schedule, save_schedule, skip_next_run
from leaseforge.model.states import ResultCode
from leaseforge.store import replicas
from leaseforge.store.async_store import connect
from tests.cluster.replicated_redis import replicated_redis, wait_for_replicas
from tests.cluster.topologies import paused
from tests.engine.store.any_store import STORE_KINDS, open_store
from tests.support.proxy import first_tries
from tests.support.waiting import eventually

READY = "lf:{default}:ready"


@pytest.fixture
def redis(tmp_path):
    with replicated_redis(tmp_path) as redis:
        yield redis


@pytest.fixture(params=STORE_KINDS)
async def store(request, redis):
    async with aclosing(open_store(request.param, redis.url, retry_s=2.0, timeout_s=1.0)) as store:
        yield store


async def enqueue(store, count=1, payload=None, **options):
    for _ in range(count):
        assert (await store.run(enqueue_job(named_job("echo", payload, **options)))).answer is ResultCode.CREATED


async def test_without_replicas_an_enqueue_is_one_command(redis, store):
    await enqueue(store)
    redis.primary.client.config_resetstat()

    await enqueue(store, 3)

    assert [redis.count_calls(name) for name in ("info", "evalsha", "eval", "wait")] == [0, 3, 0, 0]


@pytest.mark.parametrize("is_required", [False, True])
async def test_the_replica_has_each_accepted_job(redis, store, is_required):
    replica = redis.add_replica()
    redis.primary.client.config_set("min-replicas-to-write", int(is_required))
    redis.link.latency_s = 0.05

    for count in (1, 2, 3):
        await enqueue(store)
        assert replica.client.zcard(READY) == count


@pytest.mark.parametrize("durability", ["auto", "replicated"])
async def test_the_check_before_a_commit_waits_for_no_replica(redis, store, durability):
    redis.add_replica()

    await store.run(preview_enqueue([named_job("echo", durability=durability)]))

    assert (redis.count_calls("wait"), redis.primary.client.zcard(READY)) == (0, 0)


async def test_the_check_before_a_commit_fails_if_redis_would_refuse_the_job(redis, store):
    await enqueue(store)
    redis.primary.client.config_set("maxmemory", 1)
    with pytest.raises(StoreFull):
        await store.run(preview_enqueue([named_job("echo")]))

    redis.primary.client.config_set("maxmemory", 0)
    redis.require_replica()
    with pytest.raises(ReplicasUnavailable):
        await store.run(preview_enqueue([named_job("echo")]))


@pytest.mark.parametrize("state", ["absent", "syncing"])
async def test_a_replica_that_has_no_data_is_not_waited_for(redis, store, state):
    replica = redis.add_replica(syncs=state == "absent")
    if state == "absent":
        replica.server.stop()
        await eventually(lambda: not redis.primary.client.info("replication")["connected_slaves"])

    await enqueue(store, 3)
    redis.require_replica()

    with pytest.raises(ReplicasUnavailable, match="Redis rejects writes"):
        await enqueue(store)
    assert redis.primary.client.zcard(READY) == 3


async def test_a_stopped_replica_costs_one_wait_and_counts_again_after_its_return(redis, store):
    replica = redis.add_replica()
    await enqueue(store)
    redis.link.refuse = True
    redis.link.cut()
    redis.primary.client.config_resetstat()

    await enqueue(store, 5)
    assert redis.count_calls("wait") == 1

    redis.link.refuse = False
    wait_for_replicas(redis.primary, 1)

    async def is_waiting():
        await enqueue(store)
        return redis.count_calls("wait")

    await eventually(is_waiting, within_s=10)
    assert replica.client.zcard(READY) == redis.primary.client.zcard(READY)


async def test_a_silent_replica_costs_one_wait_and_the_script_runs_once(redis, store):
    replica = redis.add_replica()
    await enqueue(store)
    redis.primary.client.config_resetstat()

    with paused(replica.pid):
        await enqueue(store, 5)

    assert (redis.count_calls("wait"), redis.count_calls("evalsha")) == (1, 5)


async def test_a_silent_replica_is_waited_for_again_later(redis, store, monkeypatch):
    monkeypatch.setattr(replicas, "_LEFT_OUT_S", 0.0)
    monkeypatch.setattr(replicas, "_RECHECK_S", 0.0)
    replica = redis.add_replica()
    with paused(replica.pid):
        await enqueue(store)
    wait_for_replicas(redis.primary, 1)

    await enqueue(store)

    assert redis.count_calls("wait") == 1


async def test_a_required_replica_that_is_silent_fails_the_call_but_no_local_one(redis, store):
    replica = redis.add_replica()
    redis.require_replica()
    await enqueue(store)

    with paused(replica.pid):
        with pytest.raises(ReplicasUnavailable, match="same idempotency key"):
            await enqueue(store, idempotency_key="order-7")
        await enqueue(store, durability="local")
    repeated = await store.run(enqueue_job(named_job("echo", idempotency_key="order-7")))

    assert repeated.answer is ResultCode.DUPLICATE
    assert replica.client.zcard(READY) == 3


@pytest.mark.parametrize("kind", STORE_KINDS)
async def test_a_required_replica_may_confirm_after_the_first_wait(redis, kind):
    replica = redis.add_replica()
    redis.require_replica()
    async with aclosing(open_store(kind, redis.url, retry_s=30.0)) as store:
        await enqueue(store)
        redis.link.latency_s = 1.2

        await enqueue(store)

    assert replica.client.zcard(READY) == 2


@pytest.mark.parametrize(("is_required", "size", "waits"), [(False, 1, 5), (False, 50_000, 5), (True, 1, 8)])
async def test_a_distant_replica_is_waited_for_only_if_it_is_required(redis, store, is_required, size, waits):
    redis.add_replica()
    with Client(redis.url) as client:
        client.enqueue("echo", "x" * size, durability="local")  # loads the scripts
    redis.primary.client.config_set("min-replicas-to-write", int(is_required))
    redis.link.latency_s = 0.03

    await enqueue(store, 8, "x" * size)

    assert redis.count_calls("wait") == waits


async def test_a_near_replica_that_falls_behind_is_still_waited_for(redis, store, monkeypatch):
    replica = redis.add_replica()
    with monkeypatch.context() as patch:
        patch.setattr(replicas, "_NEAR_S", 60.0)  # also on a busy machine
        await enqueue(store)
    redis.link.latency_s = 0.03

    await enqueue(store, 8)

    assert replica.client.zcard(READY) == 9


@pytest.mark.parametrize("is_required", [False, True])
@pytest.mark.parametrize("rule", ["-wait", "-info"])
async def test_a_forbidden_command_fails_no_enqueue(redis, store, rule, is_required):
    redis.add_replica()
    redis.primary.client.config_set("min-replicas-to-write", int(is_required))
    redis.primary.client.execute_command("ACL", "SETUSER", "default", rule)

    await enqueue(store, 3)

    assert redis.primary.client.zcard(READY) == 3


@pytest.mark.parametrize("is_required", [False, True])
async def test_a_job_that_the_promoted_replica_lacks_is_stored_there(redis, store, is_required):
    replica = redis.add_replica()
    redis.primary.client.config_set("min-replicas-to-write", int(is_required))
    await enqueue(store)
    redis.link.mute = True
    replica.client.config_set("min-replicas-to-write", 0)
    replica.client.replicaof("NO", "ONE")
    redis.address.target = ("127.0.0.1", replica.port)

    await enqueue(store, 3)

    assert replica.client.zcard(READY) == 4


async def test_a_primary_that_is_demoted_before_the_wait_has_not_accepted_the_job(redis, store):
    replica = redis.add_replica()
    await enqueue(store)
    replica.client.replicaof("NO", "ONE")
    redis.address.target = ("127.0.0.1", replica.port)
    redis.primary.client.config_set("replica-read-only", "no")  # so the script runs, as just before a demotion
    redis.primary.client.replicaof("127.0.0.1", replica.port)

    await enqueue(store)

    assert replica.client.zcard(READY) == 2


@pytest.mark.parametrize("hint", ["missing script", "failed read"])
async def test_a_new_primary_is_not_asked_for_the_replicas_of_the_former_one(redis, store, hint):
    replica = redis.add_replica()
    await enqueue(store)
    replica.client.replicaof("NO", "ONE")
    redis.address.target = ("127.0.0.1", replica.port)
    if hint == "failed read":
        with Client(f"redis://127.0.0.1:{replica.port}/0") as client:
            client.enqueue("echo", durability="local")  # loads the script
        redis.address.blocks = first_tries()
        await store.run(get_queue("default"))
    else:
        redis.address.cut()
    requests = []
    redis.address.blocks = requests.append

    await enqueue(store)

    # A wait that no replica confirms is followed by two INFO commands.
    assert sum(b"$4\r\nINFO\r\n" in request for request in requests) == 1


@pytest.mark.parametrize(
    ("action", "options"),
    [(run_schedule, {"action_id": "1"}), (skip_next_run, {"action_id": "1"}), (resume_schedule, {})],
)
async def test_a_repeated_action_on_a_schedule_waits_although_it_changes_nothing(redis, action, options):
    redis.add_replica()
    redis.require_replica()
    async with connect(redis.url) as store:
        await store.run(save_schedule("tick", named_job("echo"), Schedule(every=3600)))
        await store.run(action("tick", **options))
        redis.primary.client.config_resetstat()

        await store.run(action("tick", **options))

    assert redis.count_calls("wait") == 1


async def test_a_local_job_shares_no_wait_and_no_error_with_concurrent_jobs(redis):
    replica = redis.add_replica()
    redis.require_replica()
    async with AsyncClient(redis.url, timeout=2) as client:
        await client.enqueue("echo")
        with paused(replica.pid):
            waiting = asyncio.gather(*(client.enqueue("echo") for _ in range(3)), return_exceptions=True)
            local = await asyncio.gather(*(client.enqueue("echo", durability="local") for _ in range(3)))

            assert not waiting.done()
            assert [type(error) for error in await waiting] == [ReplicasUnavailable] * 3
    assert all(job.created for job in local)


def test_a_list_waits_once_for_each_1000_jobs_and_a_local_batch_never(redis):
    redis.add_replica()
    with Client(redis.url) as client:
        local = [named_job("echo", durability="local") for _ in range(3)]
        client.batch(local[1:], then=local[0])
        client.enqueue("echo", durability="local")
        assert redis.count_calls("wait") == 0

        client.enqueue_many(named_job("echo") for _ in range(2500))

    assert redis.count_calls("wait") == 3


@pytest.mark.parametrize("options", [{}, {"durability": "auto"}])
def test_an_encoded_job_leaves_out_the_default(options):
    job = named_job("echo", **options)

    assert b"durability" not in msgspec.json.encode(job)
    assert msgspec.json.decode(msgspec.json.encode(job), type=NewJob) == job


def test_an_unused_client_can_be_pickled():
    assert pickle.loads(pickle.dumps(AsyncClient("redis://127.0.0.1:1/0"))).store.retry_s == 5
