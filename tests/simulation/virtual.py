"""An event loop and a store on a virtual clock. The scripts run in a real Redis, but no time passes while they do."""

import asyncio
import selectors
from collections import defaultdict
from contextlib import suppress
from functools import cache

import hiredis

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.model.keys import queue_key
from leaseforge.store.async_store import WaitResult
from leaseforge.store.call import Call, Pipeline, take_wake_tokens_call
from leaseforge.store.connection_limit import ConnectionLimit
from leaseforge_worker.worker import CONNECTIONS
from tests.support.raw_client import raw_client

EPOCH_S = 1_900_000_000
"""The time of Redis when the virtual clock shows 0."""
JOB_S = 0.000025
"""A reply takes this much longer for each claimed job. Otherwise a worker could run empty tasks without limit."""


class _SkippingSelector(selectors.SelectSelector):
    now = 0.0

    def select(self, timeout=None):
        assert timeout is not None, "every task waits, and no timer is set"
        self.now += timeout
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """Jumps to the next timer instead of waiting for it."""

    def __init__(self):
        self.clock = _SkippingSelector()
        super().__init__(self.clock)

    def time(self):
        return self.clock.now


class VirtualRedis:
    """Runs scripts at the virtual time, and hands wake tokens to the waits in the order they began."""

    def __init__(self, url):
        self._client = raw_client(url)
        self._client.flushdb()
        self._connection = self._client.connection_pool.get_connection()
        self._load = cache(self._load)
        self._waits = defaultdict(dict)

    def close(self):
        self._client.connection_pool.release(self._connection)
        self._client.close()

    def run(self, work):
        """Runs a call or a plan at once."""
        if isinstance(work, Pipeline):
            return [self.run(call) for call in work.calls]
        if isinstance(work, Call):
            now_us = round((EPOCH_S + asyncio.get_running_loop().time()) * 1e6)
            reply = self._send("EVALSHA", self._load(work.script.text), *work.command(), now_us)
            self._hand_over_token(queue_of(work))
            return work.read(reply)
        reply = None
        try:
            while True:
                reply = self.run(work.send(reply))
        except StopIteration as end:
            return end.value

    async def pop_token(self, queues, timeout_s):
        """Does what BLPOP does."""
        for queue in queues:
            if not self._waits[queue] and self._send("RPOP", queue_key(queue, "wake")):
                return queue
        token = asyncio.get_running_loop().create_future()
        for queue in queues:
            self._waits[queue][token] = None
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await asyncio.shield(token)
            return token.result() if token.done() else None
        finally:
            for queue in queues:
                del self._waits[queue][token]

    def _hand_over_token(self, queue):
        token = next((token for token in self._waits[queue] if not token.done()), None)
        if token is not None and self._send("RPOP", queue_key(queue, "wake")):
            token.set_result(queue)

    def _load(self, text):
        assert text.count("redis.call('TIME')") == 1
        # Keys expire by the real clock. Read as seconds, their milliseconds outlast a run on a busy machine.
        text = text.replace("redis.call('TIME')", "{ 0, table.remove(ARGV) }").replace("'PX'", "'EX'")
        return self._client.script_load(text)

    def _send(self, *command):
        self._connection.send_packed_command([hiredis.pack_command(command)], check_health=False)
        return self._connection.read_response()


class DistantStore:
    """The store of one worker. `observe` gets each call, its reply and the time at which it left."""

    address = parse_redis_url("redis://127.0.0.1")
    concurrent_waits = 1
    timeout_s = 3.0

    def __init__(self, redis, *, round_trip_s, chance, observe):
        self._redis = redis
        self._round_trip_s = round_trip_s
        self._connections = ConnectionLimit(CONNECTIONS, 64, lambda: asyncio.sleep(0))
        self._chance = chance
        self._observe = observe

    async def run(self, work):
        if isinstance(work, Call):
            return (await self.run_many([work]))[0]
        if isinstance(work, Pipeline):
            return await self.run_many(work.calls)
        reply = None
        try:
            while True:
                reply = await self.run(work.send(reply))
        except StopIteration as end:
            return end.value

    async def run_many(self, calls):
        async with self._connections:
            sent_at = asyncio.get_running_loop().time()
            await self._travel()
            replies = [self._redis.run(call) for call in calls]
            for call, reply in zip(calls, replies, strict=True):
                self._observe(call, reply, sent_at)
            await self._travel(sum(len(getattr(reply, "claimed", ())) for reply in replies) * JOB_S)
        return replies

    async def take_wake_tokens(self, queues):
        return await self.run(take_wake_tokens_call(queues))

    async def wait(self, queues, *, timeout_s):
        await self._travel()
        queue = await self._redis.pop_token(queues, timeout_s)
        await self._travel()
        return queue

    async def run_after_wait(self, queue, calls, *, timeout_s):
        loop = asyncio.get_running_loop()
        await self._travel()
        began = loop.time()
        await self._redis.pop_token([queue], timeout_s)
        waited_s, results = loop.time() - began, []
        for call in calls:
            results.append(self._redis.run(call))
            self._observe(call, results[-1], loop.time())
        await self._travel(len(results[-1].claimed) * JOB_S)
        return WaitResult(results, waited_s)

    async def _travel(self, extra_s=0.0):
        await asyncio.sleep(self._round_trip_s / 2 * self._chance.uniform(0.95, 1.05) + extra_s)


def queue_of(call):
    return call.keys[0][1].partition("{")[2].partition("}")[0]
