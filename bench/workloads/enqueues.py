"""Enqueues jobs one by one, from many callers, and in bulk. The baseline calls the Lua script directly."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any

import redis.asyncio

from bench.harness.measuring import Figures, Meter, Workload
from bench.harness.server import QUEUE, Bench
from bench.workloads.filling import PAYLOAD, check_enqueued
from leaseforge import AsyncClient, Client
from leaseforge.core.transitions.enqueue.calls import enqueue_call, register_queue
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.validation import new_job
from leaseforge.store.scripts import SCRIPTS

CALLERS = 64


@dataclass(frozen=True, slots=True)
class EnqueueOneByOne:
    """`Client.enqueue` in a loop."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        with Client(bench.url) as client:
            client.enqueue("nothing", PAYLOAD, queue=QUEUE)
            meter = Meter(bench)
            for _ in range(jobs):
                client.enqueue("nothing", PAYLOAD, queue=QUEUE)
            figures = meter.stop(jobs)
        check_enqueued(bench, jobs + 1)
        return figures


@dataclass(frozen=True, slots=True)
class ScriptOneByOne:
    """EVALSHA in a loop."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        sha = _loaded(bench)
        commands = list(_commands(jobs, 1))
        meter = Meter(bench)
        for words in commands:
            bench.raw.evalsha(sha, *words)
        figures = meter.stop(jobs)
        check_enqueued(bench, jobs)
        return figures


@dataclass(frozen=True, slots=True)
class EnqueueConcurrently:
    """Several callers of one `AsyncClient`."""

    callers: int = CALLERS

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        figures = asyncio.run(self._measure(bench, jobs))
        check_enqueued(bench, jobs + self.callers)
        return figures

    async def _measure(self, bench: Bench, jobs: int) -> Figures:
        async with AsyncClient(bench.url) as client:

            async def enqueue_one(_: int) -> None:
                await client.enqueue("nothing", PAYLOAD, queue=QUEUE)

            await from_callers(enqueue_one, iter(range(self.callers)), callers=self.callers)
            meter = Meter(bench)
            await from_callers(enqueue_one, iter(range(jobs)), callers=self.callers)
            return meter.stop(jobs)


@dataclass(frozen=True, slots=True)
class ScriptConcurrently:
    """64 callers of redis-py's asyncio client, each with its own connection."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        figures = asyncio.run(self._measure(bench, jobs))
        check_enqueued(bench, jobs + CALLERS)
        return figures

    async def _measure(self, bench: Bench, jobs: int) -> Figures:
        sha = _loaded(bench)
        commands = _commands(jobs + CALLERS, 1)
        first, rest = list(islice(commands, CALLERS)), list(commands)
        async with redis.asyncio.Redis.from_url(bench.url) as client:

            async def send(words: list[Any]) -> None:
                await client.evalsha(sha, *words)

            await from_callers(send, iter(first))
            meter = Meter(bench)
            await from_callers(send, iter(rest))
            return meter.stop(jobs)


@dataclass(frozen=True, slots=True)
class EnqueueInBulk:
    """`Client.enqueue_many` with 1,000 jobs per call."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        with Client(bench.url) as client:
            client.enqueue("nothing", PAYLOAD, queue=QUEUE)
            meter = Meter(bench)
            for start in range(0, jobs, MAX_BULK):
                size = min(MAX_BULK, jobs - start)
                client.enqueue_many([new_job("nothing", PAYLOAD, queue=QUEUE) for _ in range(size)])
            figures = meter.stop(jobs)
        check_enqueued(bench, jobs + 1)
        return figures


@dataclass(frozen=True, slots=True)
class ScriptInBulk:
    """EVALSHA with 1,000 jobs per call."""

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs."""
        sha = _loaded(bench)
        commands = list(_commands(jobs, MAX_BULK))
        meter = Meter(bench)
        for words in commands:
            bench.raw.evalsha(sha, *words)
        figures = meter.stop(jobs)
        check_enqueued(bench, jobs)
        return figures


def _loaded(bench: Bench) -> str:
    """Loads the script, registers the queue, and returns the SHA of the script."""
    with Client(bench.url) as client:
        client.run(register_queue(QUEUE))
    script = SCRIPTS.load("enqueue_plain")
    bench.raw.script_load(script.text)
    return script.sha


def _commands(jobs: int, batch: int) -> Iterator[list[Any]]:
    for start in range(0, jobs, batch):
        size = min(batch, jobs - start)
        yield enqueue_call(QUEUE, [new_job("nothing", PAYLOAD, queue=QUEUE) for _ in range(size)]).command()


async def from_callers(send: Callable[[Any], Awaitable[None]], work: Iterator[Any], *, callers: int = CALLERS) -> None:
    """Distributes the work over several concurrent callers."""

    async def caller() -> None:
        for item in work:
            await send(item)

    async with asyncio.TaskGroup() as group:
        for _ in range(callers):
            group.create_task(caller())


ENQUEUES = (
    Workload("enqueue, one by one", EnqueueOneByOne(), ScriptOneByOne(), share=0.1),
    Workload("enqueue, 64 callers", EnqueueConcurrently(), ScriptConcurrently(), share=0.2),
    Workload("enqueue, in bulk", EnqueueInBulk(), ScriptInBulk()),
)
