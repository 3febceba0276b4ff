"""Follows a job that an operator has moved to another queue."""

import time
from collections.abc import Callable

from leaseforge.core.queries.find_queues import find_queues_with
from leaseforge.model.errors import JobNotFound
from leaseforge.model.names import is_job_id
from leaseforge.store.call import Call, Pause, Pipeline, Plan, script_call

ARRIVAL_TIMEOUT_S = 10.0
ARRIVAL_PAUSE_S = 0.25


def follow_job[T](
    plan: Callable[..., Plan[T]], job_id: str, queue: str | None, timeout_s: float = ARRIVAL_TIMEOUT_S
) -> Plan[T]:
    """Runs `plan(job_id, queue=queue)`, and again in the job's new queue if it was moved.

    Raises JobNotFound, or TimeoutError if the job is still between two queues after `timeout_s`.
    """
    deadline = time.monotonic() + timeout_s
    origin, tried = queue, set[str]()
    while True:
        try:
            return (yield from plan(job_id, queue=queue))
        except JobNotFound:
            queue = (yield from _find_new_queue(job_id, origin, deadline)) if is_job_id(job_id) else None
            if queue is None or queue in tried:
                raise
            tried.add(queue)


def _find_new_queue(job_id: str, origin: str | None, deadline: float) -> Plan[str | None]:
    # Queues are not read at the same instant, so one pass can miss a job that is just arriving.
    misses = 0
    while misses < 2:
        names = yield from find_queues_with(f"job:{job_id}", "outbox")
        replies = yield from Pipeline([read_move_call(name, job_id) for name in names])
        for name, (earlier, _) in zip(names, replies, strict=True):
            if earlier and (origin is None or origin in earlier):
                return name
        if not any(is_leaving for _, is_leaving in replies):
            misses += 1
        elif (remaining_s := deadline - time.monotonic()) > 0:
            yield from Pause(min(ARRIVAL_PAUSE_S, remaining_s))
        else:
            raise TimeoutError(f"job {job_id} is still moving to another queue: try again later")
    return None


def read_move_call(queue: str, job_id: str) -> Call[tuple[list[str], bool]]:
    """The earlier queues of a job of this queue, and whether the job is leaving it."""
    return script_call(
        "read_move", queue, (("id", job_id),), lambda raw: (raw[0].decode("utf-8", "replace").split(), bool(raw[1]))
    )
