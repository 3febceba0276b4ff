"""promote_job: an operator lets one job run before its time."""

import pytest

from leaseforge.core.transitions.actions.jobs import promote_job
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import BadInput, InvalidTransition, JobNotFound
from leaseforge.model.states import JobState, ResultCode
from tests.engine.core.transitions.actions.test_cancel import UNKNOWN, waiting_in
from tests.support.live_queue import LiveQueue


@pytest.mark.parametrize("state", [JobState.SCHEDULED, JobState.RETRYING])
def test_a_job_that_waits_for_its_time_is_ready_at_once(live_queue: LiveQueue, state: JobState) -> None:
    job_id = waiting_in(live_queue, state)
    before = live_queue.job(job_id)
    live_queue.take_wake_token()

    answer = live_queue.run(promote_job(job_id, action_id="op-1"))

    job = live_queue.job(job_id)
    assert answer is ResultCode.OK
    assert (job.state, job.due_at, job.rev) == (JobState.READY, None, before.rev + 1)
    assert (job.failures, job.attempts) == (before.failures, before.attempts)
    assert live_queue.count("promoted") == 1
    assert live_queue.take_wake_token()
    assert live_queue.claim_one().id == job_id


def test_it_stands_behind_what_waits_at_its_priority(live_queue: LiveQueue) -> None:
    later = live_queue.add(delay_ms=60_000, priority=1)
    first, low = live_queue.add(priority=1), live_queue.add()

    live_queue.run(promote_job(later, action_id="op-1"))

    assert live_queue.ready() == [first, later, low]


def test_the_same_click_twice_is_already_done(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.run(promote_job(job_id, action_id="op-1"))
    live_queue.claim_one()

    with live_queue.unchanged():
        assert live_queue.run(promote_job(job_id, action_id="op-1")) is ResultCode.ALREADY_DONE


@pytest.mark.parametrize("outcome", [None, Outcome.COMPLETE, Outcome.FAIL, Outcome.CANCELLED])
def test_only_what_waits_for_its_time_is_promoted(live_queue: LiveQueue, outcome: Outcome | None) -> None:
    ready, job_id = live_queue.add_many(2)
    claimed = live_queue.claim(2)[1]
    if outcome is not None:
        live_queue.settle(claimed, outcome, permanent="told_so")

    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(promote_job(job_id, action_id="op-1"))
    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(promote_job(ready, action_id="op-1"))


def test_the_token_of_an_attempt_before_is_worth_nothing_after(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    stale = live_queue.claim_one()
    live_queue.settle(stale, Outcome.FAIL, error_kind="E", delay_ms=60_000)
    live_queue.run(promote_job(job_id, action_id="op-1"))
    live_queue.claim_one()

    with live_queue.unchanged(but_leases=True):
        assert live_queue.settle(stale, Outcome.COMPLETE) is ResultCode.ALREADY_DONE


def test_a_paused_queue_keeps_it_ready_and_wakes_nobody(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.run(pause_queue(live_queue.name))
    live_queue.take_wake_token()

    live_queue.run(promote_job(job_id, action_id="op-1"))

    assert live_queue.ready() == [job_id]
    assert not live_queue.take_wake_token()


def test_unknown_jobs_and_broken_operations_are_reported(live_queue: LiveQueue) -> None:
    live_queue.add()
    with pytest.raises(JobNotFound):
        live_queue.run(promote_job(UNKNOWN, action_id="op-1"))
    with pytest.raises(BadInput):
        live_queue.run(promote_job(UNKNOWN, action_id=""))
