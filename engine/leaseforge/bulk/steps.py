"""Steps of the runner of bulk operations.

Each step is one script call. All progress is stored in Redis, so that another process can continue after any step. The
runner keeps a copy in `BulkProgress`.
"""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from leaseforge import limits
from leaseforge.bulk.calls import (
    BulkReply,
    QueueProgress,
    act_call,
    collect_call,
    count_outcomes_call,
    drop_progress_call,
    pick_call,
    read_progress_call,
)
from leaseforge.bulk.model import REPLAY_ACTIONS, BulkCounts, BulkFilter, BulkOperation, BulkSample, sum_progress
from leaseforge.jobs import JobState
from leaseforge.observability import tracing
from leaseforge.queries.queues import list_queue_names
from leaseforge.store.call import Batch, Plan

SAMPLE_SIZE = 20
MAX_WATCHED = 1000
"""Jobs of a queue that are checked at the same time for whether they failed again. Others are not checked."""


@dataclass(slots=True)
class BulkProgress:
    """The progress of an operation in each of its queues."""

    operation: BulkOperation
    queues: tuple[str, ...]
    by_queue: dict[str, QueueProgress] = field(default_factory=dict)
    is_cut: bool = False

    @property
    def found(self) -> int:
        """Number of jobs collected so far."""
        return sum(progress.found for progress in self.by_queue.values())

    def counts(self) -> BulkCounts:
        """Returns the totals of all queues."""
        return sum_progress(self.by_queue.values(), searched=self.operation.counts.searched)

    def next_to_act_on(self) -> str | None:
        """Returns the next queue with jobs to change, or None."""
        return next((queue for queue in self.queues if self.by_queue[queue].at < self.by_queue[queue].found), None)

    def fault(self) -> str:
        """Returns the text of a script error that affected a single job, or ''."""
        return next((progress.fault for progress in self.by_queue.values() if progress.fault), "")


def load_progress(operation: BulkOperation) -> Plan[BulkProgress]:
    """Reads the progress of an operation from Redis."""
    queues: Sequence[str] = operation.queues
    if operation.ready_at is None:
        queues = operation.order.filter.named_queues or (yield from list_queue_names())
    replies = yield from Batch([read_progress_call(queue, operation.id) for queue in queues])
    progress_by_queue = {queue: progress for queue, (progress, _) in zip(queues, replies, strict=True)}
    return BulkProgress(operation, tuple(queues), progress_by_queue)


FINISHED = "over"
NOT_FOUND = "not_found"


def collect_jobs(
    work: BulkProgress, *, term: int, max_jobs: int, entries_per_step: int = limits.OPERATION_CHUNK
) -> Plan[str]:
    """Collects the next jobs. Returns ok, already_done, fenced, or FINISHED after the last job.

    An operation has at most `max_jobs` jobs; if more match, it is cut. Each step reads `entries_per_step` jobs.
    """
    operation, filter = work.operation, work.operation.order.filter
    stages_by_queue = {queue: _stages(operation, queue) for queue in work.queues} if filter.groups else None
    shared = [] if stages_by_queue else _stages(operation, "")

    def stages_of(queue: str) -> list[Any]:
        return stages_by_queue[queue] if stages_by_queue else shared

    remaining = max_jobs - work.found
    queue = next((queue for queue in work.queues if work.by_queue[queue].stage < len(stages_of(queue))), None)
    if queue is None:
        return FINISHED
    if remaining <= 0:
        work.is_cut = True
        return FINISHED
    progress = work.by_queue[queue]
    reply: BulkReply
    if filter.ids is not None:
        batch = stages_of(queue)[progress.stage]
        reply = yield from pick_call(
            queue,
            operation.id,
            batch,
            term=term,
            step=progress.step,
            as_of_ms=operation.as_of_ms,
            filter=_encode_filter(operation),
            stage=progress.stage + 1,
        )
    else:
        key, state = stages_of(queue)[progress.stage]
        reply = yield from collect_call(
            queue,
            operation.id,
            key=key,
            state=state,
            term=term,
            step=progress.step,
            as_of_ms=operation.as_of_ms,
            limit=entries_per_step,
            max_jobs=remaining,
            filter=_encode_filter(operation),
        )
    work.by_queue[queue] = reply.progress
    return reply.result


def sample_jobs(work: BulkProgress) -> Plan[list[BulkSample]]:
    """Returns the first 20 jobs of an operation."""
    samples: list[BulkSample] = []
    for queue in (queue for queue in work.queues if work.by_queue[queue].found):
        if len(samples) >= SAMPLE_SIZE:
            break
        _, rows = yield from read_progress_call(queue, work.operation.id, sample=SAMPLE_SIZE - len(samples))
        samples += [BulkSample(job_id, queue, job_type) for job_id, job_type in rows]
    return samples


def act_on_jobs(work: BulkProgress, queue: str, *, term: int, limit: int) -> Plan[tuple[str, int]]:
    """Changes the next jobs of a queue. Returns the result and the number of jobs that were handled.

    The result is ok, already_done, fenced, halted, or NOT_FOUND if the collected jobs are no longer stored.
    """
    order, progress = work.operation.order, work.by_queue[queue]
    started_ns = time.time_ns()
    reply = yield from act_call(
        queue,
        work.operation.id,
        order.action,
        term=term,
        run=work.operation.run,
        at=progress.at,
        limit=limit,
        watch=MAX_WATCHED if order.stop_at_failure_rate is not None and order.action in REPLAY_ACTIONS else 0,
    )
    tracing.record_transitions(reply.moves, since_ns=started_ns)
    if reply.result == NOT_FOUND:
        return reply.result, 0
    work.by_queue[queue] = reply.progress
    if reply.result == "ok" and reply.progress.at == progress.at:
        return NOT_FOUND, 0
    return reply.result, max(0, reply.progress.at - progress.at)


def count_outcomes(work: BulkProgress) -> Plan[None]:
    """Checks whether jobs that ran again completed or failed again, up to 100 in each queue."""
    queues = [queue for queue in work.queues if work.by_queue[queue].at]
    calls = [count_outcomes_call(queue, work.operation.id, limit=limits.OPERATION_CHUNK) for queue in queues]
    for queue, reply in zip(queues, (yield from Batch(calls)), strict=True):
        if reply.result == "ok":
            work.by_queue[queue] = reply.progress


def drop_empty_queues(work: BulkProgress) -> Plan[None]:
    """Deletes the progress in queues without matching jobs."""
    empty = [queue for queue in work.queues if not work.by_queue[queue].found]
    yield from Batch([drop_progress_call(queue, work.operation.id) for queue in empty])
    work.queues = tuple(queue for queue in work.queues if queue not in set(empty))
    work.by_queue = {queue: work.by_queue[queue] for queue in work.queues}


def drop_progress(work: BulkProgress) -> Plan[None]:
    """Deletes the progress of a finished operation in all queues."""
    yield from Batch([drop_progress_call(queue, work.operation.id) for queue in work.queues])


def _stages(operation: BulkOperation, queue: str) -> list[Any]:
    """Returns what to search in a queue: batches of job ids, or sorted sets as (key, state)."""
    filter = operation.order.filter
    if filter.ids is not None:
        ids = list(dict.fromkeys(filter.ids))
        return [ids[start : start + limits.OPERATION_CHUNK] for start in range(0, len(ids), limits.OPERATION_CHUNK)]
    if (groups := filter.groups_of(queue)) is not None:
        return [(f"index:error:{group}", JobState.DEAD) for group in groups]
    return [(state, state) for state in filter.states_for(operation.order.action)]


def _encode_filter(operation: BulkOperation) -> Mapping[str, Any]:
    """Returns the filter in the form that the scripts read, with times in ms."""
    filter: BulkFilter = operation.order.filter
    fields: dict[str, Any] = {"states": {str(state): True for state in filter.states_for(operation.order.action)}}
    for name in ("type", "tag", "group", "operation"):
        if (text := getattr(filter, name)) is not None:
            fields[name] = text
    if filter.error is not None:
        # bytes.lower() changes A to Z only, like string.lower() in the script.
        fields["error"] = filter.error.encode("utf-8", "replace").lower().decode()
    for name in ("created_since", "created_until", "finished_since", "finished_until"):
        if (at := getattr(filter, name)) is not None:
            fields[name] = round(at.timestamp() * 1000)
    return fields
