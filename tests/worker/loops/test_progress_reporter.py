"""Progress and log lines of an attempt: buffered, sent once, and sent before the attempt is settled."""

from collections.abc import Sequence
from typing import Any

import pytest
from structlog.testing import capture_logs

from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.jobs import ResultCode
from leaseforge.store.call import Call
from leaseforge_worker.loops.progress_reporter import EVERY_S, ProgressReporter
from leaseforge_worker.metrics import WorkerMetrics
from leaseforge_worker.redis_status import RedisStatus
from leaseforge_worker.running.job import ClaimedJob, ProgressBuffer, ProgressUpdate, Stop
from tests.worker.builders import Clock, held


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


def test_after_the_end_nothing_is_taken() -> None:
    buffer = ProgressBuffer()
    buffer.close()
    buffer.add_log_line("late")
    buffer.set_progress(1, "")

    assert not buffer.has_unsent


class Line:
    """A messenger over a scripted store."""

    def __init__(self, *answers: Any) -> None:
        self.clock = Clock()
        self.answers = list(answers)
        self.calls: list[Sequence[Call[Any]]] = []
        self.running: list[ClaimedJob] = []
        self.settled: list[ClaimedJob] = []
        self.cancelled: list[ClaimedJob] = []
        self.lost: list[ClaimedJob] = []
        self.redis_status = RedisStatus(self.clock)
        self.messenger = ProgressReporter(
            store=self,
            running=lambda: self.running,
            settle=self.settled.append,
            stop_cancelled=self.cancelled.append,
            stop_fenced=self.lost.append,
            redis_status=self.redis_status,
            meters=WorkerMetrics(),
            beat=lambda: None,
            clock=self.clock,
        )

    async def run_many(self, calls: Sequence[Call[Any]], /) -> list[Any]:
        self.calls.append(calls)
        answer = self.answers.pop(0) if self.answers else ResultCode.OK
        if isinstance(answer, Exception):
            raise answer
        return [answer] * len(calls)

    def speaker(self, *lines: str) -> ClaimedJob:
        job = held(self.clock)
        self.running.append(job)
        for line in lines:
            job.add_log_line(line)
        return job

    def end(self, job: ClaimedJob) -> None:
        job.ended = True
        self.running.remove(job)
        self.messenger.finish(job)


async def test_what_is_said_is_told_at_most_once_a_second() -> None:
    line = Line()
    job = line.speaker("a")
    line.speaker()
    await line.messenger.run_once()
    job.add_log_line("b")
    await line.messenger.run_once()
    assert [list(calls[0].rest) for calls in line.calls] == [["a"]]

    line.clock.now += EVERY_S
    await line.messenger.run_once()

    assert [list(calls[0].rest) for calls in line.calls] == [["a"], ["b"]]


async def test_attempts_that_say_nothing_cost_no_call() -> None:
    line = Line()
    job = line.speaker()

    await line.messenger.run_once()

    assert line.calls == []
    assert job.progress is None


async def test_last_words_are_told_at_once_and_then_the_attempt_is_settled() -> None:
    line = Line(StoreUnavailable("away"))
    await line.messenger.run_once()
    job = line.speaker("last")
    job.report_progress(100, "")
    line.end(job)

    with pytest.raises(StoreUnavailable):
        await line.messenger.run_once()
    assert line.settled == []
    assert line.messenger.unsettled == 1
    assert line.redis_status.degraded
    await line.messenger.run_once()

    assert line.settled == [job]
    assert line.messenger.unsettled == 0
    assert [[list(call.rest) for call in calls] for calls in line.calls] == [[["last"], []]] * 2
    assert not line.redis_status.degraded


async def test_what_was_said_after_an_unanswered_message_is_told_before_the_end_too() -> None:
    line = Line(StoreUnavailable("away"))
    job = line.speaker("a")
    with pytest.raises(StoreUnavailable):
        await line.messenger.run_once()
    job.add_log_line("b")
    line.end(job)

    await line.messenger.run_once()
    assert line.settled == []
    await line.messenger.run_once()

    assert line.settled == [job]
    assert [(dict(calls[0].args)["first"], list(calls[0].rest)) for calls in line.calls] == [
        (1, ["a"]),
        (1, ["a"]),
        (2, ["b"]),
    ]


async def test_the_answers_end_attempts_as_those_of_renewals_do() -> None:
    line = Line(ResultCode.CANCELLED, ResultCode.FENCED)
    job = line.speaker("a")
    await line.messenger.run_once()
    assert (line.cancelled, line.lost) == ([job], [])

    job.add_log_line("b")
    line.clock.now += EVERY_S
    await line.messenger.run_once()
    assert line.lost == [job]

    job.stop = Stop.FENCED
    job.add_log_line("c")
    line.clock.now += EVERY_S
    await line.messenger.run_once()
    assert len(line.calls) == 2


async def test_words_that_break_the_script_are_dropped_and_the_others_told() -> None:
    line = Line(ScriptFault("log failed"), ScriptFault("log failed"))
    bad, good = line.speaker("bad"), line.speaker("good")
    line.end(bad)
    line.end(good)

    with capture_logs() as logs:
        await line.messenger.run_once()

    assert line.settled == [bad, good]
    assert [(entry["event"], entry["job_id"]) for entry in logs] == [("progress_refused", bad.claim.id)]
