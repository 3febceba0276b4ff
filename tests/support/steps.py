"""What a worker does for a job with steps, call by call."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import msgspec

from leaseforge.core.queries.steps import list_steps
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import load_steps_call, save_step_call
from leaseforge.core.transitions.steps.child_pages import load_large_steps, stage_children
from leaseforge.model.claim import Claim
from leaseforge.model.job_request import NO_PAYLOAD, NewJob, Parent
from leaseforge.model.retry_policy import Continue, revision_of
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import Child, Step, StepError, StepKind, StoredSteps, Wait
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue, replies_lost

HOUR_MS = 3_600_000


def start(queue: LiveQueue, **fields: Any) -> Claim:
    """Enqueues a job and claims it."""
    queue.add(**fields)
    return queue.claim_one()


def save(queue: LiveQueue, job: Claim, name: str, outcome: bytes | StepError = b"1") -> ResultCode:
    return queue.run(save_step_call(queue.name, job.id, job.token, name, outcome, duration_ms=5))


def load(queue: LiveQueue, job: Claim) -> StoredSteps:
    first = queue.run(load_steps_call(queue.name, job.id, job.token))
    stored = queue.run(load_large_steps(queue.name, job.id, job.token, first))
    assert isinstance(stored, StoredSteps)
    return stored


def suspend(queue: LiveQueue, job: Claim, kind: StepKind, name: str = "wait", **fields: Any) -> ResultCode:
    return queue.settle(job, Outcome.SUSPEND, wait=Wait(kind, name, **{"duration_ms": HOUR_MS} | fields))


def finish_part(queue: LiveQueue, job: Claim, payload: object = NO_PAYLOAD, **details: Any) -> ResultCode:
    return queue.settle(job, Outcome.CONTINUE, revision=revision_of(Continue(payload=payload)), **details)


def child_of(parent: Claim, queue: str) -> NewJob:
    job = replace(new_job("child", queue=queue), parent=Parent(parent.id, parent.queue, parent.type))
    return replace(job, root=parent.root or parent.id)


def start_children(queue: LiveQueue, parent: Claim, queues: Sequence[str], kept: Sequence[Child] = ()) -> list[str]:
    """Suspends a job at the step `map` with one new child in each of `queues`. Returns their ids."""
    jobs = tuple(child_of(parent, name) for name in queues)
    wait = Wait(StepKind.CHILDREN, "map", HOUR_MS, children=(*kept, *(Child(job.id, job.queue) for job in jobs)))
    queue.settle(parent, Outcome.SUSPEND, wait=wait, follow_ups=jobs)
    return [job.id for job in jobs]


def stage(queue: LiveQueue, parent: Claim, there: LiveQueue, count: int, kept: Sequence[Child] = ()) -> Wait:
    """Stores the pages of the step `map` with `count` new children. Returns the wait that starts them."""
    jobs = [child_of(parent, there.name) for _ in range(count)]
    children = (*kept, *(Child(job.id, job.queue) for job in jobs))
    wait = Wait(StepKind.CHILDREN, "map", HOUR_MS, children=children)
    pages = queue.run(replies_lost(stage_children(queue.name, parent.id, parent.token, wait, jobs)))
    return Wait(StepKind.CHILDREN, "map", HOUR_MS, children=children, pages=pages)


def steps_of(queue: LiveQueue, job_id: str) -> dict[str, Step]:
    """The steps of a job by name, with their values."""
    page = queue.run(list_steps(job_id, queue=queue.name, limit=1000, with_values=True))
    return {step.name: step for step in page.items}


def pass_deadline(queue: LiveQueue, job_id: str) -> None:
    """Lets the deadline of the job's wait be over."""
    key, name = queue.record_key(job_id, ":steps"), queue.field(job_id, "step")
    step = msgspec.msgpack.decode(queue.raw.hget(key, name)) | {"due": queue.now_ms()}
    queue.raw.hset(key, name, msgspec.msgpack.encode(step))
    queue.raw.zadd(queue.key("index:approvals"), {job_id: step["due"]}, xx=True)
    queue.make_due(job_id)
