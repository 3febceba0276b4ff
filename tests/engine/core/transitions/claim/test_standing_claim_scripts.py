"""The scripts for a claim that waits in Redis."""

from leaseforge.core.transitions.claim.exchange import exchange_call, put_wake_token_call, withdraw_claim_call
from leaseforge.model.states import ResultCode

CLAIM = {"run_id": "w1", "lane": 2, "lease_ms": 60_000}


def claim(queue, number, **options):
    return queue.run(exchange_call(queue.name, number=number, want=1, **CLAIM, **options))


def withdraw(queue, number):
    return queue.run(withdraw_claim_call(queue.name, number=number, **CLAIM))


def test_a_withdrawn_claim_only_passes_the_token_on(live_queue):
    assert withdraw(live_queue, 1)
    live_queue.add()
    live_queue.take_wake_token()

    answer = claim(live_queue, 1)

    assert (answer.status, answer.claimed, answer.more) == (ResultCode.ALREADY_DONE, (), 1)
    assert live_queue.take_wake_token()


def test_a_late_withdrawal_keeps_the_claimed_job_for_a_repeat(live_queue):
    live_queue.add_many(2)
    first = claim(live_queue, 1)

    assert not withdraw(live_queue, 1)
    assert claim(live_queue, 1).claimed == first.claimed


def test_a_withdrawal_does_not_affect_a_later_claim(live_queue):
    live_queue.add()
    withdraw(live_queue, 1)
    later = claim(live_queue, 2)

    withdraw(live_queue, 1)

    assert len(later.claimed) == 1
    assert claim(live_queue, 2).claimed == later.claimed


def test_a_claim_that_the_first_lane_has_overtaken_takes_no_job(live_queue):
    live_queue.add_many(2)
    live_queue.claim_one(number=2)

    assert claim(live_queue, 1).claimed == ()


def test_a_claim_that_needs_the_token_does_nothing_without_it(live_queue):
    job_id = live_queue.add()
    live_queue.take_wake_token()

    with live_queue.unchanged():
        assert claim(live_queue, 1, needs_token=True).status is ResultCode.REFUSED
    live_queue.run(put_wake_token_call(live_queue.name))

    assert [job.id for job in claim(live_queue, 2, needs_token=True).claimed] == [job_id]
    assert not live_queue.take_wake_token()
