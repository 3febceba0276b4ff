"""Makes a test's own Redis short of memory."""

from collections.abc import Sequence
from typing import Any

from leaseforge.core.transitions.claim.leases import log_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.claim import Claim
from leaseforge.model.states import ResultCode
from tests.support.audit import MEMORY_CHECKS
from tests.support.live_queue import LiveQueue, settlement

BALLAST = 20_000_000
"""Bytes of another key, so that scripts and connections hardly change the share that is used."""
MESSAGE = "the provider refused the connection, and the rest of this message does not fit into the record"
TRACEBACK = "Traceback (most recent call last):\n" + '  File "shop.py", line 1, in charge\n' * 150
TRACEBACK += f"json.decoder.JSONDecodeError: {MESSAGE}\n"
DROPPED = "(traceback dropped: Redis was short of memory)\njson.decoder.JSONDecodeError\n"
ERROR = {"error_kind": "JSONDecodeError", "error_message": MESSAGE, "traceback": TRACEBACK}


def fill_to(queue: LiveQueue, share: float) -> None:
    """Sets `maxmemory` so that this share is used, and makes the queue look at it again."""
    if not queue.raw.exists("ballast"):
        queue.raw.setrange("ballast", BALLAST, b"x")
    queue.raw.hdel(queue.key("meta"), *MEMORY_CHECKS)
    queue.raw.config_set("maxmemory", int(queue.raw.info("memory")["used_memory"] / share))


def sweep_all(queue):
    """Sweeps as a worker does, until nothing is left to do."""
    while queue.sweep().full:
        pass


def write_log(queue: LiveQueue, claim: Claim, *lines: str) -> ResultCode:
    return queue.run(log_call(queue.name, claim.id, claim.token, first=1, lines=lines))


def fail(
    queue: LiveQueue, jobs: int, *, times: int, dies: bool = True, lines: Sequence[str] = (), **details: Any
) -> list[str]:
    """Enqueues jobs and lets each fail. Returns their ids."""
    ids = queue.add_many(jobs)
    for _ in range(times):
        queue.make_due(*ids)
        claims = queue.claim(jobs)
        for claim in claims if lines else ():
            write_log(queue, claim, *lines)
        ends = ERROR | {"max_attempts": times if dies else 0, "delay_ms": 600_000} | details
        queue.exchange(0, [settlement(claim, Outcome.FAIL, **ends) for claim in claims])
    return ids


def complete(queue, jobs, **details):
    """Stores completed jobs of 20 KB that ended minutes ago. Returns their ids, oldest first."""
    ids = [queue.add(payload=b'"' + b"x" * 20_000 + b'"') for _ in range(jobs)]
    queue.exchange(0, [settlement(claim, Outcome.COMPLETE, result=b"1", **details) for claim in queue.claim(jobs)])
    for number, job_id in enumerate(ids):
        queue.age("completed", [job_id], 600_000 - 1000 * number)
    return ids
