"""Finds the job types that have steps, and counts their jobs."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.core.queries.queues import read_each
from leaseforge.features.search.counts import counters_call
from leaseforge.model import limits
from leaseforge.model.decoding import int_or_zero, read_fields
from leaseforge.model.jobs import JobState
from leaseforge.store.call import Call, Plan, script_call

WorkflowKey = tuple[str, str]
"""A queue and a job type."""
_COUNTED = tuple(state for state in JobState if state is not JobState.DELETED)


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


def count_states(workflows: Iterable[WorkflowKey]) -> Plan[dict[WorkflowKey, Counter[str]]]:
    """Counts the jobs of each type by state, with one call for each queue. Leaves out types without jobs."""
    fields: defaultdict[str, list[str]] = defaultdict(list)
    for queue, job_type in workflows:
        fields[queue] += [f"{state}:{job_type}" for state in _COUNTED]
    replies = yield from read_each(list(fields), lambda queue: counters_call(queue, fields[queue]), lambda *_: None)
    counts: defaultdict[WorkflowKey, Counter[str]] = defaultdict(Counter)
    for queue, reply in zip(fields, replies, strict=True):
        for field, value in read_fields(reply or []).items():
            state, _, job_type = field.partition(":")
            if count := int_or_zero(value):
                counts[queue, job_type][state] = count
    return dict(counts)
