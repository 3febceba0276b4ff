"""retry: dead -> ready, by an operator."""

import uuid
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import retry_job
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, InvalidTransition, JobNotFound, PayloadTooLarge
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def dead(live_queue: LiveQueue, **fields: Any) -> str:
    job_id = live_queue.add(**fields)
    live_queue.kill(job_id)
    return job_id


def test_a_replayed_job_starts_with_new_budgets_and_its_old_history(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue, payload=b"in")
    live_queue.take_wake_token()
    before_ms = live_queue.now_ms()

    assert live_queue.run(retry_job(job_id, action_id="op-1")) is ResultCode.OK

    job = live_queue.job(job_id)
    assert (job.state, job.payload) == (JobState.READY, b"in")
    assert (job.failures, job.recoveries, job.replays) == (0, 0, 1)
    assert (job.attempts, job.attempts_base) == (1, 1)
    assert (job.error, job.reason, job.finished_at) == (None, None, None)
    assert job.ready_at is not None
    assert job.ready_at.timestamp() * 1000 >= before_ms
    assert len(job.history) == 1
    assert live_queue.count("replayed") == 1
    assert live_queue.take_wake_token()
    claimed = live_queue.claim_one()
    assert (claimed.attempt, claimed.failures, claimed.replays) == (2, 0, 1)


def test_a_poisoned_job_may_lose_leases_again_after_a_replay(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.expire(job_id)
    live_queue.sweep(max_recoveries=0)
    live_queue.run(retry_job(job_id, action_id="op-1"))
    live_queue.claim_one()
    live_queue.expire(job_id)

    live_queue.sweep(max_recoveries=1)

    assert live_queue.state(job_id) is JobState.READY
    assert live_queue.job(job_id).recoveries == 1


def test_a_replayed_job_stands_at_the_end_of_its_priority(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue, priority=3)
    waiting = live_queue.add(priority=3)

    live_queue.run(retry_job(job_id, action_id="op-1"))

    assert live_queue.ready() == [waiting, job_id]


def test_the_same_action_again_is_already_done(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue)
    live_queue.run(retry_job(job_id, action_id="op-1"))

    with live_queue.unchanged():
        assert live_queue.run(retry_job(job_id, action_id="op-1")) is ResultCode.ALREADY_DONE
    live_queue.kill(job_id)
    with live_queue.unchanged():
        assert live_queue.run(retry_job(job_id, action_id="op-1", payload=b"new")) is ResultCode.ALREADY_DONE

    assert live_queue.run(retry_job(job_id, action_id="op-2")) is ResultCode.OK
    assert live_queue.job(job_id).replays == 2
    assert live_queue.job(job_id).attempts_base == 2


@pytest.mark.parametrize("size", [0, 64, 65, 20_000, limits.MAX_PAYLOAD_BYTES])
@pytest.mark.parametrize("old_size", [3, 17_000])
def test_a_replay_may_bring_another_payload(live_queue: LiveQueue, old_size: int, size: int) -> None:
    job_id = dead(live_queue, payload=b"x" * old_size)

    live_queue.run(retry_job(job_id, action_id="op-1", payload=b"y" * size))

    assert live_queue.job(job_id).payload == b"y" * size
    assert live_queue.claim_one().payload == b"y" * size
    assert live_queue.field(job_id, "size") == (str(size) if size > 16_384 else None)


def test_a_payload_over_the_limit_is_refused(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue)

    with live_queue.unchanged(), pytest.raises(PayloadTooLarge):
        live_queue.run(retry_job(job_id, action_id="op-1", payload=bytes(limits.MAX_PAYLOAD_BYTES + 1)))


@pytest.mark.parametrize("action_id", ["", "x" * 65, "a\nb"])
def test_an_action_id_fits_into_a_record(live_queue: LiveQueue, action_id: str) -> None:
    job_id = dead(live_queue)

    with live_queue.unchanged(), pytest.raises(BadInput, match="action_id"):
        live_queue.run(retry_job(job_id, action_id=action_id))


def test_only_a_dead_job_can_be_retried(live_queue: LiveQueue) -> None:
    completed, running, ready = live_queue.add_many(3)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.claim_one()
    scheduled = live_queue.add(delay_ms=60_000)

    for job_id, state in ((completed, "completed"), (running, "running"), (ready, "ready"), (scheduled, "scheduled")):
        with live_queue.unchanged(), pytest.raises(InvalidTransition, match=state) as refused:
            live_queue.run(retry_job(job_id, action_id="op-1"))
        assert (refused.value.state, refused.value.action, refused.value.job_id) == (state, "retry", job_id)


def test_an_unknown_job_cannot_be_retried(live_queue: LiveQueue) -> None:
    live_queue.add()

    with live_queue.unchanged(), pytest.raises(JobNotFound):
        live_queue.run(retry_job(str(uuid.uuid4()), action_id="op-1"))


def test_a_job_without_its_payload_can_only_be_retried_with_another_one(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue)
    live_queue.remove_payload(job_id)

    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(retry_job(job_id, action_id="op-1"))
    assert live_queue.run(retry_job(job_id, action_id="op-1", payload=b"again")) is ResultCode.OK


def test_a_replay_into_a_paused_queue_wakes_nobody(live_queue: LiveQueue) -> None:
    job_id = dead(live_queue)
    live_queue.take_wake_token()
    live_queue.run(pause_queue(live_queue.name))

    live_queue.run(retry_job(job_id, action_id="op-1"))

    assert not live_queue.take_wake_token()


def test_the_old_claims_token_is_worth_nothing_after_a_replay(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", permanent="told_so")
    live_queue.run(retry_job(job_id, action_id="op-1"))

    with live_queue.unchanged():
        assert live_queue.settle(claimed, Outcome.COMPLETE) is ResultCode.ALREADY_DONE
        assert live_queue.renew(claimed) == (ResultCode.ALREADY_DONE,)
