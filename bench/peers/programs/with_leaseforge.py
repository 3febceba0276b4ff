"""Leaseforge with default settings. The worker runs as in `leaseforge worker`."""

import logging
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import structlog

from bench.peers.programs import protocol
from bench.peers.programs.protocol import STEPS, Command, Payload
from leaseforge import App, AsyncClient, AsyncSteps, Client, Context, JobOptions, Steps, named_job, task
from leaseforge.tasks.registry import Registry
from leaseforge_worker.main import run_worker
from leaseforge_worker.settings import program_settings

URL = sys.argv[1]


@task(name="succeed")
async def _succeed(_ctx: Context, payload: Payload) -> None:
    protocol.succeed(payload)


@task(name="fail", max_attempts=2, retry_delay=0.001, max_retry_delay=0.001)
async def _fail(_ctx: Context, payload: Payload) -> None:
    protocol.fail(payload)


def _step(number: int) -> int:
    return number


async def _async_step(number: int) -> int:
    return number


@task(name="steps")
def _steps(ctx: Context, payload: Payload) -> None:
    steps = Steps(ctx)
    for number in range(STEPS):
        steps.run(f"step {number}", _step, number)
    protocol.succeed(payload)


@task(name="async_steps")
async def _async_steps(ctx: Context, payload: Payload) -> None:
    steps = AsyncSteps(ctx)
    for number in range(STEPS):
        await steps.run(f"step {number}", _async_step, number)
    protocol.succeed(payload)


def _enqueue(command: Command) -> object:
    enqueue = _enqueue_concurrently if command.name == "concurrently" else _enqueue_blocking
    return enqueue(command)


def _enqueue_blocking(command: Command) -> None:
    with Client(URL) as client:
        if command.name == "in_bulk":
            options = JobOptions(queue="bench", delay=command.delay) if command.delay else JobOptions(queue="bench")
            for chunk in command.chunks():
                client.enqueue_many(named_job(command.task, payload, **options) for payload in chunk)
        else:
            for payload in command.payloads():
                client.enqueue(command.task, payload, queue="bench")


async def _enqueue_concurrently(command: Command) -> None:
    async with AsyncClient(URL) as client:
        await command.send_each(lambda payload: client.enqueue(command.task, payload, queue="bench"))


def _work(command: Command) -> None:
    settings = program_settings(
        redis_url=URL,
        queues="bench",
        concurrency=command.concurrency,
        batch_size=command.batch,
        metrics_address="off",
        log_level="error",
    )
    run_worker(settings, Registry([_succeed, _fail, _steps, _async_steps], app=App(lifespan=_without_logs)))


@asynccontextmanager
async def _without_logs() -> AsyncIterator[None]:
    """Turns logging off, as for all peers."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    yield


protocol.serve(_enqueue, _work)
