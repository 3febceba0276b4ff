"""What a running attempt says of itself: progress and log lines, only under its token; and the history it leaves."""

from dataclasses import replace

import pytest

from leaseforge.core.queries.jobs import get_job_log, list_jobs
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.claim.leases import log_call, progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.claim import Claim
from leaseforge.model.jobs import Progress
from leaseforge.model.limits import MAX_LOG_LINES
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def log(live_queue: LiveQueue, job: Claim, first: int, *lines: str) -> ResultCode:
    return live_queue.run(log_call(live_queue.name, job.id, job.token, first=first, lines=lines))


def logged(live_queue: LiveQueue, job_id: str) -> list[tuple[int, str]]:
    return [(entry.number, entry.text) for entry in live_queue.run(get_job_log(live_queue.name, job_id))]


def stale(live_queue: LiveQueue) -> Claim:
    """A claim whose job another worker has now."""
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(claimed.id)
    live_queue.sweep()
    live_queue.claim_one(run_id="w2")
    return claimed


def test_progress_is_kept_with_its_note(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = live_queue.claim_one()

    answer = live_queue.run(progress_call(live_queue.name, job.id, job.token, percent=40, note="half an hour left"))

    assert answer is ResultCode.OK
    assert live_queue.job(job.id).progress == Progress(40, "half an hour left")


def test_reported_values_belong_to_their_attempt(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    def report() -> Claim:
        job = live_queue.claim_one()
        live_queue.run(progress_call(live_queue.name, job.id, job.token, task_state=b"1", error_args=b"2"))
        return job

    report()
    running = live_queue.job(job_id)
    live_queue.expire(job_id)
    live_queue.sweep()
    second = live_queue.claim_one()
    recovered = live_queue.job(job_id)
    live_queue.settle(second, Outcome.RELEASE)
    live_queue.settle(report(), Outcome.FAIL, error_kind="Broken", error_message="no", max_attempts=1)

    assert (running.task_state, running.progress, recovered.task_state) == (b"1", None, None)
    assert (live_queue.job(job_id).error_args, live_queue.field(job_id, "task_state")) == (b"2", None)


def test_only_a_read_with_content_transfers_the_state_of_a_task(live_queue: LiveQueue) -> None:
    live_queue.add()
    job, state = live_queue.claim_one(), b"7" * 200_000
    live_queue.run(progress_call(live_queue.name, job.id, job.token, percent=40, task_state=state))
    listing = next(list_jobs(live_queue.name, JobState.RUNNING))

    [listed] = live_queue.jobs(JobState.RUNNING)

    assert len(live_queue.run(replace(listing, read=repr))) < len(state)
    assert (listed.progress.percent, live_queue.job(job.id).task_state) == (40, state)


def test_a_stale_token_reports_no_progress_and_logs_nothing(live_queue: LiveQueue) -> None:
    job = stale(live_queue)

    with live_queue.unchanged(fenced=2):
        progressed = live_queue.run(progress_call(live_queue.name, job.id, job.token, percent=40, task_state=b"1"))
        answer = log(live_queue, job, 1, "from the grave")

    assert (progressed, answer) == (ResultCode.FENCED, ResultCode.FENCED)


def test_an_ended_attempt_reports_no_progress_and_logs_nothing(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = live_queue.claim_one()
    live_queue.settle(job, Outcome.COMPLETE)

    with live_queue.unchanged(fenced=2):
        assert live_queue.run(progress_call(live_queue.name, job.id, job.token, percent=40)) is ResultCode.FENCED
        assert log(live_queue, job, 1, "afterwards") is ResultCode.FENCED


def test_a_handler_gets_a_stop_request_through_its_progress_and_log(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = live_queue.claim_one()
    live_queue.run(cancel_job(job.id, action_id="op"))

    assert live_queue.run(progress_call(live_queue.name, job.id, job.token, percent=1)) is ResultCode.CANCELLED
    assert log(live_queue, job, 1, "one") is ResultCode.CANCELLED
    assert logged(live_queue, job.id) == [(1, "one")]


def test_lines_sent_again_are_stored_once(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = live_queue.claim_one()

    log(live_queue, job, 1, "one", "two")
    log(live_queue, job, 1, "one", "two")
    log(live_queue, job, 2, "two", "three ✓")

    assert logged(live_queue, job.id) == [(1, "one"), (2, "two"), (3, "three ✓")]


def test_the_next_attempt_restarts_its_line_numbers(live_queue: LiveQueue) -> None:
    live_queue.add()
    first = live_queue.claim_one()
    log(live_queue, first, 1, "first attempt")
    live_queue.settle(first, Outcome.RELEASE)
    second = live_queue.claim_one()

    log(live_queue, second, 1, "second attempt")

    assert logged(live_queue, second.id) == [(1, "first attempt"), (1, "second attempt")]


def test_the_last_lines_of_a_job_are_kept(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = live_queue.claim_one()
    log(live_queue, job, 1, *(str(number) for number in range(1, MAX_LOG_LINES + 1)))

    log(live_queue, job, MAX_LOG_LINES + 1, "last")

    kept = logged(live_queue, job.id)
    assert len(kept) == MAX_LOG_LINES
    assert (kept[0], kept[-1]) == ((2, "2"), (MAX_LOG_LINES + 1, "last"))


@pytest.mark.parametrize("percent", [-1, 101])
def test_progress_is_a_percentage(live_queue: LiveQueue, percent: int) -> None:
    with pytest.raises(ValueError, match="0 to 100"):
        progress_call(live_queue.name, "id", "1.w", percent=percent)


def test_the_last_twenty_attempts_are_remembered(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    for _ in range(23):
        live_queue.settle(live_queue.claim_one(), Outcome.RELEASE)

    history = live_queue.job(job_id).history

    assert [attempt.number for attempt in history] == list(range(4, 24))
    assert live_queue.raw.llen(live_queue.record_key(job_id, ":history")) == 20
