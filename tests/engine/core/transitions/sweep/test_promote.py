"""promote: scheduled | retrying -> ready."""

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue


def retrying(live_queue: LiveQueue) -> str:
    """A job that waits out its backoff."""
    job_id = live_queue.add(priority=99)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    return job_id


def test_a_due_job_becomes_ready_with_a_new_place(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    waiting = live_queue.add()
    live_queue.take_wake_token()
    live_queue.make_due(job_id)
    before_ms = live_queue.now_ms()

    assert live_queue.sweep().promoted == 1

    assert live_queue.ready() == [waiting, job_id]
    job = live_queue.job(job_id)
    assert (job.state, job.rev) == (JobState.READY, 2)
    assert job.ready_at is not None
    assert job.ready_at.timestamp() * 1000 >= before_ms
    assert live_queue.count("promoted") == 1
    assert live_queue.take_wake_token()


def test_an_exchange_promotes_before_it_claims(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.make_due(job_id)

    assert live_queue.claim_one().id == job_id


def test_a_job_that_is_not_due_stays(live_queue: LiveQueue) -> None:
    later, retry = live_queue.add(delay_ms=60_000), retrying(live_queue)

    assert live_queue.sweep().promoted == 0

    assert [live_queue.state(job_id) for job_id in (later, retry)] == [JobState.SCHEDULED, JobState.RETRYING]


def test_the_earliest_due_comes_first_whichever_set_it_waited_in_and_equal_times_by_id(live_queue: LiveQueue) -> None:
    second, tied_late, tied_early = (live_queue.add(delay_ms=60_000) for _ in range(3))
    [tied_early, tied_late] = sorted([tied_early, tied_late])
    first = retrying(live_queue)
    live_queue.raw.hdel(live_queue.record_key(first), "priority")
    now = live_queue.now_ms()
    live_queue.make_due(first, at_ms=now - 300)
    live_queue.make_due(second, at_ms=now - 200)
    live_queue.make_due(tied_early, tied_late, at_ms=now - 100)

    live_queue.sweep()

    assert live_queue.ready() == [first, second, tied_early, tied_late]


def test_priority_decides_among_promoted_jobs(live_queue: LiveQueue) -> None:
    low, high = live_queue.add(delay_ms=60_000, priority=-1), live_queue.add(delay_ms=60_000, priority=1)
    live_queue.make_due(low, high)

    live_queue.sweep()

    assert live_queue.ready() == [high, low]


def test_a_sweep_promotes_a_bounded_number_over_both_sets(live_queue: LiveQueue) -> None:
    ids = [live_queue.add(delay_ms=60_000) for _ in range(3)]
    retry = retrying(live_queue)
    now = live_queue.now_ms()
    for age, job_id in enumerate([*ids, retry]):
        live_queue.make_due(job_id, at_ms=now - 1000 - age)

    ticked = live_queue.sweep(limit=2)

    assert (ticked.promoted, ticked.full, ticked.next_due_ms) == (2, True, 0)
    assert live_queue.ready() == [retry, ids[2]]
    assert live_queue.sweep(limit=2).promoted == 2
    assert live_queue.sweep(limit=2).promoted == 0


def test_a_paused_queue_promotes_too_but_wakes_nobody(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.run(pause_queue(live_queue.name))
    live_queue.make_due(job_id)

    live_queue.sweep()

    assert live_queue.state(job_id) is JobState.READY
    assert not live_queue.take_wake_token()


def test_an_exchange_promotes_at_most_two_hundred(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(201, delay_ms=60_000)
    live_queue.make_due(*ids)

    live_queue.exchange(0)

    assert len(live_queue.ready()) == 200
    live_queue.exchange(0)
    assert len(live_queue.ready()) == 201


def test_a_promoted_job_keeps_what_it_was_scheduled_for(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    scheduled_at = live_queue.job(job_id).scheduled_at
    live_queue.make_due(job_id)

    live_queue.sweep()

    job = live_queue.job(job_id)
    assert (job.scheduled_at, job.due_at) == (scheduled_at, None)
