"""Errors that pass are waited out, errors that stay are told, and nothing of a call's contents is."""

import asyncio
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest
import redis

from leaseforge.core.queries.jobs import job_call
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.errors import (
    ReplicasUnavailable,
    ScriptFault,
    StoreAccessDenied,
    StoreDiskFailing,
    StoreFull,
    StoreReadOnly,
    StoreUnavailable,
    WrongKeyType,
)
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.call import Plan
from leaseforge.store.retry import is_retryable, to_store_error
from tests.engine.store.any_store import AnyStore, open_store
from tests.support import eventually_sync, free_port
from tests.support.live_queue import LiveQueue
from tests.support.proxy import Proxy

pytestmark = pytest.mark.slow


@contextmanager
def later(heal: Callable[[], object], after: Callable[[], bool]) -> Iterator[None]:
    """Puts right what is wrong as soon as a call has met it."""
    thread = threading.Thread(target=lambda: (eventually_sync(after), heal()))
    thread.start()
    yield
    thread.join()


async def test_calls_go_on_after_every_connection_was_killed(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.add()
    await door.run(get_queue(live_queue.name))

    live_queue.raw.execute_command("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")

    assert await door.run(pause_queue(live_queue.name)) is ResultCode.OK


async def test_calls_sent_together_go_on_after_every_connection_was_killed(
    door: AnyStore, live_queue: LiveQueue
) -> None:
    ids = live_queue.add_many(5)
    await door.run(get_queue(live_queue.name))

    live_queue.raw.execute_command("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")

    found = await door.run_many([job_call(live_queue.name, job_id) for job_id in ids])
    assert [job and job.id for job in found] == ids


async def test_a_server_that_comes_back_in_time_is_waited_for(kind: str, live_queue: LiveQueue, proxy: Proxy) -> None:
    live_queue.add()
    door = open_store(kind, proxy.url(live_queue.url), retry_s=30.0)
    proxy.refuse = True

    def let_in() -> None:
        proxy.refuse = False

    with later(let_in, lambda: proxy.connections >= 3):
        assert await door.run(pause_queue(live_queue.name)) is ResultCode.OK
    await door.aclose()


async def test_a_server_that_stays_away_is_reported_without_the_password(kind: str) -> None:
    port = free_port()
    door = open_store(kind, f"redis://user:secret-word@127.0.0.1:{port}/0", retry_s=0.05)

    for attempt in (door.run(pause_queue("line")), door.run_many([job_call("line", "x")]), door.ping()):
        with pytest.raises(StoreUnavailable) as told:
            await attempt
        assert "secret-word" not in str(told.value)
    await door.aclose()


async def test_a_server_that_does_not_answer_is_given_up_and_asked_again(
    kind: str, live_queue: LiveQueue, proxy: Proxy
) -> None:
    live_queue.add()
    door = open_store(kind, proxy.url(live_queue.url), retry_s=30.0, timeout_s=1.0)
    await door.run(get_queue(live_queue.name))
    proxy.mute = True
    seen = proxy.connections

    def speak() -> None:
        proxy.mute = False

    with later(speak, lambda: proxy.connections > seen):
        assert await door.run(pause_queue(live_queue.name)) in (ResultCode.OK, ResultCode.ALREADY_DONE)
    await door.aclose()


async def test_calls_on_connections_that_died_silently_are_sent_again(
    kind: str, live_queue: LiveQueue, proxy: Proxy
) -> None:
    """The timeout is longer than `retry_s`, as in the server."""
    live_queue.add()
    door = open_store(kind, proxy.url(live_queue.url), retry_s=0.1, timeout_s=1.5)
    await asyncio.gather(*(door.run(get_queue(live_queue.name)) for _ in range(12)))
    proxy.drop_open_connections()

    found = await asyncio.gather(*(door.run(get_queue(live_queue.name)) for _ in range(12)))

    assert {info.name for info in found} == {live_queue.name}
    await door.aclose()


async def test_one_timeout_replaces_all_idle_connections(kind: str, live_queue: LiveQueue, proxy: Proxy) -> None:
    live_queue.add()
    door = open_store(kind, proxy.url(live_queue.url), retry_s=0.0, timeout_s=1.5)
    await asyncio.gather(*(door.run(get_queue(live_queue.name)) for _ in range(12)))
    proxy.drop_open_connections()
    with pytest.raises(StoreUnavailable):
        await door.run(get_queue(live_queue.name))

    found = await asyncio.gather(*(door.run(get_queue(live_queue.name)) for _ in range(12)))

    assert {info.name for info in found} == {live_queue.name}
    await door.aclose()


async def test_a_read_only_server_is_waited_for(kind: str, own_queue: LiveQueue) -> None:
    own_queue.add()
    own_queue.raw.execute_command("REPLICAOF", "127.0.0.1", free_port())
    door = open_store(kind, own_queue.url, retry_s=30.0)

    before = refusals(own_queue.raw, "READONLY")
    with later(lambda: own_queue.raw.execute_command("REPLICAOF", "NO", "ONE"), lambda: refused(own_queue, before)):
        assert await door.run(pause_queue(own_queue.name)) is ResultCode.OK
    await door.aclose()


async def test_missing_replicas_are_waited_for(kind: str, own_queue: LiveQueue) -> None:
    own_queue.add()
    own_queue.raw.config_set("min-replicas-to-write", 1)
    door = open_store(kind, own_queue.url, retry_s=30.0)

    before = refusals(own_queue.raw, "NOREPLICAS")
    with later(
        lambda: own_queue.raw.config_set("min-replicas-to-write", 0), lambda: refused(own_queue, before, "NOREPLICAS")
    ):
        assert await door.run(pause_queue(own_queue.name)) is ResultCode.OK
    await door.aclose()


async def test_a_server_held_up_by_a_script_is_waited_for(kind: str, own_queue: LiveQueue) -> None:
    own_queue.add()
    own_queue.raw.config_set("busy-reply-threshold", 1)
    door = open_store(kind, own_queue.url, retry_s=30.0)
    endless = threading.Thread(target=run_for_ever, args=(own_queue.url,))
    endless.start()
    eventually_sync(lambda: is_busy(own_queue.raw))

    with later(own_queue.raw.script_kill, lambda: True):
        assert await door.run(pause_queue(own_queue.name)) is ResultCode.OK
    endless.join()
    own_queue.raw.config_set("busy-reply-threshold", 5000)
    await door.aclose()


async def test_a_defect_is_reported_and_not_tried_again(kind: str, live_queue: LiveQueue) -> None:
    live_queue.raw.set(live_queue.key("meta"), b"foreign")
    door = open_store(kind, live_queue.url, retry_s=3600.0)

    with pytest.raises(WrongKeyType, match=re.escape(live_queue.key("meta"))):
        await door.run(pause_queue(live_queue.name))

    live_queue.raw.delete(live_queue.key("meta"))
    await door.aclose()


async def test_a_plan_gets_an_error_at_the_call_that_failed(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.raw.set(live_queue.key("meta"), b"foreign")

    def plan() -> Plan[ResultCode]:
        try:
            return (yield from pause_queue(live_queue.name))
        except ScriptFault:
            live_queue.raw.delete(live_queue.key("meta"))
            return (yield from enqueue_job(new_job("work", queue=live_queue.name))).answer

    assert await door.run(plan()) is ResultCode.CREATED


async def test_one_failure_among_calls_sent_together_is_raised(door: AnyStore, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    healthy = job_call(live_queue.name, job_id)

    with pytest.raises(ScriptFault):
        await door.run_many([healthy, replace(healthy, args=()), healthy])


@pytest.mark.parametrize(
    ("error", "retryable", "told"),
    [
        (redis.exceptions.ConnectionError("Connection refused"), True, StoreUnavailable),
        (redis.exceptions.TimeoutError("Timeout reading"), True, StoreUnavailable),
        (redis.exceptions.BusyLoadingError("Redis is loading the dataset in memory"), True, StoreUnavailable),
        (redis.exceptions.ReadOnlyError("You can't write against a read only replica."), True, StoreReadOnly),
        (redis.exceptions.ResponseError("NOREPLICAS Not enough good replicas to write."), True, ReplicasUnavailable),
        (redis.exceptions.ResponseError("BUSY Redis is busy running a script."), True, StoreUnavailable),
        (redis.exceptions.TryAgainError("Multiple keys request during rehashing of slot"), True, StoreUnavailable),
        (redis.exceptions.ClusterDownError("CLUSTERDOWN The cluster is down"), True, StoreUnavailable),
        (redis.exceptions.MasterDownError("MASTERDOWN Link with MASTER is down"), True, StoreUnavailable),
        (redis.exceptions.ResponseError("UNBLOCKED force unblock from blocking operation"), True, StoreUnavailable),
        (redis.exceptions.ResponseError("Script killed by user with SCRIPT KILL."), True, StoreUnavailable),
        (OSError("no route"), True, StoreUnavailable),
        (redis.exceptions.AuthenticationError("invalid username-password pair"), False, StoreAccessDenied),
        (redis.exceptions.NoPermissionError("this user has no permissions"), False, StoreAccessDenied),
        (redis.exceptions.OutOfMemoryError("command not allowed when used memory > 'maxmemory'."), False, StoreFull),
        (redis.exceptions.ResponseError("MISCONF Redis is configured to save RDB snapshots"), False, StoreDiskFailing),
        (redis.exceptions.ResponseError("WRONGTYPE Operation against a key"), False, ScriptFault),
        (redis.exceptions.ResponseError("ERR unknown command"), False, ScriptFault),
    ],
    ids=lambda value: str(value)[:30],
)
def test_each_fault_of_redis_has_its_word_here(error: Exception, retryable: bool, told: type[Exception]) -> None:
    assert is_retryable(error) is retryable
    assert type(to_store_error(error)) is told


def refusals(client: redis.Redis, prefix: str) -> int:
    return int(client.info("errorstats").get(f"errorstat_{prefix}", {}).get("count", 0))


def refused(live_queue: LiveQueue, before: int, prefix: str = "READONLY") -> bool:
    return refusals(live_queue.raw, prefix) > before


def run_for_ever(url: str) -> None:
    with redis.Redis.from_url(url) as client, pytest.raises(redis.ResponseError):
        client.eval("while true do end", 0)


def is_busy(client: redis.Redis) -> bool:
    try:
        client.ping()
    except redis.ResponseError:
        return True
    return False


def test_a_refused_connection_is_described_without_the_number_of_its_error() -> None:
    error = redis.exceptions.ConnectionError("Error 111 connecting to redis:6379. Connection refused.")

    assert str(to_store_error(error)) == "Redis is not available: cannot connect to redis:6379. Connection refused."
