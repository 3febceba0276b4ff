"""Sends progress and log lines of running jobs to Redis."""

import asyncio
from collections.abc import Callable, Iterable

import structlog

from leaseforge.core.transitions.claim.leases import log_call, progress_call
from leaseforge.model.errors import ScriptFault, StoreError
from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge.store.call import Call
from leaseforge_worker.jobs.job import ClaimedJob, Stop
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.runtime.periodic import PeriodicLoop
from leaseforge_worker.streams.writer import StreamWriter

log = structlog.get_logger()


EVERY_S = 1.0
_BATCH_SIZE = 20
"""Jobs whose progress is sent in one request. Each has up to 200 lines of 1 KiB, and a state of 256 KiB."""


class ProgressReporter:
    """Sends new progress and log lines to Redis once a second.

    When an attempt ends, its last progress and output are sent before its settlement. Redis refuses them afterwards.
    If Redis replies that the job is cancelled or has another owner, `stop_cancelled` or `stop_fenced` is called.
    `wake` is called with a queue whose ended attempts cannot be settled, because their progress was not sent.
    """

    def __init__(
        self,
        *,
        store: Store,
        streams: StreamWriter,
        running: Callable[[], Iterable[ClaimedJob]],
        settlements: SettlementQueues,
        stop_cancelled: Callable[[ClaimedJob], None],
        stop_fenced: Callable[[ClaimedJob], None],
        monitor: Monitor,
        wake: Callable[[str], None] = lambda _queue: None,
    ) -> None:
        self._store = store
        self._streams = streams
        self._running = running
        self._settlements = settlements
        self._stop_cancelled = stop_cancelled
        self._stop_fenced = stop_fenced
        self._wake = wake
        self._redis_status = monitor.redis_status
        self._metrics = monitor.metrics
        self._clock = monitor.clock
        self._ended = settlements.awaiting_progress
        self._loop = PeriodicLoop(
            "progress", monitor, first_s=0.05, longest_s=EVERY_S, requested=settlements.progress_due
        )

    async def run(self) -> None:
        """Runs until it is cancelled. Tries again while Redis is not available."""
        await self._loop.run(self.run_once)

    async def run_once(self) -> None:
        """Sends what is due. Raises StoreError if a queue failed, after trying all queues."""
        is_due = self._loop.start_round()
        senders = dict.fromkeys(self._ended)
        if is_due:
            self._loop.schedule_in(EVERY_S)
            reporting = (
                job for job in self._running() if job.has_unsent_progress and job.stopping.reason is not Stop.FENCED
            )
            senders |= dict.fromkeys(reporting)
        by_queue: dict[str, list[ClaimedJob]] = {}
        for job in senders:
            by_queue.setdefault(job.claim.queue, []).append(job)
        async with asyncio.TaskGroup() as group:
            sending = [group.create_task(self._send_queue(queue, jobs)) for queue, jobs in by_queue.items()]
        for task in sending:
            if error := task.result():
                raise error

    async def _send_queue(self, queue: str, reporting: list[ClaimedJob]) -> StoreError | None:
        """Sends the progress of one queue. Returns the error, because in a cluster other queues may still work."""
        try:
            await self._streams.flush(queue, [job for job in reporting if job in self._ended])
            for first in range(0, len(reporting), _BATCH_SIZE):
                await self._send(queue, reporting[first : first + _BATCH_SIZE])
        except StoreError as error:
            self._redis_status.failed(f"progress:{queue}", error)
            if any(job in self._ended for job in reporting):
                self._wake(queue)  # later queues leave the slots of these jobs free until this queue sends a call
            return error
        self._redis_status.worked(f"progress:{queue}")
        return None

    async def _send(self, queue: str, reporting: list[ClaimedJob]) -> None:
        senders: list[ClaimedJob] = []
        calls: list[Call[ResultCode]] = []
        for job in reporting:
            for call in _calls(job):
                senders.append(job)
                calls.append(call)
        sent_at = self._clock()
        try:
            replies = await self._store.run_many(calls) if calls else []
        except ScriptFault as error:
            if len(reporting) > 1:  # try one by one, so that one bad job does not block the others
                for job in reporting:
                    await self._send(queue, [job])
                return
            log.error(log_events.PROGRESS_REFUSED, queue=queue, job_id=reporting[0].claim.id, error=str(error))
            replies = [ResultCode.OK] * len(calls)
        else:
            if calls:
                self._metrics.called("progress", self._clock() - sent_at)
        refused = {job: reply for job, reply in zip(senders, replies, strict=True) if reply is not ResultCode.OK}
        for job in reporting:
            self._handle_reply(job, refused.get(job, ResultCode.OK))

    def _handle_reply(self, job: ClaimedJob, reply: ResultCode) -> None:
        """Confirms the progress, or stops the attempt if Redis refused it."""
        if job.progress is not None:
            job.progress.confirm_update()
        if reply is ResultCode.FENCED:
            self._stop_fenced(job)
        elif reply is ResultCode.CANCELLED:
            self._stop_cancelled(job)
        if job in self._ended:
            has_unsent = job.has_unsent_progress or (job.stream is not None and job.stream.has_unsent)
            if has_unsent and reply is not ResultCode.FENCED:
                self._loop.request_round()  # more was reported after the last request
            else:
                del self._ended[job]
                self._settlements.settle(job)


def _calls(job: ClaimedJob) -> list[Call[ResultCode]]:
    """The calls that send the new progress of a job."""
    update = job.progress.next_update() if job.progress is not None else None
    if update is None:
        return []
    claim = job.claim
    calls = []
    if update.lines:
        calls.append(log_call(claim.queue, claim.id, claim.token, first=update.first, lines=update.lines))
    if update.progress is not None or update.values:
        percent, note = update.progress or (None, "")
        calls.append(progress_call(claim.queue, claim.id, claim.token, percent=percent, note=note, **update.values))
    return calls
