"""A task for each kind of job that a bulk operation meets. They write their effects to a file, outside Redis.

Most make some progress, and then wait an hour until the test opens the gate and runs them again.
"""

import asyncio
import os
from pathlib import Path

from leaseforge import AsyncSteps, Continue, PermanentFailure, Retry, StepFailed, current_context, task

HOUR = 3600


def note(*words):
    with Path(os.environ["EFFECTS"]).open("a") as file:
        file.write(" ".join(map(str, (current_context().job.queue, *words))) + "\n")


def is_set(flag):
    return Path(os.environ["EFFECTS"]).with_name(flag).exists()


def finish(name):
    if is_set("broken"):
        raise PermanentFailure("broken")
    if not is_set("gate"):
        note(name, "waits")
        raise Retry(after=HOUR, counts=False)
    note(name, "ends")


async def wait_for(flag):
    while not is_set(flag):
        await asyncio.sleep(0.01)


@task(queue="main")
async def pages(page: int = 1):
    if page < 3:
        note("pages", page)
        return Continue(payload={"page": page + 1})
    finish("pages")


@task(queue="main")
async def polling():
    if current_context().attempt < 3 and not is_set("gate"):
        raise Retry(after=0, counts=False)
    finish("polling")


@task(queue="main", max_attempts=0, retry_delay=0.01, max_retry_delay=0.01)
async def retries():
    if current_context().attempt < 3 and not is_set("gate"):
        raise ConnectionError("down")
    finish("retries")


@task(queue="main")
async def workflow():
    steps = AsyncSteps()
    await steps.run("charge", note, "workflow", "charge")
    await steps.sleep("nap", 0.01)
    finish("workflow")


@task(queue="side")
async def child(name: str):
    if name.startswith("quick"):
        note(name, "ends")
    else:
        finish(name)


@task(queue="main")
async def parent(names: list[str]):
    await AsyncSteps().map("all", [child.job(name) for name in names])
    note("parent", "ends")


@task(queue="main")
async def plain(name: str):
    finish(name)


@task(queue="main", key="limited", key_limit=1)
async def blocker():
    await wait_for("unblock")


@task(queue="main")
async def runaway(page: int = 1):
    note("runaway", page)
    return Continue(payload={"page": page + 1})


@task(queue="side")
async def busy(name: str):
    note(name, "starts")
    await wait_for("gate")
    note(name, "ends")


@task(queue="main")
async def busy_parent(count: int, key_limit: int):
    limits = {"key": "children", "key_limit": key_limit} if key_limit else {}
    await AsyncSteps().map("all", [busy.using(**limits).job(f"child-{number}") for number in range(count)])


@task(queue="main", key="acme", ordered=True)
async def event(number: int):
    if is_set("broken"):
        raise PermanentFailure("abcdefghij"[number // 10] * 3)
    await wait_for("gate")
    note("event", number)
    await asyncio.sleep(0.005)


@task(queue="main", key="acme", ordered=True, max_attempts=0, retry_delay=0.05, max_retry_delay=0.05)
async def parse_event(number: str):
    note("event", int(number))


@task(queue="main", key=lambda key: key, ordered=True, retry_delay=0.01)
async def slow_event(key: str, number: int, part: int = 1):
    note(key, number)
    if is_set("gate"):
        return
    await asyncio.sleep(0.3)
    if number % 7 == 0 and current_context().attempt == 1:
        raise ConnectionError("down")
    if number % 5 == 0 and part == 1:
        return Continue(payload={"key": key, "number": number, "part": 2})


@task(queue="main")
async def long_import(page: int = 1):
    if not is_set("gate"):
        return Continue(payload={"page": page + 1}, after=0.2)


@task(queue="main", max_attempts=0, retry_delay=0.2, max_retry_delay=0.2)
async def outage():
    if not is_set("gate"):
        raise ConnectionError("down")


@task(queue="side")
async def fragile_child(number: int):
    if not is_set("gate"):
        await asyncio.sleep(0.05)
        raise Retry(after=1, counts=False) if current_context().attempt % (3 * number) else PermanentFailure("broken")


@task(queue="main")
async def fragile_parent():
    await AsyncSteps().map("all", [fragile_child.job(number) for number in (1, 2, 3)])


@task(queue="main")
async def relative(family: str, queues: list[str], width: int = 1):
    """Has `width` children in the first of `queues`, their children in the next, and so on. The leaves wait."""
    note(family, "starts")
    if not queues:
        if is_set("broken"):
            raise PermanentFailure("broken")
        if not is_set("shipping"):
            raise Retry(after=HOUR, counts=False)
        note(family, "ships")
        return
    children = [relative.using(queue=queues[0], tags=[family]).job(family, queues[1:], width)] * width
    try:
        await AsyncSteps().map("all", children)
    except StepFailed:
        note(family, "refunds")


def apply_event(number: int, fails: str = ""):
    if fails:
        raise PermanentFailure("bad event") if fails == "for good" else ValueError("bad event")
    note("event", number)


BLOCKING = {"queue": "main", "key": "acme", "ordered": True, "max_attempts": 0, "retry_delay": 0.05}
typed_event = task(name="typed_event", max_retry_delay=0.05, **BLOCKING)(apply_event)
isolated_event = task(name="isolated_event", max_retry_delay=0.05, isolate=True, **BLOCKING)(apply_event)
