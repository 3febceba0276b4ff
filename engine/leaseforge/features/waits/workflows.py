"""Finds the job types that have steps."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.core.queries.queues import read_each
from leaseforge.model import limits
from leaseforge.store.call import Call, Plan, script_call

WorkflowKey = tuple[str, str]
"""A queue and a job type."""


@dataclass(frozen=True, slots=True)
class ExampleJob:
    """A dead, retrying or running job. It is at `step`, or has finished it if `is_after` is true."""

    id: str
    state: str
    step: str
    finished_steps: int
    is_after: bool


Workflows = dict[WorkflowKey, ExampleJob | None]


def find_workflows(queues: Sequence[str]) -> Plan[Workflows]:
    """Returns the types with steps, each with an example if one is among 200 jobs of each state."""
    replies = yield from read_each(queues, find_workflows_call, lambda *_: {})
    return {key: example for reply in replies for key, example in reply.items()}


def find_workflows_call(queue: str) -> Call[Workflows]:
    """Like `find_workflows`, for one queue."""

    def read(raw: Sequence[Any]) -> Workflows:
        found: Workflows = {(queue, job_type.decode(errors="replace")): None for job_type in raw[0]}
        for *texts, finished_steps, is_after in raw[1]:
            job_type, job_id, state, step = (text.decode(errors="replace") for text in texts)
            found[queue, job_type] = ExampleJob(job_id, state, step.partition(":")[2], finished_steps, bool(is_after))
        return found

    return script_call("find_workflows", queue, (("limit", limits.CHUNK),), read)
