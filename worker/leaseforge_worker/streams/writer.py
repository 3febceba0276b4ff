"""Writes the values that running jobs emit."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextvars import copy_context
from typing import NamedTuple

import structlog

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.features.streams.buffer import StreamBuffer
from leaseforge.features.streams.calls import Batch, write_stream_call
from leaseforge.model.errors import ScriptFault, StoreError
from leaseforge.model.limits import CHUNK
from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.monitoring.monitor import Monitor

log = structlog.get_logger()

EVERY_S = 0.05
_CALL_BYTES = 1024 * 1024


class _Write(NamedTuple):
    job: ClaimedJob
    buffer: StreamBuffer
    batch: Batch


class StreamWriter:
    """Writes the buffers of each queue every 50 ms, while a job of it that has emitted runs. Event loop only.

    The senders of steps and of ended attempts call `flush` first, so that no stored work lacks its values.
    """

    def __init__(self, store: Store, monitor: Monitor) -> None:
        self._store = store
        self._monitor = monitor
        self._context = copy_context()
        self._jobs: dict[str, list[ClaimedJob]] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def add(self, job: ClaimedJob) -> None:
        """Writes the job's buffer until its attempt ends."""
        queue = job.claim.queue
        if queue not in self._jobs:
            self._jobs[queue] = []
            # Not in the context of the job, because its log fields and its span would apply to other jobs.
            self._tasks[queue] = asyncio.create_task(self._write_queue(queue), context=self._context.copy())
        self._jobs[queue].append(job)

    async def flush(self, queue: str, jobs: Iterable[ClaimedJob]) -> None:
        """Writes all that these jobs have emitted so far. Raises StoreError."""
        goals = {job: (job.stream, job.stream.added) for job in jobs if job.stream is not None}
        while writes := _choose_writes(goals):
            await self._write(queue, writes)

    def close(self) -> None:
        """Stops writing."""
        for task in self._tasks.values():
            task.cancel()

    async def _write_queue(self, queue: str) -> None:
        jobs, delays = self._jobs[queue], RetryDelays(first_s=EVERY_S, longest_s=1.0)
        try:
            while jobs:
                next_at = self._monitor.clock() + EVERY_S
                try:
                    await self.flush(queue, jobs)
                    delays.reset()
                except StoreError:
                    await asyncio.sleep(delays.next_s())
                await asyncio.sleep(next_at - self._monitor.clock())
                jobs[:] = [job for job in jobs if not job.ended]
        finally:
            del self._jobs[queue], self._tasks[queue]

    async def _write(self, queue: str, writes: Sequence[_Write]) -> None:
        call = write_stream_call(queue, [(job.claim.id, job.claim.token, batch) for job, _, batch in writes])
        try:
            replies = await self._store.run(call)
        except ScriptFault as error:
            if len(writes) > 1:  # one bad job must not block the others
                for write in writes:
                    await self._write(queue, [write])
                return
            log.error(log_events.PROGRESS_REFUSED, queue=queue, job_id=writes[0].job.claim.id, error=str(error))
            replies = [ResultCode.OK]
        for write, reply in zip(writes, replies, strict=True):
            if reply is ResultCode.FENCED:
                write.buffer.clear()
            else:
                write.buffer.confirm(write.batch)


def _choose_writes(goals: Mapping[ClaimedJob, tuple[StreamBuffer, int]]) -> list[_Write]:
    """Fills one call from the buffers that have not reached their number of events."""
    writes: list[_Write] = []
    size = 0
    for job, (buffer, goal) in goals.items():
        for batch in buffer.next_batches() if buffer.confirmed < goal else ():
            size += len(batch.events)
            if size > _CALL_BYTES or len(writes) == CHUNK:
                return writes
            writes.append(_Write(job, buffer, batch))
    return writes
