"""Drains a worker that was asked to stop: finishes its running jobs and gives back the others."""

import asyncio
import time
from collections.abc import Callable

import structlog

from leaseforge.observability import log_events
from leaseforge_worker.job_runner import JobRunner
from leaseforge_worker.jobs.job import Stop
from leaseforge_worker.loops.follow_up_forwarder import FollowUpForwarder
from leaseforge_worker.running.recycling import Predecessor
from leaseforge_worker.running.stopping import SHORT_GRACE_S
from leaseforge_worker.runtime.periodic import end_tasks

log = structlog.get_logger()

_AFTER_DRAIN_S = 1.8
"""Time after the drain for stopped handlers to clean up and for the last settlements. Other workers recover the jobs
that need longer, when their leases end."""
_CLAIM_TIMEOUT_S = 0.5
"""Time to wait for the answer to a claim that was sent before the drain."""
_POLL_S = 0.01
_FINISH_POLL_S = 0.05


async def drain(jobs: JobRunner, *, timeout_s: float, waits: asyncio.Task[None], forwarder: FollowUpForwarder) -> None:
    """Stops claiming, lets running jobs finish for `timeout_s`, then stops them and gives them back.

    If Redis is away, results, logs and follow-ups wait for it for the same `timeout_s`.
    Jobs that are given back keep their number of attempts. The claim loops and the renewal of leases must still run.
    `waits` is the task that waits for wake tokens. It is ended here.
    """
    slots = jobs.slots

    def is_done() -> bool:
        slots.give_back_waiting()  # after an outage, a claim gets its answer late
        return not (slots.running or jobs.expects_jobs or jobs.unsettled or forwarder.is_busy)

    started = time.monotonic()
    log.info(log_events.WORKER_DRAINING, running=len(slots.running), buffered=slots.buffered, within_s=timeout_s)
    slots.pause()
    slots.give_back_waiting()
    # A claim that was sent before may still bring jobs. Those that start may finish, the others are given back.
    await _wait_until(lambda: not jobs.is_claiming, _CLAIM_TIMEOUT_S)
    given_back = 0
    has_finished = await _wait_until(is_done, started + timeout_s - time.monotonic())
    deadline = time.monotonic() + _AFTER_DRAIN_S
    if not has_finished:
        given_back = await _stop_running(jobs)
    await _wait_until(lambda: not jobs.unsettled, deadline - time.monotonic())
    # No other worker may serve these queues for a long time, so their follow-ups and batch reports are sent now.
    for queue in jobs.claim_loops:
        forwarder.forward_soon(queue)
    await _return_wake_tokens(jobs, waits, deadline - time.monotonic())
    await _wait_until(lambda: not forwarder.is_busy, deadline - time.monotonic())
    took_s = round(time.monotonic() - started, 3)
    log.info(log_events.WORKER_DRAINED, took_s=took_s, given_back=given_back, unsettled=jobs.unsettled)


async def finish_jobs(jobs: JobRunner, *, report: Callable[[Predecessor], None], unless: Callable[[], bool]) -> None:
    """Lets the running jobs of a recycled process finish, however long they take. Reports each freed slot."""
    slots, reported = jobs.slots, None
    while not unless():
        slots.give_back_waiting()
        if len(slots.running) != reported:
            reported = len(slots.running)
            oldest = min(slots.running, key=lambda job: job.claimed_at, default=None)
            report(Predecessor(reported, {} if oldest is None else oldest.log_fields))
        if not slots.running and not jobs.unsettled:
            return
        await asyncio.sleep(_FINISH_POLL_S)


async def _stop_running(jobs: JobRunner) -> int:
    """Stops all running jobs and gives them back. Returns their number."""
    running = list(jobs.slots.running)
    for job in running:
        jobs.attempts.stopper.stop(job, Stop.RELEASED)
    if not await _wait_until(lambda: not jobs.slots.running, SHORT_GRACE_S):
        for job in list(jobs.slots.running):
            jobs.attempts.stopper.abandon(job)
    return len(running)


async def _return_wake_tokens(jobs: JobRunner, waits: asyncio.Task[None], timeout_s: float) -> None:
    """Ends the wait for wake tokens. It may have just taken one, so each queue with work gets its token back.

    It also waits for a rate's timer that ends in time, or the queue would pause until the next sweep.
    """
    deadline = asyncio.get_running_loop().time() + timeout_s
    await end_tasks([waits])
    claim_loops = jobs.claim_loops.values()
    for claim_loop in claim_loops:
        claim_loop.wake()  # without a free slot this only puts the token back
    await _wait_until(
        lambda: not any(loop.owes_wakeup or loop.has_rate_timer_before(deadline) for loop in claim_loops), timeout_s
    )


async def _wait_until(condition: Callable[[], bool], timeout_s: float) -> bool:
    """Waits until a condition is true. Returns False after the timeout."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= deadline:
            return False
        await asyncio.sleep(_POLL_S)
    return True
