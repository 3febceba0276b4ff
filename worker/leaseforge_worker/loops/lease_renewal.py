"""Renews leases in a separate thread, so that a blocked event loop does not lose them."""

import resource
import threading
from collections.abc import Callable

import structlog

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.core.transitions.claim.leases import HELD_GIL, LEASE_LOST, explain_loss, renew_call
from leaseforge.model.errors import StoreError
from leaseforge.model.limits import CHUNK
from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.sync_store import SyncStore
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob, Stop
from leaseforge_worker.jobs.outcomes import Failure
from leaseforge_worker.monitoring.monitor import Monitor

log = structlog.get_logger()


_NAMED = 10
"""Jobs named in a warning; there may be hundreds."""
_NAMED_TYPES = 3
_WAITS_FOR_GIL = 10
"""A thread that cannot get the GIL tries again every 5 ms. One that waits for time or for Redis waits a few times."""


class LeaseRenewer:
    """Renews all leases of this worker, in a thread. Each lease is renewed after a third of its time.

    Calls `stop_fenced` for a job that another worker has claimed, and `stop_cancelled` for a job that an operator
    cancelled. Calls `renewed` and `each_pass` after each pass. All of them are called in this thread.

    After a network error it tries again without limit, because only Redis knows whether a lease is lost.
    """

    def __init__(
        self,
        *,
        store: SyncStore,
        claimed_jobs: ClaimedJobs,
        lease_ms: int,
        stop_fenced: Callable[[ClaimedJob], None],
        stop_cancelled: Callable[[ClaimedJob], None],
        renewed: Callable[[], None],
        each_pass: Callable[[], None],
        monitor: Monitor,
    ) -> None:
        self._store = store
        self._claimed_jobs = claimed_jobs
        self._lease_ms = lease_ms
        self._period_s = lease_ms / 3000
        self._stop_fenced = stop_fenced
        self._stop_cancelled = stop_cancelled
        self._renewed = renewed
        self._each_pass = each_pass
        self._redis_status = monitor.redis_status
        self._metrics = monitor.metrics
        self._heartbeats = monitor.heartbeats
        self._clock = monitor.clock
        self._wake = threading.Event()
        self._stopped = False
        self._early = False
        self._delay: Failure | None = None
        """Why this thread could not renew in time, until the jobs that lost their leases have it in their history."""
        self._last_check = monitor.clock(), 0
        self._failed: set[str] = set()
        self._thread: threading.Thread | None = None
        # After an outage, recovery waits for about 3 s at most, also for long leases.
        self._pauses = RetryDelays(first_s=min(0.02, self._period_s), longest_s=min(1.0, lease_ms / 10_000))

    def start(self) -> None:
        """Starts the thread."""
        self._thread = threading.Thread(target=self.run, name="renewal", daemon=True)
        self._thread.start()

    def refresh(self) -> None:
        """Starts a pass now, to confirm leases or to learn of a cancellation. Callable from any thread."""
        self._early = True
        self._wake.set()

    def stop(self, *, within_s: float) -> None:
        """Stops the thread. Waits at most `within_s` for it."""
        self._stopped = True
        self._wake.set()
        if self._thread is not None:
            self._thread.join(within_s)

    def run(self) -> None:
        """Renews leases until stopped. Goes on after a crash, because without this thread every lease expires."""
        due = self._clock()
        self._last_check = due, _waits()
        while not self._stopped:
            self._heartbeats.beat("renewal")
            self._detect_stall()
            if self._delay is None:
                self._claimed_jobs.refused = ()
            if not self._early:
                wait_s = max(0.0, due - self._clock())
                self._wake.wait(wait_s)
                self._detect_stall(wait_s=wait_s)
            if self._stopped:
                return
            self._wake.clear()
            self._early = False
            started, delay = self._clock(), self._delay
            try:
                self.run_once()
                self._each_pass()
            except StoreError as error:
                self._redis_status.failed("renewal", error)
                self._wake.wait(self._pauses.next_s())
                due = self._clock()
            except Exception:
                self._heartbeats.crashed("renewal")
                log.exception(log_events.LOOP_CRASHED, loop="renewal")
                self._wake.wait(self._pauses.next_s())
                due = self._clock()
            else:
                self._pauses.reset()
                if self._delay is delay:  # one noticed in this pass is for the next
                    self._delay = None
                due = started + self._period_s

    def _detect_stall(self, *, wait_s: float | None = None) -> None:
        """Detects that this thread was blocked. `wait_s` is the planned sleep, or None after a Redis call."""
        (began, waits), self._last_check = self._last_check, (self._clock(), _waits())
        due, now = began + (wait_s or 0.0), self._last_check[0]
        if now - due < self._period_s:
            return
        if self._last_check[1] - waits >= _WAITS_FOR_GIL:
            self._delay = Failure(HELD_GIL, self._who_held_gil(due, now))
        elif wait_s is not None and self._delay is None:
            self._delay = Failure(LEASE_LOST, f"the worker process stood still for {now - due:.1f} s")
        else:
            return  # Redis may have been slow
        log.warning(log_events.WORKER_STALLED, cause=self._delay.message)

    def _who_held_gil(self, since: float, until: float) -> str:
        """Names the tasks that ran most of the time. The one that held the GIL may have ended by now."""
        late_s = until - since
        types = {
            job.claim.type
            for job in (*self._claimed_jobs, *self._claimed_jobs.refused)
            if job.started_at and not job.isolated
            if (job.ended_at or until) - max(job.started_at, since) > late_s / 2
        }
        task = " or ".join(sorted(types)) if 0 < len(types) <= _NAMED_TYPES else "a task of this worker"
        return f"{task} held the GIL for {late_s:.1f} s; use isolate=True"

    def run_once(self) -> None:
        """Renews all leases once. If a queue fails, raises StoreError after trying the others.

        Queues that failed last time come last, so that they do not delay the others.
        """
        failure: StoreError | None = None
        for queue in sorted(self._claimed_jobs.queues(), key=self._failed.__contains__):
            try:
                self._renew_queue(queue)
            except StoreError as error:
                self._failed.add(queue)
                failure = failure or error
            else:
                self._failed.discard(queue)
        self._renewed()
        if failure is not None:
            raise failure

    def _renew_queue(self, queue: str) -> None:
        jobs = self._claimed_jobs.of(queue)
        for first in range(0, len(jobs), CHUNK):
            self._renew(queue, jobs[first : first + CHUNK])
        if self._delay is not None:
            jobs += [job for job in self._claimed_jobs.refused if job.claim.queue == queue]
            for first in range(0, len(jobs), CHUNK):
                self._explain(queue, jobs[first : first + CHUNK], self._delay)

    def _renew(self, queue: str, chunk: list[ClaimedJob]) -> None:
        call = renew_call(queue, lease_ms=self._lease_ms, leases=[job.lease_id for job in chunk])
        sent_at = self._clock()
        answers = self._store.run(call)
        self._detect_stall()
        self._metrics.called("heartbeat", self._clock() - sent_at)
        self._redis_status.worked("renewal")
        self._watch_gap(chunk, sent_at)
        for job, answer in zip(chunk, answers, strict=True):
            if answer is ResultCode.OK:
                job.confirmed_at = sent_at
            elif answer is ResultCode.CANCELLED:
                job.confirmed_at = sent_at
                job.stopping.pending_reason = Stop.CANCELLED
                self._stop_cancelled(job)
            elif answer is ResultCode.FENCED:
                job.stopping.pending_reason = Stop.FENCED
                self._stop_fenced(job)

    def _explain(self, queue: str, chunk: list[ClaimedJob], delay: Failure) -> None:
        """Writes the reason into the history of the jobs that lost their lease."""
        leases = [job.lease_id for job in chunk]
        self._store.run(explain_loss(queue, leases, kind=delay.kind, message=delay.message))

    def _watch_gap(self, chunk: list[ClaimedJob], now: float) -> None:
        """Warns of leases that were not confirmed for two thirds of their time."""
        gap = max(now - job.confirmed_at for job in chunk)
        if gap > self._metrics.longest_gap_s:
            self._metrics.longest_gap_s = gap
        if gap > self._lease_ms / 1500:
            late = [job.claim.id for job in chunk if now - job.confirmed_at > self._lease_ms / 1500]
            log.warning(log_events.RENEWAL_LATE, gap_s=round(gap, 3), jobs=len(late), job_ids=late[:_NAMED])


def _waits() -> int:
    """Returns how often this thread has waited, or the whole process if the system does not count threads."""
    return resource.getrusage(getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF)).ru_nvcsw
