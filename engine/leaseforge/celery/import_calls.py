"""The calls that a child process repeats while it imports the modules of its worker.

The worker has made them. A fork of Celery would not repeat them, but it would have their results.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from contextvars import copy_context
from functools import cache
from typing import Any
from uuid import uuid4

import leaseforge
from leaseforge.celery.result import AsyncResult, deferred_calls
from leaseforge.celery.serialization import add_meta, take_meta
from leaseforge.tasks.current import first_calls, is_child_importing, worker_calls

MAX_NOTED_CALLS = 1000


def note_call(job_id: str, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
    """Remembers a stored call for child processes. Django imports its apps before this process becomes a worker."""
    if len(first_calls) < MAX_NOTED_CALLS:
        first_calls.append((_digest(name, args, kwargs), job_id))


def defer_call(
    id: str, send: Callable[..., AsyncResult], name: str, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> None:
    """Lets the result with this id read the job of the worker's call with the same arguments.

    Without such a job, reading the result makes the call. It gets the arguments and context variables of now.
    """
    workers_id = _take_workers_call(_digest(name, args, kwargs))
    take_meta(copied := add_meta({"args": args, "kwargs": dict(kwargs)}))
    variables = copy_context()
    variables.run(is_child_importing.set, False)

    @cache
    def find_job() -> leaseforge.JobRef | str:
        with suppress(leaseforge.JobNotFound):  # its result has expired, or the call has no `task_id`
            return leaseforge.default_client().job(workers_id or id).id
        return variables.copy().run(send, copied["args"], copied["kwargs"])._ref

    deferred_calls[id] = find_job


def _take_workers_call(digest: str) -> str | None:
    """Returns the id of the job. Equal calls get their jobs in order."""
    for index, (each, _) in enumerate(worker_calls):
        if each == digest:
            return worker_calls.pop(index)[1]
    return None


def _digest(name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> str:
    try:
        return hashlib.sha256(ascii((name, args, kwargs)).encode()).hexdigest()
    except Exception:  # an argument's `__repr__` must not fail the call, which then equals no other
        return uuid4().hex
