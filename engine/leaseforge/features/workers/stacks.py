"""Asks a worker where the code of a running job is right now."""

import asyncio
import time
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from leaseforge.common.redaction import redact_and_cut
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.queries import get_worker
from leaseforge.model.errors import WorkerNotFound
from leaseforge.model.keys import SYSTEM, system_key
from leaseforge.model.limits import MAX_LEASE_MS
from leaseforge.model.names import is_job_id
from leaseforge.model.records import datetime_or_epoch, datetime_or_none
from leaseforge.store.async_store import Store
from leaseforge.store.call import Call, read_key_call, read_result_code, script_call

MAX_STACK_BYTES = 16 * 1024
_KEEP_ANSWER_MS = 10 * 60_000
_POLL_S = 0.1


class StackStatus(StrEnum):
    """The result of a request for a stack."""

    OK = "ok"
    NOT_RUNNING = "not_running"
    NO_WORKER = "no_worker"
    NO_ANSWER = "no_answer"


_MESSAGES = {
    StackStatus.NOT_RUNNING: "The worker does not run this job now. The job has ended, or it waits for a slot.",
    StackStatus.NO_WORKER: "The worker has stopped or is lost.",
    StackStatus.NO_ANSWER: "The worker has not answered yet. It answers when it renews its leases. Try again.",
}


@dataclass(frozen=True, slots=True)
class JobStack:
    """The stack of a job, innermost frame last. It has no local variables, and secrets are masked."""

    status: StackStatus
    text: str = ""
    captured_at: datetime | None = None

    @property
    def message(self) -> str:
        """The reason for a missing stack, or ''."""
        return _MESSAGES.get(self.status, "")


async def fetch_stack(store: Store, worker_id: str, job_id: str, *, timeout: float = 8.0) -> JobStack:  # noqa: ASYNC109 -- it returns a status
    """Asks a worker for the stack of a job, and waits up to `timeout` seconds for the answer. Raises StoreError.

    A worker answers after a third of its lease at the latest. If that is longer than `timeout`, a later call returns
    the answer to this one: see `captured_at`.
    """
    try:
        worker = await store.run(get_worker(worker_id))
    except WorkerNotFound:
        return JobStack(StackStatus.NO_WORKER)
    if worker.state is WorkerState.LOST:
        return JobStack(StackStatus.NO_WORKER)
    if not is_job_id(job_id):
        return JobStack(StackStatus.NOT_RUNNING)
    requested_at = await store.run(request_stack_call(worker_id, job_id))
    deadline = time.monotonic() + timeout
    while True:
        stack = await store.run(read_stack_call(worker_id, job_id))
        if (stack.captured_at is not None and stack.captured_at >= requested_at) or time.monotonic() >= deadline:
            return stack
        await asyncio.sleep(_POLL_S)


def stack_requests_key(worker_id: str) -> str:
    """The jobs whose stacks a worker is asked for."""
    return system_key(f"stack-requests:{worker_id}")


def _stack_key(worker_id: str, job_id: str) -> str:
    return system_key(f"stack:{worker_id}:{job_id}")


def request_stack_call(worker_id: str, job_id: str) -> Call[datetime]:
    """Stores a request, and returns its time."""
    return script_call(
        "request_stack",
        SYSTEM,
        (("id", job_id), ("ttl_ms", MAX_LEASE_MS)),
        datetime_or_epoch,
        stack_requests=stack_requests_key(worker_id),
    )


def save_stack_call(worker_id: str, job_id: str, text: str) -> Call[object]:
    """Stores a worker's answer, masked and cut to its last 16 KiB. '' means that the worker does not run the job."""
    stack = redact_and_cut(text, MAX_STACK_BYTES, keep_end=True)
    arguments = (("id", job_id), ("stack", stack), ("ttl_ms", _KEEP_ANSWER_MS))
    return script_call(
        "save_stack",
        SYSTEM,
        arguments,
        read_result_code,
        stack_requests=stack_requests_key(worker_id),
        stack=_stack_key(worker_id, job_id),
    )


def read_stack_call(worker_id: str, job_id: str) -> Call[JobStack]:
    """The worker's last answer for this job."""

    def read(raw: bytes) -> JobStack:
        if not raw:
            return JobStack(StackStatus.NO_ANSWER)
        at, _, text = raw.decode(errors="replace").partition(" ")
        return JobStack(StackStatus.OK if text else StackStatus.NOT_RUNNING, text, datetime_or_none(at))

    return read_key_call("GET", _stack_key(worker_id, job_id), read=read)
