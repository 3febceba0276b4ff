"""Waits for jobs by polling, so that a waiting caller holds no connection and workers have no extra work."""

import math
import time
from operator import attrgetter
from typing import Any

from leaseforge.client.plans import check_timeout, id_and_queue
from leaseforge.core.queries.jobs import get_job, get_job_summary
from leaseforge.core.queries.moves import follow_job
from leaseforge.model.errors import BadInput, FieldProblem, JobFailed
from leaseforge.model.jobs import ENDED, Job, JobRef, JobState, Seconds
from leaseforge.model.payloads import decode_result
from leaseforge.store.call import Pause, Plan
from leaseforge.tasks.definition import AnyTask, Task

FIRST_PAUSE_S = 0.05
LONGEST_PAUSE_S = 1.0
_watched_fields = attrgetter("state", "rev", "progress", "members")


class JobPoller:
    """Reads one job repeatedly, with pauses that double up to a second."""

    def __init__(self, job: JobRef | str, timeout: Seconds | None) -> None:
        self._id, self._queue = id_and_queue(job)
        self._timeout_s = math.inf if timeout is None else check_timeout(timeout)
        self._deadline = time.monotonic() + self._timeout_s
        self._pause_s = FIRST_PAUSE_S
        self._last: Job | None = None

    def next_change(self) -> Plan[Job]:
        """Returns the job: at once the first time, later when it has changed. Raises TimeoutError or JobNotFound."""
        last = self._last
        while True:
            if last is not None:
                yield from self._pause(last)
            job = yield from follow_job(get_job_summary, self._id, self._queue, self._deadline - time.monotonic())
            self._queue = job.queue
            if job.state in ENDED:
                job = yield from get_job(self._id, queue=self._queue)
            if last is None or _watched_fields(job) != _watched_fields(last):
                self._last = job
                return job

    def _pause(self, job: Job) -> Plan[None]:
        remaining_s = self._deadline - time.monotonic()
        if remaining_s <= 0:
            hint = f": check that a worker serves the queue {job.queue}" if job.state is JobState.READY else ""
            if job.waits_for == "batch" and job.members:
                hint = f": it waits for its batch (open members: {job.members.open:,})"
            raise TimeoutError(f"job {job.id} is still {job.state} after {self._timeout_s:g} s{hint}")
        yield from Pause(min(self._pause_s, remaining_s))
        self._pause_s = min(2 * self._pause_s, LONGEST_PAUSE_S)


def wait_for_end(job: JobRef | str, timeout: Seconds | None) -> Plan[Job]:
    """Returns a job with its content when it has ended."""
    poller = JobPoller(job, timeout)
    while True:
        current = yield from poller.next_change()
        if current.state in ENDED:
            return current


def wait_for_result(job: JobRef | str, task: AnyTask | None, timeout: Seconds | None) -> Plan[Any]:
    """Returns the decoded result of a job when it has completed. Raises JobFailed."""
    if not isinstance(task, Task | None):
        raise BadInput([FieldProblem("task", "must be a function with @task; pass a timeout as timeout=...")])
    if task is None and isinstance(job, JobRef):
        task = job.task
    ended = yield from wait_for_end(job, timeout)
    if task is not None and task.name != ended.type:
        raise BadInput([FieldProblem("task", f"job {ended.id} belongs to the task {ended.type}, not {task.name}")])
    if ended.state is not JobState.COMPLETED:
        raise JobFailed(ended)
    decode = decode_result if task is None else task.decode_result
    return decode(ended.result or b"")
