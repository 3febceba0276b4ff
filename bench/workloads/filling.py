"""Fills the queue before a measurement and checks every job after it."""

from functools import lru_cache

from bench.harness.server import QUEUE, Bench, WorkloadFailed
from leaseforge import Client, JobState
from leaseforge.core.transitions.enqueue.calls import EnqueueReply, enqueue_call, register_queue
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call

PAYLOAD = {"number": 123456}
_ENDED = frozenset({JobState.COMPLETED, JobState.DEAD, JobState.CANCELLED})


def fill(bench: Bench, task: str, jobs: int, *, paused: bool = False) -> None:
    """Enqueues the given number of jobs. With `paused`, workers start at `Client.resume`."""
    with Client(bench.url) as client:
        client.run(register_queue(QUEUE))
        for call in _calls(task, jobs):
            client.run(call)
        if paused:
            client.pause(QUEUE)


@lru_cache(maxsize=4)
def _calls(task: str, jobs: int) -> list[Call[EnqueueReply]]:
    """Builds the calls. Cached, because that takes longer than storing the jobs."""
    built = [new_job(task, PAYLOAD, queue=QUEUE) for _ in range(jobs)]
    return [enqueue_call(QUEUE, built[start : start + MAX_BULK]) for start in range(0, jobs, MAX_BULK)]


def check_ended(bench: Bench, jobs: int, *, state: JobState = JobState.COMPLETED) -> None:
    """Checks that each job reached `state` exactly once and none is left. Raises WorkloadFailed."""
    with Client(bench.url) as client:
        info = client.queue(QUEUE)
    left = {name.value: size for name, size in info.counts.items() if size and name not in _ENDED}
    ended = {name.value: info.totals.get(name.value, 0) for name in _ENDED}
    if left or ended != {name.value: jobs if name is state else 0 for name in _ENDED}:
        raise WorkloadFailed(f"{jobs:,} jobs should be {state.value}; ended: {ended}, left over: {left}")


def check_enqueued(bench: Bench, jobs: int) -> None:
    """Checks that exactly this number of jobs is ready. Raises WorkloadFailed."""
    with Client(bench.url) as client:
        counts = client.queue(QUEUE).counts
    if counts[JobState.READY] != jobs or sum(counts.values()) != jobs:
        raise WorkloadFailed(f"{jobs:,} jobs should be ready, but the queue holds {dict(counts)}")
