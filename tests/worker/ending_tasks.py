"""Tasks that wait until the test has stopped them, and then end in the way that their job names."""

import asyncio
import time
from contextlib import suppress
from pathlib import Path

import leaseforge
from leaseforge import AsyncSteps, PermanentFailure, Retry, Steps, current_context, task


def may_end(ending, folder):
    """The test creates `go` if the task is not to wait for a stop request."""
    Path(folder, "started").touch()
    return Path(folder, "go").exists() or (ending != "never looks" and current_context().cancelled)


def end(ending, folder):
    if ending not in ("returns", "returns a value", "never looks"):
        current_context().enqueue("follow-up")
    payload = {"ending": "next", "folder": folder}
    match ending:
        case "returns a value":
            return 54
        case "raises":
            raise ConnectionError
        case "Retry":
            raise Retry(after=3600)
        case "PermanentFailure":
            raise PermanentFailure
        case "snooze":
            raise Retry(after=3600, counts=False)
        case "Retry, other payload" | "snooze, other payload":
            raise Retry(after=3600, payload=payload, counts=ending.startswith("Retry"))
        case "Continue":
            return leaseforge.Continue(after=3600, payload=payload)


@task(retry_delay=3600)
def thread(ending: str, folder: str):
    while not may_end(ending, folder):
        time.sleep(0.002)
    if ending == "reaches a wait":
        Steps().sleep("nap", 3600)
    return end(ending, folder)


@task(retry_delay=3600)
async def coroutine(ending: str, folder: str):
    with suppress(asyncio.CancelledError):
        while not may_end("never looks", folder):
            await asyncio.sleep(0.002)
    if ending == "reaches a wait":
        await AsyncSteps().sleep("nap", 3600)
    return end(ending, folder)


@task(retry_delay=3600, isolate=True)
def child(ending: str, folder: str):
    return thread(ending, folder)


@task(retry_delay=3600, isolate=True)
async def child_coroutine(ending: str, folder: str):
    return await coroutine(ending, folder)
