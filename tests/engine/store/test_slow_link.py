"""Large calls get the time that a slow link needs. Small calls still notice a silent Redis soon."""

import asyncio
import gc
import socket
import weakref
from contextlib import aclosing, suppress
from itertools import count

import pytest

from leaseforge.client.plans import store_timeouts
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.core.queries.jobs import job_call
from leaseforge.core.transitions.enqueue.calls import enqueue_call, enqueue_job
from leaseforge.model.errors import ReplicasUnavailable, StoreUnavailable
from leaseforge.model.validation import new_job
from leaseforge.store import connections, timeouts
from leaseforge.store.call import ReplicaWait, replicated
from leaseforge.store.timeouts import Timeouts
from tests.engine.store.any_store import open_store
from tests.support.proxy import Proxy, calls_of, every_third
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

MB = 1_000_000


def large_job(size, queue="line"):
    return new_job("work", b'"' + b"x" * size + b'"', queue=queue)


class Tries:
    """Makes tries of calls on a clock that jumps to the end of each."""

    def __init__(self, monkeypatch, *, timeout_s, limit_s, retry_s):
        self.now = 0.0
        monkeypatch.setattr(timeouts, "time", self)
        self.rules = Timeouts(timeout_s, limit_s, retry_s=retry_s)

    def monotonic(self):
        return self.now

    def timer(self, call, started_at=None):
        is_retry = started_at is not None
        return self.rules.timer_for(call, call.command(), started_at if is_retry else self.now, is_retry=is_retry)

    def time_out(self, call, started_at=None, *, answers_ping=True):
        """Returns the seconds until the try fails."""
        seconds = self.rules.timeout_s
        if timer := self.timer(call, started_at):
            with suppress(TimeoutError), timer:
                if answers_ping:
                    timer.note_ping()
                seconds = timer.seconds_left()
                raise TimeoutError
        self.now += seconds
        self.rules.note_timeout(call)
        return round(seconds, 1)

    def succeed(self, call, after_s):
        with self.timer(call):
            self.now += after_s


@pytest.fixture
def worker_tries(monkeypatch):
    return Tries(monkeypatch, timeout_s=3.0, limit_s=30.0, retry_s=0)


@pytest.mark.parametrize(
    ("timeout", "size", "seconds"),
    [(5, 100, [2.5, 2.5]), (5, 200_000, [2.8, 2.2]), (5, 12 * MB, [4, 1]), (30, 12 * MB, [21.7, 8.3]), (0, MB, [2.5])],
)
def test_a_clients_call_and_its_repeat_fit_into_its_timeout(monkeypatch, timeout, size, seconds):
    tries = Tries(monkeypatch, **store_timeouts(timeout))
    call = enqueue_call("line", [large_job(size // 20) for _ in range(20)])

    assert [tries.time_out(call, started_at) for started_at in (None, 0.0)[: len(seconds)]] == seconds


def test_a_server_repeats_a_large_enqueue_before_redis_can_remove_its_jobs(monkeypatch):
    tries = Tries(monkeypatch, timeout_s=2.5, limit_s=30.0, retry_s=2.0)
    call = enqueue_call("line", [large_job(MB) for _ in range(12)])

    assert [tries.time_out(call, started_at) for started_at in (None, 0.0)] == [4, 26]


def test_a_call_gets_time_for_the_large_calls_that_start_beside_it(monkeypatch):
    tries = Tries(monkeypatch, **store_timeouts(30))
    first, second = (tries.timer(enqueue_call("line", [large_job(MB)])) for _ in range(2))

    with first:
        alone_s = first.seconds_left()
        with second:
            assert first.seconds_left() == second.seconds_left() == pytest.approx(alone_s + 1.6, abs=0.01)
            assert tries.timer(job_call("line", "small")) is None


def test_each_repeat_of_a_workers_call_gets_twice_the_time_up_to_the_limit(worker_tries):
    assert [worker_tries.time_out(job_call("line", "a")) for _ in range(6)] == [3, 6, 12, 24, 30, 30]
    assert worker_tries.time_out(job_call("line", "b")) == 3
    assert worker_tries.time_out(enqueue_call("line", [large_job(MB)])) == 3


def test_a_repeat_gets_no_more_time_while_redis_is_silent(worker_tries):
    call = job_call("line", "a")

    assert [worker_tries.time_out(call, answers_ping=False) for _ in range(4)] == [3, 3, 3, 3]
    assert worker_tries.time_out(call) == 6


@pytest.mark.parametrize(("took_s", "pause_s", "next_s"), [(4, 0, 6), (0.1, 0, 3), (4, 61, 3)])
def test_a_call_keeps_its_time_only_while_it_is_slow(worker_tries, took_s, pause_s, next_s):
    call = job_call("line", "a")
    worker_tries.time_out(call)
    worker_tries.succeed(call, took_s)
    worker_tries.now += pause_s

    assert worker_tries.time_out(call) == next_s


async def test_large_calls_that_share_a_slow_link_succeed(kind, live_queue, proxy):
    proxy.bits_per_s = 20 * MB
    async with aclosing(open_store(kind, proxy.url(live_queue.url), retry_s=0.1, timeout_s=0.5)) as store:
        await asyncio.gather(*(store.run(enqueue_job(large_job(250_000, live_queue.name))) for _ in range(12)))

    assert len(live_queue.ready()) == 12


@pytest.mark.one_server
def test_the_rest_of_an_interrupted_call_is_not_sent_as_commands(live_queue, sync_store, monkeypatch):
    def close_after_first_part(_timer):
        if next(parts) == 1:
            sync_store.close()  # as another thread can
        return 5.0

    parts, key = count(), live_queue.key("stray")
    job = new_job("work", f"SET {key} 1\r\n".encode() * 5000, queue="line", content_type="text/plain")
    monkeypatch.setattr(timeouts.CallTimer, "seconds_left", close_after_first_part)

    with suppress(AttributeError):  # redis-py raises it for a connection that is closed while in use
        sync_store.run(enqueue_job(job))

    assert next(parts) > 1
    assert not live_queue.raw.exists(key)


async def test_a_large_call_is_freed_without_the_garbage_collector(door, live_queue):
    """It runs seldom, and a worker would keep megabytes for each call until then."""
    live_queue.add(delay_ms=1000)  # loads the script
    call = enqueue_call(live_queue.name, [large_job(40_000, live_queue.name)])
    reference = weakref.ref(call.read)
    gc.disable()
    try:
        await door.run(call)
        del call
        await eventually(lambda: reference() is None)
    finally:
        gc.enable()


async def test_a_large_replicated_call_reaches_its_wait(kind, live_queue, proxy):
    def plan():
        yield from replicated(enqueue_call(live_queue.name, [large_job(MB, live_queue.name)]), ReplicaWait.REQUIRED)

    live_queue.add()
    proxy.bits_per_s = 10 * MB
    async with aclosing(open_store(kind, proxy.url(live_queue.url), retry_s=0.1, timeout_s=0.5)) as store:
        with pytest.raises(ReplicasUnavailable, match="no replica confirmed"):
            await store.run(plan())


async def test_a_large_reply_arrives_in_a_repeat(kind, live_queue, proxy):
    job_id = live_queue.run(enqueue_job(large_job(MB, live_queue.name))).id
    proxy.bits_per_s = 10 * MB
    async with aclosing(open_store(kind, proxy.url(live_queue.url), retry_s=30.0, timeout_s=0.5)) as store:
        assert len((await store.run(job_call(live_queue.name, job_id))).payload) > MB


async def test_a_large_call_is_repeated_after_a_lost_reply_and_loads_its_script(kind, own_queue, own_server):
    with Proxy(own_server.port) as proxy:
        own_queue.raw.script_flush()
        proxy.holds = every_third(calls_of("enqueue"))  # the tries of a large call can arrive in different parts
        async with aclosing(open_store(kind, proxy.url(own_queue.url), **store_timeouts(4))) as store:
            await store.run(enqueue_job(large_job(40_000, own_queue.name)))

    assert proxy.held
    assert len(own_queue.ready()) == 1


async def test_a_call_that_is_too_large_for_the_link_names_its_size_and_time(kind, own_queue, own_server):
    with Proxy(own_server.port) as proxy:
        async with aclosing(open_store(kind, proxy.url(own_queue.url), **store_timeouts(1))) as store:
            proxy.bits_per_s = MB
            with pytest.raises(StoreUnavailable, match=r"no answer within [\d.]+ s to a call of 977 KiB\. The link"):
                await store.run(enqueue_call(own_queue.name, [large_job(MB, own_queue.name)]))


async def test_a_silent_redis_is_not_called_a_slow_link(kind, own_queue, own_server):
    with Proxy(own_server.port) as proxy:
        async with aclosing(open_store(kind, proxy.url(own_queue.url), **store_timeouts(1))) as store:
            proxy.mute = True
            with pytest.raises(StoreUnavailable, match="no answer in time"):
                await store.run(enqueue_call(own_queue.name, [large_job(40_000, own_queue.name)]))


def test_a_smaller_call_names_the_link_if_redis_answers_a_ping(worker_tries):
    call = enqueue_call("line", [large_job(40_000)])
    worker_tries.time_out(call)
    timer = worker_tries.timer(call)
    timer.note_ping()

    with pytest.raises(TimeoutError, match=r"39 KiB\. The link may be too slow"), timer:
        raise TimeoutError


async def test_a_large_call_crosses_the_link_once_although_redis_lacks_its_script(kind, own_queue, own_server):
    own_queue.raw.script_flush()
    with Proxy(own_server.port) as proxy:
        async with aclosing(open_store(kind, proxy.url(own_queue.url))) as store:
            await store.run(enqueue_call(own_queue.name, [large_job(MB, own_queue.name)]))

    assert len(own_queue.ready()) == 1
    assert proxy.requests.bytes < 1.2 * MB


@pytest.mark.parametrize("size", [100, 40_000])
async def test_a_smaller_call_does_not_send_its_script(kind, live_queue, proxy, size):
    loading, call = (enqueue_call(live_queue.name, [large_job(size, live_queue.name)]) for _ in range(2))
    live_queue.run(loading)

    async with aclosing(open_store(kind, proxy.url(live_queue.url))) as store:
        await store.run(call)

    assert proxy.requests.bytes < size + len(call.script.text)


@pytest.mark.parametrize("classes", [connections.BLOCKING, connections.ASYNCIO], ids=["blocking", "asyncio"])
@pytest.mark.parametrize(("url", "count"), [("redis://127.0.0.1:1", 1), ("sentinel://127.0.0.1:1/jobs", 2)])
def test_connections_send_keepalives(classes, url, count):
    client = connections.open_client(classes, parse_redis_url(url), timeout_s=1, connections=1)

    parts = connections.with_sentinels(client)

    assert len(parts) == count
    for part in parts:
        connection = part.connection_pool.make_connection()
        assert connection.socket_keepalive
        assert connection.socket_keepalive_options[socket.TCP_KEEPINTVL] == 5
