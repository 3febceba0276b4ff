"""claim sent again under the same number: a lost reply claims nothing twice and strands nothing."""

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LEASE_MS, LiveQueue


def test_the_same_number_answers_the_same_jobs_and_claims_nothing_new(live_queue: LiveQueue) -> None:
    live_queue.add_many(5)
    first = live_queue.exchange(2)

    with live_queue.unchanged(but_leases=True):
        again = live_queue.exchange(2, number=live_queue.last_number)

    assert again.status is ResultCode.ALREADY_DONE
    assert again.claimed == first.claimed
    assert again.more


@pytest.mark.parametrize("lane", [0, 1])
def test_a_claim_is_answered_again_after_the_other_lane_has_claimed(live_queue: LiveQueue, lane: int) -> None:
    ids = live_queue.add_many(3)

    replies = [live_queue.exchange(1, number=number, lane=(lane + number) % 2) for number in (1, 2, 1, 2)]

    assert [job.id for reply in replies for job in reply.claimed] == [*ids[:2], *ids[:2]]


@pytest.mark.parametrize("lane", [0, 1])
def test_a_claim_that_the_other_lane_has_overtaken_gets_no_jobs(live_queue: LiveQueue, lane: int) -> None:
    live_queue.add_many(3)
    live_queue.exchange(1, number=2, lane=1 - lane)

    overtaken = live_queue.exchange(1, number=1, lane=lane)

    assert (overtaken.claimed, overtaken.more) == ((), 2)


def test_a_claim_is_remembered_as_long_as_it_is_repeated(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.claim_one()
    live_queue.raw.pexpire(record := live_queue.key("claim:w1"), LEASE_MS)

    live_queue.claim_one(number=live_queue.last_number)

    assert live_queue.raw.pttl(record) > LEASE_MS


def test_the_leases_of_a_large_repeat_last_until_it_can_arrive_on_a_slow_link(live_queue: LiveQueue) -> None:
    ids = [live_queue.add(payload=b'"' + b"x" * 1_000_000 + b'"') for _ in range(4)]
    live_queue.claim(4)
    before_ms = live_queue.now_ms()

    jobs = live_queue.claim(4, number=live_queue.last_number)

    leases = live_queue.snapshot().sets["running"]
    assert all(before_ms <= leases[job_id] - LEASE_MS - 15_000 <= live_queue.now_ms() for job_id in ids)
    live_queue.renew(*jobs)
    assert max(live_queue.snapshot().sets["running"].values()) <= live_queue.now_ms() + LEASE_MS


def test_adopted_jobs_have_renewed_leases(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.expire(job_id)

    live_queue.claim_one(number=live_queue.last_number)

    assert live_queue.snapshot().sets["running"][job_id] > live_queue.now_ms()
    assert live_queue.count("claimed") == 1
    assert live_queue.job(job_id).attempts == 1


def test_only_what_still_runs_under_that_claim_is_adopted(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(5)
    claimed = live_queue.claim(5)
    number = live_queue.last_number
    live_queue.settle(claimed[0], Outcome.COMPLETE)
    live_queue.settle(claimed[1], Outcome.FAIL, error_kind="Broken")
    live_queue.expire(ids[2], ids[3])
    live_queue.sweep()
    [reclaimed] = live_queue.claim(1, run_id="w2")
    assert reclaimed.id == ids[2]

    again = live_queue.exchange(5, number=number)

    assert [job.id for job in again.claimed] == [ids[4]]
    assert live_queue.state(ids[3]) is JobState.READY


def test_a_job_claimed_again_by_the_same_worker_is_not_the_old_claim(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    number = live_queue.last_number
    live_queue.expire(job_id)
    live_queue.sweep()
    live_queue.claim_one(run_id="w2")

    again = live_queue.exchange(1, number=number)

    assert again.status is ResultCode.ALREADY_DONE
    assert again.claimed == ()


def test_another_worker_with_the_same_number_claims_for_itself(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    live_queue.exchange(1, run_id="w1", number=7)

    other = live_queue.exchange(1, run_id="w2", number=7)

    assert [job.id for job in other.claimed] == [ids[1]]
    assert other.status is not ResultCode.ALREADY_DONE


def test_the_next_number_claims_new_jobs(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    live_queue.exchange(1, number=7)

    following = live_queue.exchange(1, number=8)

    assert [job.id for job in following.claimed] == [ids[1]]


def test_an_older_number_that_arrives_late_claims_nothing(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    live_queue.exchange(1, number=8)

    with live_queue.unchanged():
        late = live_queue.exchange(1, number=7)

    assert late.claimed == ()
    assert live_queue.ready() == [ids[1]]


def test_a_claim_that_found_nothing_may_find_something_when_sent_again(live_queue: LiveQueue) -> None:
    assert live_queue.exchange(1, number=7).claimed == ()
    job_id = live_queue.add()

    again = live_queue.exchange(1, number=7)

    assert [job.id for job in again.claimed] == [job_id]


def test_a_whole_exchange_sent_again_settles_and_claims_once(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(3)
    settlements = [
        Settlement(job.id, job.token, Outcome.FAIL, error_kind="Broken", delay_ms=60_000) for job in live_queue.claim(2)
    ]
    first = live_queue.exchange(1, settlements)

    again = live_queue.exchange(1, settlements, number=live_queue.last_number)

    assert first.settled == (ResultCode.OK, ResultCode.OK)
    assert again.settled == (ResultCode.ALREADY_DONE, ResultCode.ALREADY_DONE)
    assert again.claimed == first.claimed
    assert [live_queue.job(job_id).failures for job_id in ids] == [1, 1, 0]
    assert live_queue.count("failed") == 2


def test_a_running_job_is_adopted_from_a_paused_queue_too(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.run(pause_queue(live_queue.name))

    again = live_queue.exchange(1, number=live_queue.last_number)

    assert [job.id for job in again.claimed] == [job_id]


def test_a_claim_is_remembered_for_two_leases(live_queue: LiveQueue) -> None:
    live_queue.add()

    live_queue.claim_one(run_id="worker-7", lease_ms=20_000)

    assert 20_000 < live_queue.raw.pttl(live_queue.key("claim:worker-7")) <= 40_000
