"""Several waits for one signal, and signals that the task rejects."""

import pytest

from leaseforge.core.transitions.actions.jobs import retry_job
from leaseforge.core.transitions.steps.calls import review_signal_call, signal_job
from leaseforge.model.claim import Claim
from leaseforge.model.errors import BadInput
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import SignalConflict, SignalTooLate, StepKind
from tests.support.live_queue import LiveQueue
from tests.support.steps import load, pass_deadline, start, steps_of, suspend


def wait(queue: LiveQueue, job: Claim, name: str, signal: str = "paid") -> None:
    suspend(queue, job, StepKind.SIGNAL, name, signal=signal)


def time_out(queue: LiveQueue, job: Claim) -> Claim:
    pass_deadline(queue, job.id)
    job = queue.claim_one()
    load(queue, job)
    return job


def values(queue: LiveQueue, job: Claim) -> dict[str, bytes | None]:
    return {name: step.value for name, step in steps_of(queue, job.id).items()}


def review(queue: LiveQueue, job: Claim, name: str, value: bytes, rejection: str = "") -> ResultCode:
    return queue.run(review_signal_call(queue.name, job.id, job.token, name, value, rejection))


@pytest.mark.parametrize(("first", "is_between"), [("day 1", False), ("day 1", True), ("paid", False)])
def test_every_later_wait_for_a_signal_gets_its_one_value(live_queue: LiveQueue, first: str, is_between: bool) -> None:
    job = start(live_queue)
    wait(live_queue, job, first)
    job = time_out(live_queue, job)
    if not is_between:
        wait(live_queue, job, "day 2")

    assert live_queue.run(signal_job(job.id, "paid", b"7")) is ResultCode.OK

    wait(live_queue, job if is_between else live_queue.claim_one(), "day 2")
    wait(live_queue, live_queue.claim_one(), "day 3")
    assert values(live_queue, job) == {first: None, "day 2": b"7", "day 3": b"7"}
    assert live_queue.raw.hget(live_queue.record_key(job.id), "early_signals") is None
    with pytest.raises(SignalConflict):
        live_queue.run(signal_job(job.id, "paid", b"8"))


def test_a_signal_is_too_late_after_the_only_wait_that_has_its_name(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    wait(live_queue, job, "paid")
    time_out(live_queue, job)

    with pytest.raises(SignalTooLate):
        live_queue.run(signal_job(job.id, "paid", b"7"))


@pytest.mark.parametrize("name", ["day 1", "day 2"])
def test_the_name_of_a_wait_for_another_signal_is_refused(live_queue: LiveQueue, name: str) -> None:
    job = start(live_queue)
    wait(live_queue, job, "day 1")
    wait(live_queue, time_out(live_queue, job), "day 2")

    with live_queue.unchanged(), pytest.raises(BadInput, match=f"'{name}' is a wait for the signal 'paid'"):
        live_queue.run(signal_job(job.id, name, b"7"))


def test_a_signal_may_have_the_name_of_another_wait(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    wait(live_queue, job, "paid", signal="ordered")
    wait(live_queue, time_out(live_queue, job), "day 1")

    live_queue.run(signal_job(job.id, "paid", b"7"))

    assert values(live_queue, job) == {"paid": None, "day 1": b"7"}


def test_a_retry_from_the_wait_removes_its_signal(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    live_queue.run(signal_job(job.id, "paid", b"7"))
    wait(live_queue, job, "day 1")
    live_queue.kill(job.id)

    live_queue.run(retry_job(job.id, action_id="op", from_step="day 1"))

    wait(live_queue, live_queue.claim_one(), "day 1")
    assert live_queue.job(job.id).waits_for == "signal"


def test_an_attempt_cannot_accept_or_reject_a_signal_that_was_replaced(live_queue: LiveQueue) -> None:
    stale = start(live_queue)
    wait(live_queue, stale, "paid")
    live_queue.run(signal_job(stale.id, "paid", b"7"))
    job = live_queue.claim_one()
    assert review(live_queue, stale, "paid", b"7", "no string") is ResultCode.FENCED
    assert review(live_queue, job, "paid", b"7", "no string") is ResultCode.OK
    assert live_queue.run(signal_job(job.id, "paid", b"7")) is ResultCode.ALREADY_DONE

    assert live_queue.run(signal_job(job.id, "paid", b'"7"')) is ResultCode.OK

    assert {review(live_queue, job, "paid", b"7", rejection) for rejection in ("", "no string")} == {"conflict"}
    step = steps_of(live_queue, job.id)["paid"]
    assert (step.value, step.rejection) == (b'"7"', "")


def test_a_signal_stands_if_an_earlier_wait_has_accepted_it(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    live_queue.run(signal_job(job.id, "paid", b"7"))
    wait(live_queue, job, "day 1")
    wait(live_queue, live_queue.claim_one(), "day 2")
    review(live_queue, live_queue.claim_one(), "day 2", b"7", "no string")

    with pytest.raises(SignalConflict):
        live_queue.run(signal_job(job.id, "paid", b"8"))
