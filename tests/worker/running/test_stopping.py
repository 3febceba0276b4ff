"""Attempts that are ended before their handler is done: timeouts, cancellation, lost leases, drain."""

import asyncio
import contextlib
import sys
import threading
import time
from collections.abc import Callable

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.retry_policy import Retry
from leaseforge.tasks.context import Context, Interrupted
from leaseforge.tasks.decorator import task
from leaseforge_worker.jobs.job import Stop
from leaseforge_worker.running import stopping
from tests.support.waiting import eventually
from tests.worker.runner import Runner


async def test_a_coroutine_over_its_time_is_cancelled_and_fails(running: Callable[..., Runner]) -> None:
    @task(timeout=0.02)
    async def forever(ctx: Context) -> None:
        await asyncio.Event().wait()

    runner = running(forever)
    job = runner.start("forever")
    runner.clock.now += 0.02
    settlement = await runner.end(job)

    assert settlement is not None
    assert (settlement.error_kind, settlement.timed_out, job.cancelled) == ("timeout", True, True)
    assert settlement.error_message == "still running after 20 ms"
    assert runner.attempts.stopper.abandoned == 0


@pytest.mark.parametrize(("retry", "permanent"), [(None, "permanent"), (Retry(after=7), "")])
async def test_timeout_without_retries_is_final_unless_the_task_asks_for_one(running, retry, permanent):
    @task(timeout=0.02, retry_timeouts=False)
    async def forever(ctx: Context) -> None:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError as error:
            raise retry or error from None

    runner = running(forever)
    job = runner.start("forever")
    await eventually(lambda: job.entered)
    runner.clock.now += 0.02
    settlement = await runner.end(job)

    assert (settlement.timed_out, settlement.permanent) == (True, permanent)
    assert retry is None or settlement.delay_ms == 7000


async def test_the_jobs_own_timeout_wins(running: Callable[..., Runner]) -> None:
    @task(timeout=3600)
    async def forever(ctx: Context) -> None:
        await asyncio.Event().wait()

    runner = running(forever)
    job = runner.start("forever", options=AttemptLimits(timeout_ms=10))
    runner.clock.now += 0.01

    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.timed_out


async def test_a_handler_that_finishes_although_asked_to_stop_has_finished(running: Callable[..., Runner]) -> None:
    @task(timeout=0.01)
    async def stubborn(ctx: Context) -> str:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            return "saved what there was"
        return ""

    runner = running(stubborn)
    job = runner.start("stubborn")
    runner.clock.now += 0.01
    settlement = await runner.end(job)

    assert settlement is not None
    assert (settlement.outcome, settlement.result) == (Outcome.COMPLETE, b'"saved what there was"')


@pytest.mark.parametrize(
    ("stop", "reason", "outcome"),
    [
        (Stop.TIMEOUT, "timeout", Outcome.FAIL),
        (Stop.CANCELLED, "cancelled", Outcome.CANCELLED),
        (Stop.RELEASED, "shutdown", Outcome.RELEASE),
        (Stop.FENCED, "lease_lost", None),
    ],
)
async def test_a_thread_that_goes_on_is_interrupted_and_settled_after_its_cleanup(running, stop, reason, outcome):
    reasons, started, may_end = [], threading.Event(), threading.Event()

    @task
    def spins(ctx):
        try:
            started.set()
            while True:
                with contextlib.suppress(Exception):
                    time.sleep(0.001)
        except Interrupted as error:
            reasons.append(error.reason)
            may_end.wait(20)
        return "swallowed it"

    runner = running(spins)
    job = runner.start("spins")
    await eventually(started.is_set)
    runner.attempts.stopper.stop(job, stop)
    assert (job.cancelled, job.stopping.is_interrupted) == (True, False)
    await runner.expire(job)
    await eventually(lambda: reasons)
    assert (reasons, job.ended) == ([reason], False)
    may_end.set()
    settlement = await runner.end(job)

    assert (settlement and settlement.outcome) == outcome
    assert not job.stopping.is_abandoned


async def test_a_thread_that_returns_after_its_timeout_has_timed_out(running):
    @task(timeout=60)
    def polite(ctx):
        while not ctx.cancelled:
            time.sleep(0.001)
        return "half done"

    runner = running(polite)
    job = runner.start("polite")
    await runner.expire(job)

    assert (await runner.end(job)).timed_out


async def test_a_blocked_thread_is_abandoned_after_the_stop_timeout_and_interrupted_when_it_wakes(running):
    release, steps = threading.Event(), []

    @task(timeout=60)
    def blocks(ctx):
        steps.append("before")
        release.wait(20)
        steps.append("after")

    runner = running(blocks)
    job = runner.start("blocks")
    await eventually(lambda: steps)
    for _deadline in ("timeout", "interruption", "stop timeout"):
        assert not job.ended
        await runner.expire(job)
    settlement = await runner.end(job)

    assert (settlement.timed_out, settlement.abandoned, runner.clock.now - job.started_at) == (True, True, 90)
    assert runner.attempts.stopper.abandoned_jobs == {job}
    sys.setprofile(lambda *_: None)  # must not hang while the interruption waits
    assert runner.attempts.stopper.abandoned == 1
    sys.setprofile(None)
    release.set()
    await eventually(lambda: runner.attempts.stopper.abandoned == 0)
    assert steps == ["before"]


@pytest.mark.slow
async def test_an_interruption_never_reaches_the_next_job_of_the_thread(running):
    @task
    def short(ctx, turns: int):
        for _ in range(turns):
            pass

    runner = running(short, slots=1)
    for turns in range(0, 60_000, 300):
        stopped = runner.start("short", b"%d" % turns)
        runner.attempts.stopper.stop(stopped, Stop.CANCELLED)
        time.sleep(0)
        runner.clock.now += stopping.GRACE_S
        runner.attempts.stopper.deadlines._sweep()
        while not stopped.ended:
            await asyncio.sleep(0)
        healthy = runner.start("short", b"0")
        while not healthy.ended:
            await asyncio.sleep(0)

        assert healthy.settlement.outcome is Outcome.COMPLETE


async def test_without_interrupt_a_thread_over_its_time_fails_at_once_and_goes_on(running):
    release, told = threading.Event(), threading.Event()

    @task(timeout=60, interrupt=False)
    def blocks(ctx):
        release.wait(20)
        if ctx.cancelled:
            told.set()
        return "too late"

    runner = running(blocks, slots=2)
    job = runner.start("blocks")
    await runner.expire(job)
    settlement = await runner.end(job)

    assert (settlement.timed_out, settlement.abandoned) == (True, True)
    assert (runner.attempts.stopper.abandoned, runner.slots_exhausted) == (1, 0)
    release.set()
    await eventually(lambda: runner.attempts.stopper.abandoned == 0)
    assert told.is_set()
    assert runner.ended == [job]


async def test_abandoned_threads_are_replaced_until_as_many_are_gone_as_there_are_slots(
    running: Callable[..., Runner],
) -> None:
    release = threading.Event()

    @task(timeout=0.01, interrupt=False)
    def blocks(ctx: Context) -> None:
        release.wait(20)

    @task
    def quick(ctx: Context) -> str:
        return "done"

    runner = running(blocks, quick, slots=2)
    for slots_exhausted in (0, 1):
        job = runner.start("blocks")
        runner.clock.now += 0.01
        await runner.end(job)
        assert runner.slots_exhausted == slots_exhausted

    assert (await runner.settlement("quick")).result == b'"done"'
    release.set()
    await eventually(lambda: runner.attempts.stopper.abandoned == 0)


async def test_a_coroutine_that_will_not_end_is_abandoned_after_the_stop_timeout(running):
    release = asyncio.Event()

    @task(timeout=0.01)
    async def clings(ctx: Context) -> None:
        while not release.is_set():
            try:
                await release.wait()
            except asyncio.CancelledError:
                continue

    runner = running(clings, slots=2)
    job = runner.start("clings")
    await eventually(lambda: job.entered)
    for _deadline in ("timeout", "second cancellation", "stop timeout"):
        assert not job.ended
        await runner.expire(job)
    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.timed_out
    assert runner.attempts.stopper.abandoned == 1
    release.set()
    await eventually(lambda: runner.attempts.stopper.abandoned == 0)


@pytest.mark.parametrize(
    ("reason", "outcome"),
    [(Stop.CANCELLED, Outcome.CANCELLED), (Stop.RELEASED, Outcome.RELEASE), (Stop.FENCED, None)],
)
async def test_a_stopped_coroutine_settles_by_the_reason(
    running: Callable[..., Runner], reason: Stop, outcome: Outcome | None
) -> None:
    @task
    async def forever(ctx: Context) -> None:
        await asyncio.Event().wait()

    runner = running(forever)
    job = runner.start("forever")
    await eventually(lambda: job.entered)
    runner.attempts.stopper.stop(job, reason)
    settlement = await runner.end(job)

    assert (settlement.outcome if settlement else None) == outcome


@pytest.mark.parametrize("reason", [Stop.CANCELLED, Stop.RELEASED, Stop.FENCED])
async def test_a_coroutine_stopped_before_its_first_step_settles_too(
    running: Callable[..., Runner], reason: Stop
) -> None:
    steps: list[None] = []

    @task
    async def never(ctx: Context) -> None:
        steps.append(None)

    runner = running(never)
    job = runner.start("never")
    runner.attempts.stopper.stop(job, reason)
    await runner.end(job)
    await asyncio.sleep(0)

    assert steps == []


async def test_losing_the_lease_overrides_every_other_reason(running: Callable[..., Runner]) -> None:
    @task
    async def slow_to_stop(ctx: Context) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.01)

    runner = running(slow_to_stop)
    job = runner.start("slow_to_stop")
    await eventually(lambda: job.entered)
    runner.attempts.stopper.stop(job, Stop.CANCELLED)
    runner.attempts.stopper.stop(job, Stop.FENCED)
    runner.attempts.stopper.stop(job, Stop.RELEASED)

    assert await runner.end(job) is None
    assert job.stopping.reason is Stop.FENCED


async def test_an_error_while_stopping_does_not_charge_the_job(running: Callable[..., Runner]) -> None:
    @task
    async def breaks(ctx: Context) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            raise OSError("cannot clean up")

    runner = running(breaks)
    job = runner.start("breaks")
    await eventually(lambda: job.entered)
    runner.attempts.stopper.stop(job, Stop.RELEASED)
    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.outcome is Outcome.RELEASE


async def test_a_cancelled_thread_may_end_by_itself_and_its_result_counts(running: Callable[..., Runner]) -> None:
    @task
    def polite(ctx: Context) -> str:
        while not ctx.cancelled:
            threading.Event().wait(0.001)
        return "stopped early"

    runner = running(polite)
    job = runner.start("polite")
    runner.attempts.stopper.stop(job, Stop.CANCELLED)
    settlement = await runner.end(job)

    assert settlement is not None
    assert (settlement.outcome, runner.attempts.stopper.abandoned) == (Outcome.COMPLETE, 0)


async def test_a_blocked_thread_is_abandoned_when_the_worker_goes(running: Callable[..., Runner]) -> None:
    release = threading.Event()

    @task
    def blocks(ctx: Context) -> None:
        release.wait(20)

    runner = running(blocks)
    job = runner.start("blocks")
    runner.attempts.stopper.stop(job, Stop.RELEASED)
    await runner.expire(job)
    await runner.expire(job)
    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.outcome is Outcome.RELEASE
    release.set()
    await eventually(lambda: runner.attempts.stopper.abandoned == 0)
