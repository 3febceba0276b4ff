"""The client calls of the first release."""

import functools
import inspect
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, TypeVar

from leaseforge.client import plans
from leaseforge.compat import add_old_attribute, rename, warn
from leaseforge.compat.names import OldJob, RefusedJob
from leaseforge.core.queries.queues import QueueInfo
from leaseforge.core.transitions import job_actions, queue_actions
from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.features.bulk.model import BulkCounts
from leaseforge.model.job_request import JobOrId
from leaseforge.model.jobs import Durability, JobRef, JobState, NewJob, ResultCode
from leaseforge.store.call import Plan

C = TypeVar("C", bound=type)

_FIRST_ARGUMENTS = {
    **dict.fromkeys(("job", "retry", "requeue", "cancel", "delete"), "job_id"),
    **dict.fromkeys(("pause", "resume"), "queue"),
    "queue": "name",
    "enqueue_many": "jobs",
}
_ACTIONS: dict[str, Callable[..., Plan[ResultCode]]] = {
    "retry": job_actions.retry_job,
    "requeue": job_actions.requeue_job,
    "cancel": job_actions.cancel_job,
}


def accept_old_calls(client: C) -> C:
    """Lets a client class take the old arguments. `enqueue` converts its own, so that it pays for no wrapper."""
    for name in _FIRST_ARGUMENTS:
        setattr(client, name, _wrap_method(getattr(client, name)))
    create = vars(client)["__init__"]

    @functools.wraps(create)
    def init(*args: Any, **arguments: Any) -> None:
        rename(arguments, "retry_s", "timeout", "seconds")
        create(*args, **arguments)

    setattr(client, "__init__", init)  # noqa: B010 - mypy refuses the assignment
    return client


def _wrap_method(method: Callable[..., Any]) -> Callable[..., Any]:
    name = method.__name__

    def call(client: Any, /, *args: Any, **arguments: Any) -> Any:
        if not args and (first := _FIRST_ARGUMENTS[name]) in arguments:
            warn(f"{name}({first}=)", "a positional argument")
            args = (arguments.pop(first),)
        plan = _find_old_plan(name, args[0], arguments) if len(args) == 1 else None
        return method(client, *args, **arguments) if plan is None else client.run(plan)

    async def call_async(client: Any, /, *args: Any, **arguments: Any) -> Any:
        return await call(client, *args, **arguments)

    return functools.wraps(method)(call_async if inspect.iscoroutinefunction(method) else call)


def _find_old_plan(name: str, first: Any, arguments: dict[str, Any]) -> Plan[Any] | None:
    """Returns the plan with the old results and errors, or None if nothing shows that the caller is old."""
    if name in _ACTIONS and "operation" in arguments:
        rename(arguments, "operation", "action_id")
        if name == "cancel":
            arguments["allowed_states"] = arguments.pop("only", ())
        job_id, queue = plans.id_and_queue(first)
        return _ACTIONS[name](job_id, queue=queue, **arguments)
    if name == "delete" and "only" in arguments:
        return _delete(first, **arguments)
    if name in ("pause", "resume") and not arguments:  # only the result differs, and today's callers expect none
        return queue_actions.pause_queue(first) if name == "pause" else queue_actions.resume_queue(first)
    if name == "enqueue_many" and ("durability" in arguments or _has_old_jobs(first)):
        return _enqueue_many(first, **arguments)
    return None


def _has_old_jobs(jobs: object) -> bool:
    return isinstance(jobs, list | tuple) and bool(jobs) and isinstance(jobs[0], OldJob)


def _delete(job: JobOrId, *, only: Iterable[JobState]) -> Plan[ResultCode]:
    warn("delete(only=)", "a bulk operation with state:")
    job_id, queue = plans.id_and_queue(job)
    return job_actions.delete_job(job_id, queue=queue, allowed_states=only)


def _enqueue_many(jobs: Iterable[NewJob], *, durability: str | None = None) -> Plan[list[JobRef]]:
    jobs = list(jobs)
    if durability is not None:
        warn("enqueue_many(durability=)", "durability= on each job")
        jobs = [replace(job, durability=Durability(durability)) for job in jobs]
    replies = yield from enqueue_jobs(jobs)
    return [
        RefusedJob(reply.id, reply.queue, False) if reply.answer is ResultCode.REFUSED else plans.job_ref(job, reply)
        for job, reply in zip(jobs, replies, strict=True)
    ]


add_old_attribute(QueueInfo, "foreign_keys", "error", lambda queue: (queue.error,) if queue.error else ())
add_old_attribute(BulkCounts, "well", "completed", lambda counts: counts.completed)
add_old_attribute(BulkCounts, "again", "failed_again", lambda counts: counts.failed_again)
