"""The tasks with steps that write the dumps, and later continue them. They use only what b508b056 has.

Each step appends its name to the file STEP_LEDGER. While a dump is written, STEP_FAULTS makes some steps fail or hang.
"""

import asyncio
import os
from datetime import timedelta
from pathlib import Path

from leaseforge import AsyncSteps, PermanentFailure, StepFailed, Steps, StepTimeout, current_context, task

SOON = timedelta(minutes=5)
"""Still to come when a dump is saved, and past when it is loaded."""
LATE = timedelta(days=300)


def note(entry: str) -> str:
    with Path(os.environ["STEP_LEDGER"]).open("a") as ledger:
        ledger.write(entry + "\n")
    return entry


async def work(name: str, fault: str) -> str:
    if "STEP_FAULTS" in os.environ:
        if fault == "hang":
            current_context().progress(50)
            await asyncio.sleep(3600)
        if fault in ("die", "fail"):
            raise PermanentFailure("declined") if fault == "die" else ConnectionError("down")
    return note(f"{name}: work")


@task(queue="flows", retry_delay=SOON, max_retry_delay=SOON)
async def part(name: str, fault: str = "") -> str:
    steps = AsyncSteps()
    await steps.run("before", note, f"{name}: before")
    if fault == "wait":
        await steps.wait_for("go", timeout=LATE)
    await steps.run("work", work, name, fault)
    return name


@task(queue="flows")
def trip(kind: str) -> object:
    steps = Steps()
    steps.run("before", note, f"{kind}: before")
    answer = wait(steps, kind)
    steps.run("after", note, f"{kind}: after")
    return answer


def wait(steps: Steps, kind: str) -> object:
    match kind:
        case "sleep" | "long-sleep":
            return steps.sleep("wait", SOON if kind == "sleep" else LATE)
        case "signal" | "unstarted":
            return steps.wait_for("wait", str, timeout=LATE)
        case "early":
            return [steps.wait_for(name, str, timeout=LATE) for name in ("wait", "second")]
        case "timeout":
            try:
                return steps.wait_for("wait", str, timeout=SOON)
            except StepTimeout:
                return "too late"
        case "approval":
            return steps.approval("wait", "Ship it?", timeout=LATE).approved
        case "call":
            return steps.call("wait", part.job("called", "wait"), timeout=LATE)
        case "dead-parent":
            return steps.map("wait", [part.job("good"), part.job("bad", "die")], timeout=LATE)
    results = steps.map("wait", list(children().values()), timeout=LATE, return_exceptions=True)
    return ["failed" if isinstance(result, StepFailed) else result for result in results]


def children() -> dict[str, object]:
    """A child for each state. No worker serves `flows-idle` while a dump is written."""
    idle = part.using(queue="flows-idle")
    return {
        "completed": part.job("completed"),
        "dead": part.job("dead", "die"),
        "retrying": part.job("retrying", "fail"),
        "waiting": part.job("waiting", "wait"),
        "running": part.using(queue="flows-stuck").job("running", "hang"),
        "scheduled": part.using(delay=SOON).job("scheduled"),
        "ready": idle.job("ready"),
        "cancelled": idle.job("cancelled"),
        "deleted": idle.job("deleted"),
    }
