"""The action that enqueues exported jobs again."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from leaseforge.features.search.export import export_jobs
from leaseforge.model.job_request import Enqueued, NewJob
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState, ResultCode
from leaseforge.store.async_store import Store
from leaseforge.values.payloads import sort_keys
from leaseforge_auth.access.jobs import is_creator, may_read_payload
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.enqueue import enqueue_jobs
from leaseforge_control.actions.task_access import authorize_jobs
from leaseforge_control.jobs.exported_job import DELETED_BEFORE, NO_LONGER_STORED
from leaseforge_control.jobs.offload import run_sized
from leaseforge_control.masking import shown

_COMPARED = ("queue", "type", "content_type", "priority", "tags", "options", "unique_key", "key", "ordered")
_ADVICE = "to import it as another job, change its id"


class ImportResult(NamedTuple):
    """The outcome for one job: created, duplicate or refused. `detail` says why it was not stored."""

    id: str
    outcome: ResultCode
    detail: str | None = None


async def import_jobs(context: ActionContext, jobs: Sequence[NewJob]) -> list[ImportResult]:
    """Stores each job whose id is new in all queues. A job that differs from the one with its id is refused."""
    await authorize_jobs(context, jobs)
    positions: dict[str, list[int]] = {}
    for position, job in enumerate(jobs):
        positions.setdefault(job.id, []).append(position)
    results: dict[int, ImportResult] = {}
    # Enqueueing looks for an id in one queue only, and does not compare the jobs.
    query = JobQuery().narrow(id=positions, state=[state for state in JobState if state is not JobState.DELETED])
    async for found in export_jobs(context.store, query, with_content=True, limit=2 * len(jobs)):
        for stored in found:
            for position in positions.pop(stored.id, ()):
                results[position] = await _compare(context, jobs[position], stored)
    new_jobs = [jobs[first] for first, *_ in positions.values()]
    answers = await enqueue_jobs(context, new_jobs) if new_jobs else ()
    states = await _read_states(context.store, [each.id for each in answers if each.answer is ResultCode.DUPLICATE])
    for job, enqueued in zip(new_jobs, answers, strict=True):
        first, *copies = positions[job.id]
        results[first] = _describe(job, enqueued, states.get((job.queue, job.id)))
        for position in copies:
            is_refused = results[first].outcome is ResultCode.REFUSED
            results[position] = results[first] if is_refused else await _compare(context, jobs[position], job)
    return [results[position] for position in range(len(jobs))]


async def _read_states(store: Store, ids: Sequence[str]) -> dict[tuple[str, str], JobState]:
    """Returns the states by queue and id. The idempotency key of a deleted or removed job still makes a duplicate."""
    if not ids:
        return {}
    query = JobQuery().narrow(id=ids, state=JobState)
    pages = export_jobs(store, query, with_content=False, limit=2 * len(ids))
    return {(job.queue, job.id): job.state async for jobs in pages for job in jobs}


def _describe(job: NewJob, enqueued: Enqueued, state: JobState | None) -> ImportResult:
    if enqueued.answer is ResultCode.REFUSED:
        detail = f"it was imported with other content in the last 24 h; {_ADVICE}"
        return ImportResult(enqueued.id, ResultCode.REFUSED, detail)
    if enqueued.id != job.id:
        return ImportResult(enqueued.id, ResultCode.REFUSED, f"the unfinished job {enqueued.id} has its unique key")
    if state is JobState.DELETED:
        return ImportResult(job.id, ResultCode.REFUSED, DELETED_BEFORE)
    if state is None and enqueued.answer is ResultCode.DUPLICATE:
        return ImportResult(job.id, ResultCode.DUPLICATE, NO_LONGER_STORED)
    return ImportResult(enqueued.id, enqueued.answer)


async def _compare(context: ActionContext, job: NewJob, earlier: Job | NewJob) -> ImportResult:
    """Returns the result for a job whose id is taken. It must not let the caller guess the content of others' jobs."""
    is_own = is_creator(context.identity, earlier) and context.identity.has_queue(earlier.queue)
    if not is_own and not may_read_payload(context.identity, earlier):
        return ImportResult(job.id, ResultCode.DUPLICATE, "another user imported a job with this id")
    size = len(job.payload) + len(earlier.payload or b"")
    if names := await run_sized(size, _find_differences, job, earlier, compare_secrets=is_own):
        advice = "check that job's start time" if names == ["due_at"] else _ADVICE
        detail = f"it has the id of the job {job.id}, but differs in {', '.join(names)}; {advice}"
        return ImportResult(job.id, ResultCode.REFUSED, detail)
    return ImportResult(job.id, ResultCode.DUPLICATE)


def _find_differences(job: NewJob, earlier: Job | NewJob, *, compare_secrets: bool) -> list[str]:
    now = datetime.now(UTC)
    ours, theirs = (_read_content(each, now, with_secrets=compare_secrets) for each in (job, earlier))
    return [name for name in ours if ours[name] != theirs[name]]


def _read_content(job: Job | NewJob, now: datetime, *, with_secrets: bool) -> dict[str, Any]:
    """Returns the values that an import sets, in a form that can be compared."""
    if isinstance(job, Job):
        start, unique_ttl = job.scheduled_at, job.unique_for
        key_limit, cost = job.key_limit, job.cost
    else:
        start, unique_ttl = job.at, job.unique_ttl_ms / 1000 if job.unique_key else None
        key_limit, cost = job.stored_key_limit, job.stored_cost
    payload = shown(job.payload or b"", job.content_type, reveal=with_secrets)
    return {name: getattr(job, name) for name in _COMPARED} | {
        "key_limit": key_limit,
        "cost": cost,
        "payload": sort_keys(payload.json) if payload.json else payload.base64,
        "due_at": math.ceil(start.timestamp()) if start and start > now else None,
        "expires_at": job.expires_at and math.ceil(job.expires_at.timestamp()),
        "unique_ttl_seconds": unique_ttl,
    }
