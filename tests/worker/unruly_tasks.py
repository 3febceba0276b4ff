"""Ordinary Python that is hard on a worker. Most kinds exist as `def`, `async def` and isolated task."""

import asyncio
import inspect
import logging
import multiprocessing
import os
import sys
import threading
import time
from datetime import datetime, tzinfo

from leaseforge import Interrupted, PermanentFailure, Retry, task

EXPECTED = {}
"""For each job type: the kind of error with which it is dead, or None if it completes."""
TASKS = []


def unruly(error_kind, *, modes=("def", "async", "isolated"), **options):
    def register(function):
        is_async = inspect.iscoroutinefunction(function)

        async def on_loop(ctx):
            return function(ctx)

        for mode in modes:
            if mode == "def" and is_async:
                continue
            name = f"{function.__name__}_{mode}"
            body = on_loop if mode == "async" and not is_async else function
            made = task(name=name, max_attempts=1, isolate=mode == "isolated", **options)(body)
            globals()[name], EXPECTED[name] = made, error_kind
            TASKS.append(made)
        return function

    return register


@unruly(None)
def healthy(ctx):
    return "ok"


@unruly(None)
async def healthy_in_thread(ctx):
    return await asyncio.to_thread(str, "ok")


@unruly("SystemExit")
def exits(ctx):
    sys.exit(2)


@unruly("GeneratorExit")
def closes(ctx):
    raise GeneratorExit


async def raise_soon(error):
    await asyncio.sleep(0)
    raise error


@unruly("SystemExit")
async def exits_in_gather(ctx):
    await asyncio.gather(raise_soon(SystemExit(2)), asyncio.sleep(0))


@unruly("KeyboardInterrupt")
async def interrupts_in_group(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(raise_soon(KeyboardInterrupt()))


@unruly("PermanentFailure")
async def fails_in_group(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(raise_soon(PermanentFailure("no")))


@unruly(None)
async def stops_the_loop(ctx):
    asyncio.get_running_loop().stop()
    await asyncio.sleep(0.001)


class BrokenZone(tzinfo):
    def utcoffset(self, moment):
        raise SystemExit("no offset")


@unruly("bad_result")
def returns_broken_time(ctx):
    return datetime(2026, 1, 1, tzinfo=BrokenZone())


@unruly("BrokenRetry")
def raises_broken_error(ctx):
    error = type("BrokenRetry", (Retry,), {})()
    error.after = "soon"
    raise error


@unruly("BadInput")
def enqueues_changed_job(ctx):
    job = TASKS[0].job()
    job.at = datetime(2030, 1, 1)
    ctx.enqueue(job)


@unruly(None)
def uses_a_pool(ctx):
    with multiprocessing.get_context("fork").Pool(2) as pool:
        return pool.map(abs, [-1, -2])


@unruly(None)
def terminates_a_fork(ctx):
    process = multiprocessing.get_context("fork").Process(target=time.sleep, args=(600,))
    process.start()
    process.terminate()
    process.join()


@unruly(None)
def exits_in_a_fork(ctx):
    if (pid := os.fork()) == 0:
        sys.exit(3)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 3


@unruly("timeout", modes=("def", "isolated"), timeout=0.05)
def never_looks(ctx):
    try:
        while True:
            time.sleep(0.01)
    except Interrupted as error:
        print(f"{ctx.job.type} cleaned up after {error.reason}")
        raise


LOCK = threading.Lock()
LOGGER = logging.Logger("shared")
LOGGER.addHandler(logging.FileHandler(os.devnull, delay=True))


@unruly(None, modes=("def",))
def healthy_with_shared_objects(ctx):
    with LOCK:
        LOGGER.warning("text")


@unruly("timeout", modes=("def",), timeout=0.05)
def times_out_in_shared_objects(ctx):
    while True:
        healthy_with_shared_objects(ctx)
        time.sleep(0.001)


@unruly("timeout", modes=("def", "isolated"), timeout=0.05)
def swallows_everything(ctx):
    for _ in range(2):
        try:
            time.sleep(600)
        except BaseException:
            continue


@unruly("timeout", timeout=0.05)
async def blocks_in_thread(ctx):
    await asyncio.to_thread(time.sleep, 600)


@task(timeout=0.05, max_attempts=1)
async def blocks_the_loop(ctx):
    time.sleep(600)


@task
async def freezes_the_loop(ctx):
    async def block():
        print("blocks the loop", flush=True)
        time.sleep(600)

    await asyncio.gather(block())


@task
async def cancels_all_tasks(ctx):
    for other in asyncio.all_tasks() - {asyncio.current_task()}:
        other.cancel()


@task
def process_id(ctx, mebibytes: int = 0):
    TASKS.append(b"x" * (mebibytes << 20))
    return os.getpid()
