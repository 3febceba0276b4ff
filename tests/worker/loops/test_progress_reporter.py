"""Progress and log lines of an attempt: buffered, sent once, and sent before the attempt is settled."""

from collections.abc import Sequence
from typing import Any

import pytest
from structlog.testing import capture_logs

from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call
from leaseforge_worker.jobs.buffers import ProgressBuffer, ProgressUpdate
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob, Stop
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.loops.progress_reporter import EVERY_S, ProgressReporter
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.streams.writer import StreamWriter
from tests.worker.builders import Clock, claimed_job


def test_lines_are_numbered_on_and_the_newest_progress_is_sent() -> None:
    buffer = ProgressBuffer()
    buffer.add_log_line("a")
    buffer.set_progress(1, "")
    buffer.set_progress(2, "two")
    buffer.add_log_line("b")

    assert buffer.next_update() == ProgressUpdate(1, ("a", "b"), (2, "two"))
    buffer.confirm_update()
    assert buffer.next_update() is None
    buffer.add_log_line("c")
    assert buffer.next_update() == ProgressUpdate(3, ("c",), None)


def test_an_unconfirmed_update_stays_the_same() -> None:
    buffer = ProgressBuffer()
    buffer.add_log_line("a")
    first = buffer.next_update()
    buffer.add_log_line("b")

    assert buffer.next_update() is first
    buffer.confirm_update()
    assert buffer.next_update() == ProgressUpdate(2, ("b",), None)


def test_too_many_lines_lose_the_oldest_and_say_how_many() -> None:
    buffer = ProgressBuffer()
    for number in range(250):
        buffer.add_log_line(str(number))

    said = buffer.next_update()

    assert said is not None
    assert len(said.lines) == 200
    assert said.lines[0].startswith("(51 lines dropped")
    assert said.lines[1:] == tuple(str(number) for number in range(51, 250))


def test_a_closed_buffer_ignores_reports() -> None:
    buffer = ProgressBuffer()
    buffer.close()
    buffer.add_log_line("late")
    buffer.set_progress(1, "")

    assert not buffer.has_unsent


class ReporterHarness:
    """A progress reporter over a scripted store."""

    def __init__(self, *answers: Any) -> None:
        self.clock = Clock()
        self.answers = list(answers)
        self.calls: list[Sequence[Call[Any]]] = []
        self.running: list[ClaimedJob] = []
        self.settlements = SettlementQueues(ClaimedJobs())
        self.cancelled: list[ClaimedJob] = []
        self.lost: list[ClaimedJob] = []
        self.monitor = Monitor(self.clock)
        self.reporter = ProgressReporter(
            store=self,
            streams=StreamWriter(self, self.monitor),
            running=lambda: self.running,
            settlements=self.settlements,
            stop_cancelled=self.cancelled.append,
            stop_fenced=self.lost.append,
            monitor=self.monitor,
        )

    @property
    def settled(self) -> list[ClaimedJob]:
        return list(self.settlements.ended["default"])

    async def run_many(self, calls: Sequence[Call[Any]], /) -> list[Any]:
        self.calls.append(calls)
        answer = self.answers.pop(0) if self.answers else ResultCode.OK
        if isinstance(answer, Exception):
            raise answer
        return [answer] * len(calls)

    def start_job(self, *lines: str) -> ClaimedJob:
        job = claimed_job(self.clock)
        self.running.append(job)
        for line in lines:
            job.add_log_line(line)
        return job

    def end(self, job: ClaimedJob) -> None:
        job.ended = True
        self.running.remove(job)
        job.settlement = Settlement(job.claim.id, job.claim.token, Outcome.COMPLETE)
        self.settlements.add(job)


async def test_progress_is_sent_at_most_once_a_second() -> None:
    harness = ReporterHarness()
    job = harness.start_job("a")
    harness.start_job()
    await harness.reporter.run_once()
    job.add_log_line("b")
    await harness.reporter.run_once()
    assert [list(calls[0].rest) for calls in harness.calls] == [["a"]]

    harness.clock.now += EVERY_S
    await harness.reporter.run_once()

    assert [list(calls[0].rest) for calls in harness.calls] == [["a"], ["b"]]


async def test_no_call_is_sent_without_progress() -> None:
    harness = ReporterHarness()
    job = harness.start_job()

    await harness.reporter.run_once()

    assert harness.calls == []
    assert job.progress is None


async def test_the_last_progress_is_sent_at_once_and_before_the_settlement() -> None:
    harness = ReporterHarness(StoreUnavailable("away"))
    await harness.reporter.run_once()
    job = harness.start_job("last")
    job.report_progress(100, "")
    harness.end(job)

    with pytest.raises(StoreUnavailable):
        await harness.reporter.run_once()
    assert harness.settled == []
    assert len(harness.settlements.awaiting_progress) == 1
    assert harness.monitor.redis_status.degraded
    await harness.reporter.run_once()

    assert harness.settled == [job]
    assert len(harness.settlements.awaiting_progress) == 0
    assert [[list(call.rest) for call in calls] for calls in harness.calls] == [[["last"], []]] * 2
    assert not harness.monitor.redis_status.degraded


async def test_progress_after_a_failed_call_is_also_sent_before_the_settlement() -> None:
    harness = ReporterHarness(StoreUnavailable("away"))
    job = harness.start_job("a")
    with pytest.raises(StoreUnavailable):
        await harness.reporter.run_once()
    job.add_log_line("b")
    harness.end(job)

    await harness.reporter.run_once()
    assert harness.settled == []
    await harness.reporter.run_once()

    assert harness.settled == [job]
    assert [(dict(calls[0].args)["first"], list(calls[0].rest)) for calls in harness.calls] == [
        (1, ["a"]),
        (1, ["a"]),
        (2, ["b"]),
    ]


async def test_a_cancelled_or_fenced_reply_stops_the_attempt() -> None:
    harness = ReporterHarness(ResultCode.CANCELLED, ResultCode.FENCED)
    job = harness.start_job("a")
    await harness.reporter.run_once()
    assert (harness.cancelled, harness.lost) == ([job], [])

    job.add_log_line("b")
    harness.clock.now += EVERY_S
    await harness.reporter.run_once()
    assert harness.lost == [job]

    job.stopping.reason = Stop.FENCED
    job.add_log_line("c")
    harness.clock.now += EVERY_S
    await harness.reporter.run_once()
    assert len(harness.calls) == 2


async def test_progress_that_breaks_the_script_is_dropped_and_the_rest_is_sent() -> None:
    harness = ReporterHarness(ScriptFault("log failed"), ScriptFault("log failed"))
    bad, good = harness.start_job("bad"), harness.start_job("good")
    harness.end(bad)
    harness.end(good)

    with capture_logs() as logs:
        await harness.reporter.run_once()

    assert harness.settled == [bad, good]
    assert [(entry["event"], entry["job_id"]) for entry in logs] == [("progress_refused", bad.claim.id)]
