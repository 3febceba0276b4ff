"""Reads the steps of a job, and the approvals that wait for a person."""

from collections.abc import Sequence
from typing import Any

from leaseforge.core.queries.jobs import Page, check_page, get_job_summary
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.queries.step_pages import Outline, read_one_step, read_outline, read_summaries, read_values
from leaseforge.model.errors import JobNotFound
from leaseforge.model.names import check_queue_name, is_job_id
from leaseforge.model.steps import MAX_STEPS, OpenApproval, Step, StepNotFound, StoredSteps, check_step, read_steps
from leaseforge.store.call import Call, Pipeline, Plan, script_call

MAX_APPROVALS = 1000
"""Approvals that a list can reach with its pages."""


def list_steps(
    job_id: str, *, queue: str | None = None, offset: int = 0, limit: int = 100, with_values: bool = False
) -> Plan[Page[Step]]:
    """One page of a job's steps by number, also of a deleted job. Raises JobNotFound.

    Results and signals are included only `with_values`. Errors and decisions always are.
    """
    check_page(offset, limit, max_limit=MAX_STEPS)
    queue = yield from find_queue(job_id, queue, with_deleted=True)
    stored = yield from read_job_steps(queue, job_id, with_values=with_values)
    if stored is None:
        raise JobNotFound(job_id)
    steps = tuple(stored.steps.values())
    return Page(steps[offset : offset + limit], len(steps), offset, limit)


def get_step(job_id: str, step: int | str, *, queue: str | None = None) -> Plan[Step]:
    """The step with a number or name, with its value. Raises JobNotFound, StepNotFound."""
    step = check_step(step)
    queue = yield from find_queue(job_id, queue, with_deleted=True)
    while (outline := (yield from steps_call(queue, job_id, with_values=True))) is not None:
        matches = [each for each in read_steps(outline.fields).steps.values() if step in (each.number, each.name)]
        if not matches:
            raise StepNotFound(job_id, step)
        if found := (yield from read_one_step(queue, job_id, outline, matches[-1])):
            return found
    raise JobNotFound(job_id)


def read_job_steps(queue: str, job_id: str, *, with_values: bool) -> Plan[StoredSteps | None]:
    """All steps of a job, or None if the queue does not have the job."""
    while (outline := (yield from steps_call(queue, job_id, with_values=with_values))) is not None:
        fields = yield from (read_values if with_values else read_summaries)(queue, job_id, outline)
        if fields is not None:
            return read_steps(fields)
    return None


def list_approvals(queue: str | None = None, *, offset: int = 0, limit: int = 50) -> Plan[Page[OpenApproval]]:
    """One page of the open approvals of a queue or of all queues, the nearest deadline first."""
    check_page(offset, limit, max_offset=MAX_APPROVALS - 1, max_limit=MAX_APPROVALS)
    names = [check_queue_name(queue)] if queue is not None else (yield from list_queue_names())
    replies = yield from Pipeline([approvals_call(name, min(offset + limit, MAX_APPROVALS)) for name in names])
    found = [approval for _, approvals in replies for approval in approvals]
    found.sort(key=lambda approval: (approval.step.deadline, approval.job_id))
    return Page(tuple(found[offset : offset + limit]), sum(total for total, _ in replies), offset, limit)


def find_queue(job_id: str, queue: str | None, *, with_deleted: bool = False) -> Plan[str]:
    """Returns `queue` without a call to Redis, or searches the job if it is None. Raises JobNotFound."""
    if queue is not None and is_job_id(job_id):
        return check_queue_name(queue)
    return (yield from get_job_summary(job_id, with_deleted=with_deleted)).queue


def steps_call(queue: str, job_id: str, *, with_values: bool) -> Call[Outline | None]:
    """The outline of a job's steps, or None if the queue does not have the job."""
    args = (("id", job_id), ("with_values", int(with_values)))
    return script_call("read_steps", queue, args, lambda raw: None if raw is None else read_outline(raw))


def approvals_call(queue: str, limit: int) -> Call[tuple[int, list[OpenApproval]]]:
    """The number of open approvals of a queue, and the first `limit` of them."""

    def read(raw: Sequence[Any]) -> tuple[int, list[OpenApproval]]:
        return raw[0], [
            OpenApproval(job_id.decode(errors="replace"), queue, job_type.decode(errors="replace"), step)
            for job_id, job_type, name, packed in raw[1]
            for step in read_steps({name.decode(errors="replace"): packed}).steps.values()
        ]

    return script_call("read_approvals", queue, (("limit", limit),), read)
