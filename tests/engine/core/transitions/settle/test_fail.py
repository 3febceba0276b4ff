"""settle: running -> retrying | dead | cancelled, after an error or a timeout."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.model.jobs import JobError
from leaseforge.model.retry_policy import Retry, revision_of
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def test_a_failure_with_budget_left_waits_out_its_backoff(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one(run_id="worker-7")
    before_ms = live_queue.now_ms()

    live_queue.settle(
        claimed,
        Outcome.FAIL,
        error_kind="ValueError",
        error_message="no such user",
        traceback="Traceback …",
        max_attempts=3,
        delay_ms=60_000,
    )

    job = live_queue.job(job_id)
    assert (job.state, job.failures, job.attempts) == (JobState.RETRYING, 1, 1)
    assert job.due_at is not None
    assert before_ms + 60_000 <= job.due_at.timestamp() * 1000 <= live_queue.now_ms() + 60_000
    assert job.error == JobError("ValueError", "no such user")
    assert (job.finished_at, job.reason) == (None, None)
    [attempt] = job.history
    assert (attempt.number, attempt.outcome, attempt.worker) == (1, "failed", "worker-7")
    assert (attempt.fence, attempt.traceback) == (claimed.fence, "Traceback …")
    assert attempt.error == job.error
    assert attempt.started_at == job.started_at
    assert (live_queue.count("failed"), live_queue.count("retried"), live_queue.count("dead")) == (1, 1, 0)


def test_a_failure_that_spends_the_budget_is_dead(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=2)
    live_queue.exchange(0)  # promotes

    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=2, delay_ms=60_000)

    job = live_queue.job(job_id)
    assert (job.state, job.failures, job.reason) == (JobState.DEAD, 2, "attempts_exhausted")
    assert job.finished_at is not None
    assert [attempt.number for attempt in job.history] == [1, 2]
    assert (live_queue.count("failed"), live_queue.count("retried"), live_queue.count("dead")) == (2, 1, 1)


def test_without_limit_no_number_of_failures_is_the_last(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    for _ in range(25):
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=0)
        live_queue.exchange(0)

    job = live_queue.job(job_id)
    assert (job.state, job.failures) == (JobState.READY, 25)
    assert [attempt.number for attempt in job.history] == list(range(6, 26))


def test_a_permanent_failure_is_dead_at_once_with_its_reason(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(
        live_queue.claim_one(), Outcome.FAIL, error_kind="BadPayload", max_attempts=5, permanent="bad_payload"
    )

    job = live_queue.job(job_id)
    assert (job.state, job.failures, job.reason) == (JobState.DEAD, 1, "bad_payload")
    assert live_queue.count("retried") == 0


def test_a_timeout_is_a_failure_distinguished_in_the_history(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Timeout", timed_out=True, delay_ms=60_000)

    job = live_queue.job(job_id)
    assert (job.failures, [attempt.outcome for attempt in job.history]) == (1, ["timeout"])


def test_a_failure_wakes_nobody(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.take_wake_token()

    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)

    assert not live_queue.take_wake_token()


def test_a_failure_repeated_is_charged_once(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)

    with live_queue.unchanged():
        answer = live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)

    assert answer is ResultCode.ALREADY_DONE
    assert live_queue.job(job_id).failures == 1


def test_long_errors_are_cut_and_the_end_of_a_traceback_is_kept(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(
        live_queue.claim_one(),
        Outcome.FAIL,
        error_kind="K" * 500,
        error_message="é" * 5000,
        traceback="first line\n" + "x" * 20_000 + "\nlast line",
        delay_ms=60_000,
    )

    record = live_queue.snapshot().records[job_id]
    assert all(len(value.encode()) <= 64 for value in record.values())
    [attempt] = live_queue.job(job_id).history
    assert attempt.error is not None
    assert len(attempt.error.message.encode()) <= limits.MAX_MESSAGE_BYTES
    assert attempt.error.message.startswith("ééé")
    assert len(attempt.traceback.encode()) <= limits.MAX_TRACEBACK_BYTES
    assert attempt.traceback.endswith("\nlast line")


def test_an_error_of_any_characters_can_be_stored(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(
        live_queue.claim_one(),
        Outcome.FAIL,
        error_kind="Weird\x00",
        error_message="lone \ud800 \x00 😀",
        delay_ms=60_000,
    )

    error = live_queue.job(job_id).error
    assert error is not None
    assert error.message == "lone ? \x00 😀"


def test_an_asked_to_stop_job_that_fails_with_budget_left_is_cancelled(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")

    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", max_attempts=3)

    assert live_queue.state(job_id) is JobState.CANCELLED
    assert (live_queue.count("failed"), live_queue.count("retried"), live_queue.count("cancelled")) == (1, 0, 1)


@pytest.mark.parametrize("details", [{"permanent": "told_so"}, {"max_attempts": 1}])
def test_an_asked_to_stop_job_that_fails_for_good_is_dead(live_queue: LiveQueue, details: dict[str, object]) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")

    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", **details)

    assert live_queue.state(job_id) is JobState.DEAD
    assert live_queue.count("cancelled") == 0


def test_a_worker_that_stopped_a_job_as_asked_settles_it_cancelled(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")

    live_queue.settle(claimed, Outcome.CANCELLED)

    job = live_queue.job(job_id)
    assert (job.state, job.failures) == (JobState.CANCELLED, 0)
    assert job.finished_at is not None
    assert [attempt.outcome for attempt in job.history] == ["cancelled"]
    assert live_queue.count("cancelled") == 1


def test_snoozed_job_waits_and_spends_no_attempt(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(
        live_queue.claim_one(),
        Outcome.SNOOZE,
        error_kind="Retry",
        error_message="busy",
        max_attempts=1,
        delay_ms=60_000,
    )

    job = live_queue.job(job_id)
    assert (job.state, job.failures, live_queue.claim()) == (JobState.RETRYING, 0, ())
    assert [(attempt.outcome, attempt.error) for attempt in job.history] == [("snoozed", JobError("Retry", "busy"))]
    assert (live_queue.count("snoozed"), live_queue.count("failed"), live_queue.count("retried")) == (1, 0, 0)


def test_only_the_current_token_can_change_the_payload_and_only_once(live_queue):
    job_id = live_queue.add()
    stale = live_queue.claim_one()
    live_queue.settle(stale, Outcome.RELEASE)
    claimed = live_queue.claim_one()
    first, second = (revision_of(Retry(payload=page)) for page in ("x" * 900_000, 2))

    live_queue.settle(claimed, Outcome.FAIL, error_kind="Retry", delay_ms=60_000, revision=first)
    for claim in (stale, claimed):
        live_queue.settle(claim, Outcome.FAIL, error_kind="Retry", revision=second)

    assert live_queue.job(job_id).payload == first.payload
