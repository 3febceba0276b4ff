"""Reads jobs, pages of jobs and job logs. One script reads each of them, so its parts always match."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, Literal

from leaseforge.core.queries.find_queues import find_queues_with
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem, JobNotFound
from leaseforge.model.jobs import Job, LogLine
from leaseforge.model.keys import queue_key
from leaseforge.model.names import check_queue_name, is_job_id
from leaseforge.model.records import read_fields, read_job, read_log_line
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Pipeline, Plan, script_call

WHOLE_JOBS_AT_ONCE = 8
_SMALL_JOB_BYTES = limits.MAX_READ_BYTES // WHOLE_JOBS_AT_ONCE


@dataclass(frozen=True, slots=True)
class Page[T]:
    """One page of a list. `total` is the length of the whole list at the same time."""

    items: tuple[T, ...]
    total: int
    offset: int
    limit: int


def get_job(job_id: str, *, queue: str | None = None, with_deleted: bool = False) -> Plan[Job]:
    """One job, searched in all queues unless `queue` is given.

    Raises JobNotFound, also for a deleted job unless `with_deleted` is set.
    """
    return (yield from _job(job_id, queue, content=True, with_deleted=with_deleted))


def get_job_summary(job_id: str, *, queue: str | None = None, with_deleted: bool = False) -> Plan[Job]:
    """One job without payload, result and history. Faster if `queue` is given. Raises JobNotFound."""
    return (yield from _job(job_id, queue, content=False, with_deleted=with_deleted))


def get_job_without_large_result(job_id: str) -> Plan[tuple[Job, bool]]:
    """One job, also a deleted one, and whether its result was left out for its size. Raises JobNotFound."""

    def read(queue: str, raw: Sequence[Any]) -> tuple[Job, bool] | None:
        job = job_reader(queue, job_id)(raw)
        return None if job is None else (job, b"result_size" in raw[0][::2])

    names = (yield from find_queues_with(f"job:{job_id}")) if is_job_id(job_id) else []
    args = (("id", job_id), ("content", 2), ("max_bytes", 0))
    replies = yield from Pipeline([script_call("read_job", name, args, partial(read, name)) for name in names])
    if not any(replies):
        raise JobNotFound(job_id)
    found: tuple[Job, bool] = max(filter(None, replies), key=lambda reply: _rank(reply[0]))
    return found


def _rank(job: Job) -> tuple[bool, datetime | None]:
    """An id may be in use again in another queue. Then the newest job counts, and deleted ones come last."""
    return job.state is not JobState.DELETED, job.created_at


def _job(job_id: str, queue: str | None, *, content: bool, with_deleted: bool = False) -> Plan[Job]:
    if is_job_id(job_id):
        for job in (yield from find_jobs_by_id(job_id, queue, content=content, with_deleted=with_deleted)):
            return job
    raise JobNotFound(job_id)


def find_jobs_by_id(job_id: str, queue: str | None, *, content: bool, with_deleted: bool) -> Plan[list[Job]]:
    """The jobs with this id in `queue`, or else in all queues. The newest is first, and deleted ones are last."""
    names = [queue] if queue is not None else (yield from find_queues_with(f"job:{job_id}"))
    replies = yield from Pipeline([job_call(name, job_id, content=content) for name in names])
    jobs = [job for job in replies if job and (with_deleted or job.state is not JobState.DELETED)]
    return sorted(jobs, key=_rank, reverse=True)


def read_whole_jobs(jobs: Sequence[Job]) -> Plan[list[Job]]:
    """Reads these jobs again, with payload, result and history. Leaves out those that are gone.

    It reads small jobs a few at a time, and each large one alone.
    """
    found: list[Job | None] = []
    for start in range(0, len(jobs), WHOLE_JOBS_AT_ONCE):
        chunk = jobs[start : start + WHOLE_JOBS_AT_ONCE]
        replies = yield from Pipeline([_small_job_call(job.queue, job.id) for job in chunk])
        for job, reply in zip(chunk, replies, strict=True):
            found.append((yield from job_call(job.queue, job.id)) if reply == "too_large" else reply)
    return [job for job in found if job is not None]


def _small_job_call(queue: str, job_id: str) -> Call[Job | Literal["too_large"] | None]:
    def read(raw: Sequence[Any]) -> Job | Literal["too_large"] | None:
        return "too_large" if len(raw) == 1 else job_reader(queue, job_id)(raw)

    return script_call("read_job", queue, (("id", job_id), ("content", 1), ("max_bytes", _SMALL_JOB_BYTES)), read)


def list_jobs(queue: str, state: JobState, *, offset: int = 0, limit: int = 50) -> Plan[Page[Job]]:
    """One page of a queue's jobs in one state, without payloads.

    Ready jobs are in the order of claims, scheduled and retrying ones by due time, running ones by lease expiry, ended
    ones newest first.
    """
    check_queue_name(queue)
    check_page(offset, limit)

    def read(raw: Sequence[Any]) -> Page[Job]:
        items = tuple(
            read_job(queue, job_id.decode("utf-8", "replace"), read_fields(record), score=score)
            for job_id, record, score in raw[1]
        )
        return Page(items, raw[0], offset, limit)

    args = (("state", state.value), ("offset", offset), ("limit", limit))
    return (yield from script_call("read_jobs", queue, args, read, set=queue_key(queue, state)))


def check_page(
    offset: int, limit: int, *, max_offset: int = limits.MAX_OFFSET, max_limit: int = limits.MAX_PAGE
) -> None:
    """Raises BadInput if `offset` or `limit` is out of range."""
    problems = []
    if not 0 <= offset <= max_offset:
        problems.append(FieldProblem("offset", f"must be from 0 to {max_offset:,}"))
    if not 1 <= limit <= max_limit:
        problems.append(FieldProblem("limit", f"must be from 1 to {max_limit:,}"))
    if problems:
        raise BadInput(problems)


def get_job_log(queue: str, job_id: str) -> Plan[list[LogLine]]:
    """The last 200 log lines of a job, oldest first; empty for an unknown job."""
    if not is_job_id(job_id):
        return []
    call: Call[list[LogLine]] = script_call(
        "read_log", check_queue_name(queue), (("id", job_id),), lambda raw: [read_log_line(entry) for entry in raw]
    )
    return (yield from call)


def job_call(queue: str, job_id: str, *, content: bool = True) -> Call[Job | None]:
    """One job of a queue, or None. Without `content` it has no payload, result and history."""
    args = (("id", job_id), ("content", int(content)), ("max_bytes", 0))
    return script_call("read_job", queue, args, job_reader(queue, job_id))


def job_reader(queue: str, job_id: str) -> Callable[[Sequence[Any]], Job | None]:
    """Returns a function that reads the reply of read_job.lua."""

    def read(raw: Sequence[Any]) -> Job | None:
        if not raw:
            return None
        record, payload, result, history, score = raw
        return read_job(
            queue, job_id, read_fields(record), payload=payload, result=result, history=history, score=score
        )

    return read
