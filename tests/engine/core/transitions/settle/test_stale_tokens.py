"""Fencing: a token that is no longer the job's changes nothing, whatever is tried with it and however it went stale."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.actions.queues import purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.claim import Claim
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue

Stale = Callable[[LiveQueue], Claim]


def recovered(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(claimed.id)
    live_queue.sweep()
    return claimed


def recovered_and_claimed_by_another(live_queue: LiveQueue) -> Claim:
    claimed = recovered(live_queue)
    live_queue.claim_one(run_id="w2")
    return claimed


def recovered_and_claimed_again(live_queue: LiveQueue) -> Claim:
    claimed = recovered(live_queue)
    live_queue.claim_one()
    return claimed


def recovered_and_completed_by_another(live_queue: LiveQueue) -> Claim:
    claimed = recovered(live_queue)
    live_queue.settle(live_queue.claim_one(run_id="w2"), Outcome.COMPLETE, result=b"theirs")
    return claimed


def poisoned(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(claimed.id)
    live_queue.sweep(max_recoveries=0)
    return claimed


def poisoned_and_replayed(live_queue: LiveQueue) -> Claim:
    claimed = poisoned(live_queue)
    live_queue.run(retry_job(claimed.id, action_id="op"))
    return claimed


def cancelled_when_lost(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(claimed.id), "cancel_requested", "1")
    live_queue.expire(claimed.id)
    live_queue.sweep()
    return claimed


def deleted(live_queue: LiveQueue) -> Claim:
    claimed = recovered(live_queue)
    live_queue.run(delete_job(claimed.id))
    return claimed


def purged(live_queue: LiveQueue) -> Claim:
    claimed = recovered(live_queue)
    live_queue.run(purge_queue(live_queue.name, sequence=1, as_of_ms=live_queue.now_ms() + 1000))
    return claimed


def forged(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    claimed = live_queue.claim_one()
    return replace(claimed, token=f"{claimed.fence}.w2")


def of_a_later_claim_that_never_was(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    claimed = live_queue.claim_one()
    return replace(claimed, token=f"{claimed.fence + 1}.w1")


def of_another_job(live_queue: LiveQueue) -> Claim:
    live_queue.add_many(2)
    first, second = live_queue.claim(2)
    return replace(first, token=second.token)


def empty_for_a_job_without_one(live_queue: LiveQueue) -> Claim:
    return replace(recovered(live_queue), token="")


def empty_for_a_running_job(live_queue: LiveQueue) -> Claim:
    live_queue.add()
    return replace(live_queue.claim_one(), token="")


WAYS: list[Stale] = [
    recovered,
    recovered_and_claimed_by_another,
    recovered_and_claimed_again,
    recovered_and_completed_by_another,
    poisoned,
    poisoned_and_replayed,
    cancelled_when_lost,
    deleted,
    purged,
    forged,
    of_a_later_claim_that_never_was,
    of_another_job,
    empty_for_a_job_without_one,
    empty_for_a_running_job,
]


@pytest.mark.parametrize("outcome", list(Outcome))
@pytest.mark.parametrize("make_stale", WAYS, ids=lambda way: way.__name__)
def test_a_stale_token_settles_nothing(live_queue: LiveQueue, make_stale: Stale, outcome: Outcome) -> None:
    claimed = make_stale(live_queue)

    with live_queue.unchanged(fenced=1):
        answer = live_queue.settle(
            claimed, outcome, result=b"stale", error_kind="Stale", permanent="stale" if outcome is Outcome.FAIL else ""
        )

    assert answer is ResultCode.FENCED


@pytest.mark.parametrize("make_stale", WAYS, ids=lambda way: way.__name__)
def test_a_stale_token_renews_nothing(live_queue: LiveQueue, make_stale: Stale) -> None:
    claimed = make_stale(live_queue)

    with live_queue.unchanged(fenced=1):
        assert live_queue.renew(claimed) == (ResultCode.FENCED,)


def test_a_stale_token_among_good_ones_is_refused_alone(live_queue: LiveQueue) -> None:
    stale = recovered(live_queue)
    live_queue.claim_one(run_id="w2")
    live_queue.add_many(2)
    good = live_queue.claim(2)

    assert live_queue.renew(good[0], stale, good[1]) == (ResultCode.OK, ResultCode.FENCED, ResultCode.OK)

    assert live_queue.state(stale.id) is JobState.RUNNING
    assert live_queue.job(stale.id).worker == "w2"


def test_a_stale_worker_cannot_touch_a_job_of_the_same_id_in_another_queue(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    with LiveQueue(live_queue.url, "other") as other:
        other.add(id=job_id)
        other.claim_one()

        with other.unchanged(fenced=1):
            assert other.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED
