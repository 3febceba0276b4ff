"""Gives each job of `map` and `call` its child, in every attempt and after a retry."""

import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from leaseforge.common.times import Seconds
from leaseforge.model.claim import Claim
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_FOLLOW_UP_BYTES, MAX_FOLLOW_UPS
from leaseforge.model.steps import (
    BAD_STEP,
    MAX_CHILDREN,
    MAX_CHILDREN_BYTES,
    MAX_TOTAL_CHILDREN,
    Child,
    ChildKey,
    Step,
    StepKind,
    StoredSteps,
    Wait,
)
from leaseforge.model.task_options import without_duplicate_rules
from leaseforge.model.validation import check_job
from leaseforge.steps.child_matching import (
    ChildJobs,
    digest_job,
    digest_jobs,
    has_keys,
    match_children,
    match_equal_jobs,
)
from leaseforge.steps.results import read_stored
from leaseforge.steps.waits import BadStep, Suspension, step_failed, wait_ms
from leaseforge.tasks.context import as_follow_up
from leaseforge.tasks.current import current_context, inherit_in_attempt
from leaseforge.tasks.definition import DEFINED_TASKS, AnyTask
from leaseforge.values import payloads
from leaseforge.values.changed_types import ChangedValue

_USE_KEYS = "If its jobs can change between attempts, pass a dictionary whose keys name the work"


def check_count(given: ChildJobs, stored: StoredSteps) -> None:
    """Raises BadStep if a new wait has too many jobs."""
    if len(given.jobs) > MAX_CHILDREN:
        raise BadStep(f"has more than {MAX_CHILDREN:,} jobs: use several calls of `map`, or a batch")
    if len(given.jobs) + sum(len(step.children) for step in stored.steps.values()) > MAX_TOTAL_CHILDREN:
        raise BadStep(f"passes the limit of {MAX_TOTAL_CHILDREN:,} children of one job: use a batch")


def open_wait(name: str, given: ChildJobs, timeout: Seconds, parent: Claim, earlier: Sequence[Child]) -> Suspension:
    """Opens a wait for child jobs. `earlier` are its children before a retry.

    A completed child does not run again. Another child keeps its id, unless it has failed and its job has changed.
    """
    jobs = given.jobs
    new_jobs = [_child_job(job, parent) for job in jobs]
    if _count_bytes(new_jobs, given.keys or ()) > MAX_CHILDREN_BYTES:
        raise BadStep(f"has more than {MAX_CHILDREN_BYTES >> 20} MiB of payloads: pass ids, not documents")
    digests, parent_digest = digest_jobs(jobs, earlier), digest_job(parent.type, parent.payload)
    if any(child.parent_digest not in ("", parent_digest) for child in earlier):
        matches: Sequence[Child | None] = match_equal_jobs(earlier, jobs)
        children = []
    else:
        matches = match_children(earlier, given)
        children = _keep_unmatched(earlier, matches, given)
    to_create, unfinished = [], []
    for position, (job, digest, match) in enumerate(zip(new_jobs, digests, matches, strict=True)):
        child = Child(job.id, job.queue, digest=digest, parent_digest=parent_digest)
        if given.keys is not None:
            task = jobs[position].task
            child = replace(child, key=given.keys[position], task_name=task.name if task else "")
        if match is None or (match.error and (match.digest, match.queue) != (digest, job.queue)):
            to_create.append(job)
        else:
            # Its result belongs to the job that it runs.
            task_name = child.task_name if match.key is None else match.task_name
            child = replace(child, id=match.id, queue=match.queue, digest=match.digest or digest, task_name=task_name)
            if match.state != "completed":
                unfinished.append(child)
                # Only if it no longer exists. Its queue may still know the first idempotency key.
                to_create.append(replace(job, id=match.id, idempotency_key=job.id))
        children.append(child)
    kept = {child.id for child in children}
    dropped = tuple(child.id for child in earlier if child.id not in kept)
    wait = Wait(StepKind.CHILDREN, name, wait_ms(timeout, "timeout"), children=tuple(children), dropped=dropped)
    return Suspension(wait, tuple(to_create), given.is_call, tuple(unfinished))


def needs_pages(suspension: Suspension) -> bool:
    """Returns whether a wait has more children than one script may handle."""
    wait = suspension.wait
    size = _count_bytes(suspension.children, (child.key for child in wait.children if child.key))
    return max(len(wait.children), len(wait.dropped)) > MAX_FOLLOW_UPS or size > MAX_FOLLOW_UP_BYTES


def _count_bytes(jobs: Iterable[NewJob], keys: Iterable[ChildKey]) -> int:
    return sum(len(job.payload) for job in jobs) + sum(len(str(key).encode()) for key in keys)


def _keep_unmatched(earlier: Sequence[Child], matches: Sequence[Child | None], given: ChildJobs) -> list[Child]:
    """Returns the completed children whose keys a retry no longer passes, as when a query lists only open work.

    Without keys, raises BadStep if a new child would take the place of a completed one, and might repeat its work.
    """
    matched = {child.id for child in matches if child}
    unmatched = [child for child in earlier if child.state == "completed" and child.id not in matched]
    if given.keys is not None and has_keys(earlier):
        return [replace(child, result=None) for child in unmatched]
    if unmatched and len(given.jobs) == len(earlier):
        raise _other_jobs_error()
    return []


def _other_jobs_error() -> BadStep:
    return BadStep(
        f"has other jobs than it started, so they could get the results of others. {_USE_KEYS}. "
        "To keep the children of this job, pass `dict(enumerate(jobs))` with the same work in the same order, "
        "and retry it. A retry with `from_step` runs all jobs again"
    )


def find_replaced(suspension: Suspension, earlier: Sequence[Child]) -> tuple[Child, ...]:
    """Returns the children from before a retry that a wait has dropped, if it starts new ones."""
    ids, earlier_ids = {child.id for child in suspension.wait.children}, {child.id for child in earlier}
    return tuple(child for child in earlier if child.id not in ids) if ids - earlier_ids else ()


def reopen(earlier: Sequence[Child], live: frozenset[str]) -> list[Child]:
    """Clears the stored failures of the `live` children. They were retried, or have completed despite a cancel."""
    return [
        replace(child, state="open", error=None) if child.id in live and child.error else child for child in earlier
    ]


def read_results(
    step: Step, given: ChildJobs, refuse_on_use: Callable[[str, ChangedValue], Any], *, return_exceptions: bool
) -> list[Any] | dict[ChildKey, Any]:
    """Returns the result of each child, decoded by its task. Raises StepFailed for the first failed one."""

    def read(child: Child, task: AnyTask | None) -> Any:
        if child.error is None:
            return read_stored(partial(_decode_result, task, child), refuse_on_use)
        if return_exceptions:
            return step_failed(step.name, child.error)
        raise step_failed(step.name, child.error)

    # The wait has ended early then, and has cancelled the other children.
    for child in step.children:
        if child.state == "refused" and child.error and child.error.kind == BAD_STEP:
            raise step_failed(step.name, child.error)
    if given.keys is not None and has_keys(step.children):
        tasks = {job.task.name: job.task for job in given.jobs if job.task}
        return {child.key: read(child, _find_task(child, tasks)) for child in step.children if child.key is not None}
    if len(step.children) != len(given.jobs):
        raise BadStep(
            f"started {len(step.children):,} jobs, and now has {len(given.jobs):,}: "
            f"pass the same jobs, and retry the job. {_USE_KEYS}"
        )
    children = [child for child in match_children(step.children, given) if child]
    if len(children) != len(given.jobs):
        raise _other_jobs_error()
    results = [read(child, job.task) for child, job in zip(children, given.jobs, strict=True)]
    return results if given.keys is None else dict(zip(given.keys, results, strict=True))


def _find_task(child: Child, passed: Mapping[str, AnyTask]) -> AnyTask | None:
    """A later attempt may pass no job of the child's task."""
    task = passed.get(child.task_name) or DEFINED_TASKS.get(child.task_name)
    if task is None and child.task_name:
        raise BadStep(f"has results of the task {child.task_name!r}: import it in this worker, and retry the job")
    return task


def _decode_result(task: AnyTask | None, child: Child) -> Any:
    if task is None:
        return payloads.decode_result(child.result or b"")
    return task.result_decoder.read(child.result or b"", child.changed_types)


def _child_job(job: NewJob, parent: Claim) -> NewJob:
    job = inherit_in_attempt(current_context(required=False), without_duplicate_rules(check_job(job)))
    if job.unique_key is not None or job.idempotency_key is not None or job.has_chosen_id:
        raise BadStep(
            "has a job with id, unique or idempotency_key: leave them out, because children start only once. "
            "For a task with `unique`, write `your_task.using(unique=False).job(...)`"
        )
    if job.ordered:
        raise BadStep(
            "has an ordered job, which could wait for its own parent: use `ctx.enqueue`, which keeps the order. "
            "To run one job of a key at a time, in any order, "
            "write `your_task.using(ordered=False, key_limit=1).job(...)`"
        )
    priority = job.priority if job.priority or job.has_priority else parent.priority
    # A new id, because the same job may be in the list twice, or in a constant that every parent uses.
    return as_follow_up(replace(job, id=str(uuid.uuid4()), priority=priority, sorted_payload=None), parent)
