"""settle: running -> completed, and what holds for every settlement."""

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LEASE_MS, LiveQueue


def test_a_completed_job_keeps_its_result(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(payload=b"in")
    claimed = live_queue.claim_one()
    before_ms = live_queue.now_ms()

    answer = live_queue.exchange(0, [Settlement(job_id, claimed.token, Outcome.COMPLETE, result=b"\x00out\xff")])

    assert (answer.settled, answer.states) == ((ResultCode.OK,), (JobState.COMPLETED,))
    job = live_queue.job(job_id)
    assert (job.state, job.payload, job.result) == (JobState.COMPLETED, b"in", b"\x00out\xff")
    assert (job.attempts, job.failures, job.history, job.rev) == (1, 0, (), 3)
    assert job.finished_at is not None
    assert before_ms <= job.finished_at.timestamp() * 1000 <= live_queue.now_ms()
    assert live_queue.count("completed") == 1
    assert not live_queue.snapshot().sets["running"]


def test_no_result_is_none(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    assert live_queue.job(job_id).result is None


def test_settling_again_changes_nothing(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.COMPLETE, result=b"first")

    with live_queue.unchanged():
        answers = [live_queue.settle(claimed, outcome, result=b"second") for outcome in Outcome]

    assert answers == [ResultCode.ALREADY_DONE] * len(Outcome)


def test_a_settlement_twice_in_one_call_counts_once(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    settlement = Settlement(job_id, claimed.token, Outcome.COMPLETE)
    forged = Settlement(job_id, "1.thief", Outcome.COMPLETE)

    answer = live_queue.exchange(0, [settlement, settlement, forged])

    assert answer.settled == (ResultCode.OK, ResultCode.ALREADY_DONE, ResultCode.FENCED)
    assert answer.states == (JobState.COMPLETED, None, None)
    assert live_queue.count("completed") == 1


def test_each_of_many_settlements_has_its_own_answer(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(5)
    claimed = live_queue.claim(5)
    outcomes = [Outcome.COMPLETE, Outcome.FAIL, Outcome.RELEASE, Outcome.CANCELLED, Outcome.COMPLETE]
    settlements = [
        Settlement(job.id, job.token if job.id != ids[4] else "1.thief", outcome, error_kind="Broken")
        for job, outcome in zip(claimed, outcomes, strict=True)
    ]

    answer = live_queue.exchange(0, settlements)

    assert answer.settled == (ResultCode.OK, ResultCode.OK, ResultCode.OK, ResultCode.OK, ResultCode.FENCED)
    assert answer.states == (
        JobState.COMPLETED,
        JobState.RETRYING,
        JobState.READY,
        JobState.CANCELLED,
        None,
    )
    # What had to wait 0 ms for its next attempt was promoted by the same exchange.
    assert live_queue.snapshot().job_ids("ready") == [ids[2], ids[1]]
    assert live_queue.state(ids[4]) is JobState.RUNNING


def test_a_late_settlement_counts_as_long_as_recovery_has_not_taken_the_job(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(job_id)

    answer = live_queue.settle(claimed, Outcome.COMPLETE)

    assert answer is ResultCode.OK
    assert live_queue.state(job_id) is JobState.COMPLETED


def test_the_token_that_settled_is_known_until_the_next_settlement(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    first = live_queue.claim_one()
    live_queue.settle(first, Outcome.RELEASE)
    second = live_queue.claim_one()

    with live_queue.unchanged():
        assert live_queue.settle(first, Outcome.COMPLETE) is ResultCode.ALREADY_DONE
        assert live_queue.renew(first)[0] is ResultCode.ALREADY_DONE
    live_queue.settle(second, Outcome.COMPLETE)

    assert live_queue.settle(first, Outcome.COMPLETE) is ResultCode.FENCED
    assert live_queue.state(job_id) is JobState.COMPLETED


def test_two_hundred_are_settled_in_one_call_and_no_more(live_queue: LiveQueue) -> None:
    live_queue.add_many(200)
    settlements = [Settlement(job.id, job.token, Outcome.COMPLETE, result=b"ok") for job in live_queue.claim(200)]

    answer = live_queue.exchange(0, settlements)

    assert set(answer.settled) == {ResultCode.OK}
    assert live_queue.count("completed") == 200
    with pytest.raises(ValueError, match="at most 200"):
        exchange_call("line", run_id="w1", number=1, lease_ms=LEASE_MS, want=0, settlements=settlements * 2)


def test_an_asked_to_stop_job_that_completes_first_is_completed(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")

    live_queue.settle(claimed, Outcome.COMPLETE)

    assert live_queue.state(job_id) is JobState.COMPLETED
    assert live_queue.count("cancelled") == 0
