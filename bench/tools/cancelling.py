"""Measures how soon cancelled jobs stop, and what cancelling many workflows costs Redis.

`python -m bench.tools.cancelling [--workflows N] [--workers N] [--rounds N]`. To compare with another release, run this
file with the Python of its checkout, in that folder.
"""

import asyncio
import logging
import statistics
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import click
import structlog

from bench.harness.server import QUEUE, Bench, bench_server
from leaseforge import AsyncClient, AsyncSteps, Worker, named_job, task
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.model.keys import queue_key
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children
from tests.support.waiting import eventually

_CHILDREN = "children"
"""No worker serves this queue."""
_REPORT_S = 11.0
"""After this time each worker has reported again, and knows how many others there are."""
_times: asyncio.Queue[float] = asyncio.Queue()


@task(queue=QUEUE)
async def nested(depth: int) -> None:
    """Waits for a child. At depth 0 it reports when it starts and when it stops."""
    if depth:
        await AsyncSteps().call("child", named_job("nested", {"depth": depth - 1}, queue=QUEUE))
        return
    try:
        _times.put_nowait(time.monotonic())
        await asyncio.Event().wait()
    finally:
        _times.put_nowait(time.monotonic())


@asynccontextmanager
async def running_workers(bench: Bench, count: int) -> AsyncIterator[None]:
    """They share this process, but each has its own connections."""
    workers = [Worker([nested], redis_url=bench.url, queues=QUEUE) for _ in range(count)]
    async with asyncio.TaskGroup() as group:
        for worker in workers:
            group.create_task(worker.run())
            await eventually(lambda: worker.is_claiming, within_s=60)  # noqa: B023 -- called at once
        await asyncio.sleep(_REPORT_S if count > 1 else 1)
        yield
        for worker in workers:
            worker.ask_to_stop()


async def print_stop_times(bench: Bench, rounds: int) -> None:
    """Prints the time from the call of `cancel` to the `finally` of the task."""
    async with AsyncClient(bench.url) as client:
        for depth, name in enumerate(("job", "child")):
            times_ms = []
            for _ in range(rounds):
                job = await client.enqueue(nested.job(depth))
                await _times.get()
                await asyncio.sleep(0.1)
                started = time.monotonic()
                await client.cancel(job)
                times_ms.append((await _times.get() - started) * 1000)
            print(f"  {name} stops after {statistics.median(times_ms):,.1f} ms, at most {max(times_ms):,.1f} ms")


def add_workflows(queue: LiveQueue, count: int) -> None:
    """Stores jobs that each wait for one child."""
    for _ in range(count):
        start_children(queue, start(queue), [_CHILDREN])
    while queue.run(forward_follow_ups(QUEUE, limit=200)).left:
        continue


async def print_bulk_cost(bench: Bench, queue: LiveQueue, count: int) -> None:
    """Prints the work of Redis from the start of a bulk operation until all children are cancelled."""
    runner = Runner(queue)
    operation = await asyncio.to_thread(lambda: runner.start(runner.collect(runner.create("cancel"))))
    bench.raw.config_resetstat()
    before, started = bench.raw.info("cpu"), time.monotonic()
    await asyncio.to_thread(runner.finish, operation)
    counts = queue_key(_CHILDREN, "counts")
    await eventually(lambda: int(bench.raw.hget(counts, "cancelled") or 0) == count, within_s=600, every_s=0.1)
    after = bench.raw.info("all")
    cpu_s = sum(after[name] - before[name] for name in ("used_cpu_sys", "used_cpu_user"))
    scripts, messages = (after.get(f"cmdstat_{name}", {}).get("calls", 0) for name in ("evalsha", "publish"))
    print(f"  {count:,} workflows: {time.monotonic() - started:.1f} s")
    print(f"  Redis: {cpu_s:.2f} s of CPU, {scripts:,} scripts, {messages:,} messages")


async def measure(workflows: int, workers: int, rounds: int) -> None:
    """Measures with one worker, and then with many."""
    with bench_server() as bench, LiveQueue(bench.url, QUEUE) as queue:
        print("1 worker")
        async with running_workers(bench, 1):
            await print_stop_times(bench, rounds)
        add_workflows(queue, workflows)
        print(f"{workers} workers")
        async with running_workers(bench, workers):
            await print_bulk_cost(bench, queue, workflows)
            await print_stop_times(bench, rounds)


@click.command()
@click.option("--workflows", default=10_000, show_default=True)
@click.option("--workers", default=100, show_default=True)
@click.option("--rounds", default=20, show_default=True, help="cancellations for each time")
def main(workflows: int, workers: int, rounds: int) -> None:
    """Measure cancellations."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    asyncio.run(measure(workflows, workers, rounds))


if __name__ == "__main__":
    main()
