"""Estimates how much memory the jobs of each queue and state take."""

from collections.abc import Sequence
from dataclasses import dataclass

from leaseforge.core.queries.queues import read_each
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Plan, script_call

_OVERHEAD_BYTES = 400
"""Bytes that Redis needs for a job besides its values: keys, and entries in the state and in indexes."""
_MAX_SAMPLE = 10
_SAMPLE_OF_ALL_QUEUES = 200
"""Measured jobs of one state: in one queue, and in all. Each queue has at least one."""
_ALL_STATES = tuple(JobState)


@dataclass(frozen=True, slots=True)
class MemoryUse:
    """The jobs of a queue in one state. `size` is an estimate in bytes."""

    queue: str
    state: JobState
    jobs: int
    size: int


def estimate_memory(queues: Sequence[str], states: Sequence[JobState] = _ALL_STATES) -> Plan[list[MemoryUse]]:
    """Returns the states that have jobs, largest first."""
    limit = max(1, min(_MAX_SAMPLE, _SAMPLE_OF_ALL_QUEUES // max(1, len(queues))))
    replies = yield from read_each(queues, lambda queue: job_sizes_call(queue, limit, states), lambda *_: [])
    return sorted((use for reply in replies for use in reply), key=lambda use: -use.size)


def job_sizes_call(
    queue: str, limit: int = _MAX_SAMPLE, states: Sequence[JobState] = _ALL_STATES
) -> Call[list[MemoryUse]]:
    """Estimates the states of one queue from a sample."""

    def read(raw: Sequence[Sequence[int]]) -> list[MemoryUse]:
        return [
            MemoryUse(queue, state, jobs, jobs * (size // measured + _OVERHEAD_BYTES))
            for state, (jobs, measured, size) in zip(states, raw, strict=True)
            if jobs
        ]

    return script_call("sample_job_sizes", queue, (("limit", limit),), read, [state.value for state in states])
