"""recover: running with an expired lease -> ready | retrying | dead | cancelled."""

from collections.abc import Mapping
from itertools import pairwise

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.jobs import JobError
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue


def lose(live_queue: LiveQueue, job_id: str, **options: int) -> None:
    """A worker claims the job and is never heard of again; the next sweep finds its lease expired."""
    live_queue.make_due(job_id)
    live_queue.exchange(0)
    claimed = live_queue.claim_one(run_id="lost-worker")
    assert claimed.id == job_id
    live_queue.expire(job_id)
    live_queue.sweep(**options)


def test_the_first_loss_puts_a_job_back_at_once_in_its_old_place(live_queue: LiveQueue) -> None:
    first, second = live_queue.add(), live_queue.add()
    claimed = live_queue.claim_one(run_id="lost-worker")
    live_queue.take_wake_token()
    live_queue.expire(first)
    before_ms = live_queue.now_ms()

    ticked = live_queue.sweep()

    assert (ticked.recovered, ticked.dead, ticked.full) == (1, 0, False)
    assert live_queue.ready() == [first, second]
    job = live_queue.job(first)
    assert (job.state, job.recoveries, job.failures, job.attempts) == (JobState.READY, 1, 0, 1)
    assert job.ready_at is not None
    assert job.ready_at.timestamp() * 1000 >= before_ms
    [attempt] = job.history
    assert (attempt.outcome, attempt.worker, attempt.fence) == ("lost", "lost-worker", claimed.fence)
    assert attempt.error == JobError("lease_lost", "the worker stopped renewing its lease")
    assert live_queue.field(first, "token") == ""
    assert live_queue.count("recovered") == 1
    assert live_queue.take_wake_token()
    assert live_queue.claim_one().attempt == 2


def test_later_losses_wait_longer_each_time_up_to_the_cap(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    pauses = []

    for _ in range(5):
        before_ms = live_queue.now_ms()
        lose(live_queue, job_id, max_recoveries=9, backoff_base_ms=100_000, backoff_cap_ms=300_000, spread=0)
        due = live_queue.snapshot().sets["retrying"].get(job_id)
        pauses.append(0 if due is None else round((due - before_ms) / 100_000))

    assert pauses == [0, 1, 2, 3, 3]
    assert live_queue.job(job_id).recoveries == 5
    assert live_queue.job(job_id).failures == 0


def test_jobs_lost_together_come_back_apart_and_then_in_the_opposite_order(live_queue: LiveQueue) -> None:
    jobs = [live_queue.add() for _ in range(20)]
    returns: list[Mapping[str, float]] = []
    for _ in range(3):
        live_queue.make_due(*jobs)
        live_queue.exchange(0)
        claimed = live_queue.exchange(20).claimed
        assert {job.id for job in claimed} == set(jobs)
        live_queue.expire(*jobs)
        before_ms = live_queue.now_ms()
        live_queue.sweep(max_recoveries=9, backoff_base_ms=100_000, backoff_cap_ms=100_000)
        due = live_queue.snapshot().sets["retrying"]
        assert all(50_000 <= at - before_ms <= 102_000 for at in due.values())
        returns.append(due)

    at_once, second, third = returns
    assert at_once == {}
    assert len(set(second.values())) > 10
    order = sorted(second, key=lambda job_id: second[job_id])
    assert all(third[earlier] >= third[later] - 1 for earlier, later in pairwise(order))  # rounded to ms


def test_a_job_that_loses_a_lease_too_often_is_poison(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    for _ in range(4):
        assert live_queue.state(job_id) is not JobState.DEAD
        lose(live_queue, job_id)

    job = live_queue.job(job_id)
    assert (job.state, job.reason, job.recoveries, job.failures) == (JobState.DEAD, "poison", 4, 0)
    assert job.finished_at is not None
    assert [attempt.outcome for attempt in job.history] == ["lost"] * 4
    assert (live_queue.count("recovered"), live_queue.count("dead")) == (3, 1)


def test_poison_is_reported_by_the_tick(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.expire(job_id)

    ticked = live_queue.sweep(max_recoveries=0)

    assert (ticked.recovered, ticked.dead) == (0, 1)
    assert live_queue.state(job_id) is JobState.DEAD


def test_losses_and_failures_are_separate_budgets(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    lose(live_queue, job_id)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=2)
    live_queue.exchange(0)
    lose(live_queue, job_id)

    job = live_queue.job(job_id)
    assert (job.failures, job.recoveries, job.attempts) == (1, 2, 3)
    assert job.state is JobState.RETRYING


def test_a_lease_that_is_not_over_is_left_alone(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    live_queue.claim(2)
    live_queue.expire(ids[0])

    assert live_queue.sweep().recovered == 1

    assert live_queue.state(ids[1]) is JobState.RUNNING


def test_a_job_asked_to_stop_is_cancelled_when_its_worker_is_lost(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")
    live_queue.expire(job_id)

    live_queue.sweep()

    job = live_queue.job(job_id)
    assert job.state is JobState.CANCELLED
    assert job.finished_at is not None
    assert live_queue.count("cancelled") == 1


def test_a_sweep_takes_a_bounded_number_the_longest_expired_first(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(5)
    live_queue.claim(5)
    live_queue.expire(*ids[2:])
    live_queue.raw.zadd(live_queue.key("running"), {ids[4]: 1, ids[3]: 2})

    ticked = live_queue.sweep(limit=2)

    assert (ticked.recovered, ticked.full) == (2, True)
    assert live_queue.ready() == [ids[3], ids[4]]
    assert live_queue.sweep(limit=2).recovered == 1


def test_two_hundred_are_recovered_by_one_sweep(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(201)
    live_queue.claim(200)
    live_queue.claim(1)
    live_queue.expire(*ids)

    first, second = live_queue.sweep(limit=200), live_queue.sweep(limit=200)

    assert (first.recovered, first.full) == (200, True)
    assert (second.recovered, second.full) == (1, False)
    assert live_queue.ready() == ids


def test_a_paused_queue_recovers_too_but_wakes_nobody(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.take_wake_token()
    live_queue.run(pause_queue(live_queue.name))
    live_queue.expire(job_id)

    live_queue.sweep()

    assert live_queue.state(job_id) is JobState.READY
    assert not live_queue.take_wake_token()


@pytest.mark.parametrize("priority", [-5, 2**31 - 1])
def test_a_recovered_job_keeps_its_priority(live_queue: LiveQueue, priority: int) -> None:
    job_id = live_queue.add(priority=priority)

    lose(live_queue, job_id)

    assert live_queue.claim_one().priority == priority
