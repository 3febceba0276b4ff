"""A job on its last crash that waits for another one."""

import pytest

from leaseforge.core.queries.jobs import get_job_log
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.claim.leases import confirm_start_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.claim import Claim
from leaseforge.model.limits import MAX_RECOVERIES
from leaseforge.model.states import ResultCode
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


def claim_again(queue: LiveQueue, job_id: str) -> Claim:
    queue.make_due(job_id)
    queue.sweep()
    return queue.claim_one()


def defer(queue: LiveQueue, claim: Claim) -> None:
    queue.settle(claim, Outcome.SNOOZE, error_kind="deferred", error_message="waits", is_deferred=True, delay_ms=60_000)


def lose_lease(queue: LiveQueue, claim: Claim) -> None:
    queue.expire(claim.id)
    queue.sweep()


@pytest.fixture
def deferred(live_queue: LiveQueue) -> Claim:
    """A new claim of a job that has crashed three times and was deferred once."""
    job_id = live_queue.add(max_attempts=1)
    for _ in range(MAX_RECOVERIES):
        lose_lease(live_queue, claim_again(live_queue, job_id))
    defer(live_queue, claim_again(live_queue, job_id))
    return claim_again(live_queue, job_id)


def test_deferrals_count_as_no_attempts_and_keep_the_crashes_in_the_history(live_queue, deferred) -> None:
    claim = deferred
    for _ in range(25):
        defer(live_queue, claim)
        claim = claim_again(live_queue, claim.id)
    defer(live_queue, claim)

    job = live_queue.job(claim.id)
    assert (job.state, job.attempts, job.failures, job.recoveries) == ("retrying", 3, 0, 3)
    assert [attempt.outcome for attempt in job.history] == ["lost"] * 3
    assert [line.text for line in live_queue.run(get_job_log(live_queue.name, job.id))] == ["waits"]
    assert claim.deferred_at_ms == deferred.deferred_at_ms is not None


def test_a_lost_lease_before_the_start_is_no_crash_but_only_once(live_queue, deferred) -> None:
    lose_lease(live_queue, deferred)

    job = live_queue.job(deferred.id)
    assert (job.state, job.attempts, job.recoveries, len(job.history)) == ("retrying", 3, 3, 3)
    assert live_queue.settle(deferred, Outcome.COMPLETE) is ResultCode.FENCED

    lose_lease(live_queue, claim_again(live_queue, job.id))
    assert live_queue.job(job.id).reason == "poison"


def test_a_lost_lease_after_the_start_is_the_last_crash(live_queue, deferred) -> None:
    assert live_queue.run(confirm_start_call(live_queue.name, deferred.id, deferred.token)) is ResultCode.OK

    lose_lease(live_queue, deferred)

    job = live_queue.job(deferred.id)
    assert (job.reason, [attempt.number for attempt in job.history]) == ("poison", [1, 2, 3, 4])


def test_a_stale_token_confirms_no_start(live_queue, deferred) -> None:
    with live_queue.unchanged(fenced=1):
        assert live_queue.run(confirm_start_call(live_queue.name, deferred.id, "1.w1")) is ResultCode.FENCED


@pytest.mark.parametrize("end", [defer, lose_lease])
def test_a_cancellation_ends_the_wait(live_queue, deferred, end) -> None:
    live_queue.run(cancel_job(deferred.id, action_id="op"))

    end(live_queue, deferred)

    assert live_queue.state(deferred.id) == "cancelled"
