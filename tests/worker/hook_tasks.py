"""Tasks that end badly in the way that their argument names. Child processes import them."""

import os
import signal
import time

from leaseforge import JobFailure, PermanentFailure, Steps, current_context, task
from leaseforge.model.limits import MAX_RESULT_BYTES

calls: list[tuple[str, JobFailure | None]] = []


@task(queue="hooks")
def record(way: str = "scheduled") -> None:
    calls.append((way, current_context().failure))


@task(on_failure=record, max_attempts=2, retry_delay=0, retry_on=OSError)
def work(way: str = "scheduled") -> object:
    match way:
        case "completed":
            return None
        case "retried":
            raise OSError("down")
        case "permanent":
            raise PermanentFailure("no")
        case "parent":
            return Steps().call("child", work.job("child"))
        case "approval":
            return Steps().approval("review", "Send?", timeout=0.01)
        case "large result":
            return "x" * (MAX_RESULT_BYTES + 1)
        case "bad result":
            return object()
        case "timeout" | "cancelled":
            while not current_context().cancelled:
                time.sleep(0.01)
    raise ValueError(way)


@task(on_failure=record, isolate=True, max_attempts=1, retry_delay=0, memory_mb=50)
def isolated(way: str = "scheduled") -> None:
    if way == "killed":
        os.kill(os.getpid(), signal.SIGKILL)
    bytearray(500 << 20)
