"""cancel: what waits ends at once, what runs is asked to stop; requeue: what ended runs once more."""

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, requeue_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import InvalidTransition, JobNotFound
from leaseforge.model.states import JobState, ResultCode
from leaseforge.store.call import Call, Pipeline
from tests.support.live_queue import LiveQueue

UNKNOWN = "00000000-0000-4000-8000-000000000000"


def waiting_in(live_queue: LiveQueue, state: JobState) -> str:
    """A job that waits in this state."""
    if state is JobState.SCHEDULED:
        return live_queue.add(delay_ms=60_000)
    job_id = live_queue.add()
    if state is JobState.RETRYING:
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="E", delay_ms=60_000)
    return job_id


@pytest.mark.parametrize("state", [JobState.READY, JobState.SCHEDULED, JobState.RETRYING])
def test_a_job_that_waits_is_cancelled_at_once(live_queue: LiveQueue, state: JobState) -> None:
    job_id = waiting_in(live_queue, state)

    answer = live_queue.run(cancel_job(job_id, action_id="op-1"))

    job = live_queue.job(job_id)
    assert answer is ResultCode.OK
    assert job.state is JobState.CANCELLED
    assert job.finished_at is not None
    assert live_queue.count("cancelled") == 1
    assert not live_queue.claim(1)


def test_a_running_job_is_asked_to_stop_and_keeps_its_lease(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()

    answer = live_queue.run(cancel_job(job_id, action_id="op-1"))

    job = live_queue.job(job_id)
    assert answer is ResultCode.OK
    assert (job.state, job.cancel_requested) == (JobState.RUNNING, True)
    assert live_queue.renew(claimed) == (ResultCode.CANCELLED,)
    live_queue.settle(claimed, Outcome.CANCELLED)
    assert live_queue.state(job_id) is JobState.CANCELLED


@pytest.mark.parametrize("was_asked", [False, True])
def test_a_job_with_an_expired_lease_is_cancelled_at_once(live_queue, was_asked):
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    if was_asked:
        live_queue.run(cancel_job(job_id, action_id="op-1"))
    live_queue.expire(job_id)

    live_queue.run(cancel_job(job_id, action_id="op-2"))

    job = live_queue.job(job_id)
    assert (job.state, job.recoveries, [each.outcome for each in job.history]) == (JobState.CANCELLED, 1, ["lost"])
    assert live_queue.renew(claimed) == (ResultCode.FENCED,)
    assert live_queue.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED


def test_an_attempt_that_may_finish_keeps_its_expired_lease(live_queue):
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(job_id)

    live_queue.run(cancel_job(job_id, action_id="op-1", interrupt=False))

    assert live_queue.renew(claimed) == (ResultCode.OK,)
    live_queue.settle(claimed, Outcome.COMPLETE)
    assert live_queue.state(job_id) is JobState.COMPLETED


@pytest.mark.parametrize(("ends_in_ms", "answer"), [(10_000, "cancelled"), (-1, "fenced"), (10**10, "fenced")])
def test_cancel_leaves_workers_their_time_to_renew_after_an_outage(live_queue, ends_in_ms, answer):
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(job_id)
    live_queue.raw.hset(live_queue.key("meta"), "recover_from", live_queue.now_ms() + ends_in_ms)

    live_queue.run(cancel_job(job_id, action_id="op-1"))

    assert live_queue.renew(claimed) == (answer,)


def test_cancelling_an_expired_lease_wakes_a_worker_for_the_free_place(live_queue):
    job_id, waiting_id = live_queue.add_many(2)
    live_queue.run(configure_queue(live_queue.name, {"max_running": 1}))
    live_queue.claim_one()
    live_queue.expire(job_id)
    while live_queue.take_wake_token():
        pass

    live_queue.run(cancel_job(job_id, action_id="op-1"))

    assert live_queue.take_wake_token()
    assert live_queue.claim_one().id == waiting_id


def test_the_same_click_twice_is_already_done(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.run(cancel_job(job_id, action_id="op-1"))

    with live_queue.unchanged():
        assert live_queue.run(cancel_job(job_id, action_id="op-1")) is ResultCode.ALREADY_DONE


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL, Outcome.CANCELLED])
def test_an_ended_job_cannot_be_cancelled(live_queue: LiveQueue, outcome: Outcome) -> None:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), outcome, permanent="told_so")

    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(cancel_job(job_id, action_id="op-1"))


def test_an_unknown_job_cannot_be_cancelled(live_queue: LiveQueue) -> None:
    live_queue.add()

    with pytest.raises(JobNotFound):
        live_queue.run(cancel_job(UNKNOWN, action_id="op-1"))


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL, Outcome.CANCELLED])
def test_requeue_lets_any_ended_job_run_once_more(live_queue: LiveQueue, outcome: Outcome) -> None:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), outcome, result=b"1", permanent="told_so")
    live_queue.take_wake_token()

    answer = live_queue.run(requeue_job(job_id, action_id="op-1"))

    job = live_queue.job(job_id)
    assert answer is ResultCode.OK
    assert (job.state, job.result, job.reason, job.finished_at, job.replays) == (JobState.READY, None, None, None, 1)
    assert live_queue.take_wake_token()
    assert live_queue.claim_one().attempt == 2


def test_a_live_job_cannot_be_requeued(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(requeue_job(job_id, action_id="op-1"))


def test_a_running_job_without_a_lease_can_be_requeued(live_queue: LiveQueue) -> None:
    """No sweep finds such a job: without an operator it would stay for ever."""
    job_id = live_queue.add()
    lost = live_queue.claim_one()
    live_queue.run(cancel_job(job_id, action_id="op-1"))
    live_queue.raw.zrem(live_queue.key("running"), job_id)

    assert live_queue.run(requeue_job(job_id, action_id="op-2")) is ResultCode.OK

    assert live_queue.settle(lost, Outcome.COMPLETE) is ResultCode.FENCED
    again = live_queue.claim_one()
    assert (again.id, live_queue.renew(again)) == (job_id, (ResultCode.OK,))


def test_an_action_reads_no_payload_to_find_its_job(live_queue: LiveQueue) -> None:
    plan = cancel_job(live_queue.add(), action_id="op-1")
    names = next(plan)
    assert isinstance(names, Call)

    lookup = plan.send(live_queue.run(names))

    assert isinstance(lookup, Pipeline)
    assert [dict(call.args)["content"] for call in lookup.calls] == [0]


def test_the_same_requeue_twice_is_already_done(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(requeue_job(job_id, action_id="op-1"))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    with live_queue.unchanged():
        assert live_queue.run(requeue_job(job_id, action_id="op-1")) is ResultCode.ALREADY_DONE


@pytest.mark.parametrize("state", [JobState.READY, JobState.SCHEDULED, JobState.RETRYING])
def test_only_jobs_in_the_states_asked_for_are_cancelled(live_queue: LiveQueue, state: JobState) -> None:
    job_id = waiting_in(live_queue, state)
    others = [one for one in JobState if one is not state]

    with live_queue.unchanged(), pytest.raises(InvalidTransition, match=state):
        live_queue.run(cancel_job(job_id, action_id="op-1", allowed_states=others))
    live_queue.run(cancel_job(job_id, action_id="op-1", allowed_states=[JobState.DEAD, state]))

    assert live_queue.state(job_id) is JobState.CANCELLED


@pytest.mark.parametrize(
    ("outcome", "state"),
    [
        (Outcome.COMPLETE, JobState.COMPLETED),
        (Outcome.FAIL, JobState.CANCELLED),
        (Outcome.CRASH, JobState.CANCELLED),
        (Outcome.RELEASE, JobState.CANCELLED),
    ],
)
def test_without_interrupt_the_attempt_goes_on_but_is_the_last(live_queue, outcome, state):
    job_id = live_queue.add()
    claimed = live_queue.claim_one()

    live_queue.run(cancel_job(job_id, action_id="op-1", interrupt=False))

    assert live_queue.renew(claimed) == (ResultCode.OK,)
    live_queue.settle(claimed, outcome)
    assert live_queue.state(job_id) is state


@pytest.mark.parametrize("requests", [(True, False), (False, True)])
def test_a_request_to_interrupt_wins_in_either_order(live_queue, requests):
    job_id = live_queue.add()
    claimed = live_queue.claim_one()

    for interrupt in requests:
        live_queue.run(cancel_job(job_id, action_id=f"op-{interrupt}", interrupt=interrupt))

    assert live_queue.renew(claimed) == (ResultCode.CANCELLED,)
