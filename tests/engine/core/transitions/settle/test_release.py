"""settle: running -> ready, given back by a worker that drains."""

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def test_a_released_job_is_charged_nothing(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    before_ms = live_queue.now_ms()

    live_queue.settle(claimed, Outcome.RELEASE)

    job = live_queue.job(job_id)
    assert (job.state, job.failures, job.recoveries, job.releases, job.attempts) == (JobState.READY, 0, 0, 1, 1)
    assert job.error is None
    assert job.ready_at is not None
    assert job.ready_at.timestamp() * 1000 >= before_ms
    assert [attempt.outcome for attempt in job.history] == ["released"]
    assert live_queue.count("released") == 1
    assert live_queue.claim_one().attempt == 2


def test_a_released_job_goes_back_to_the_front_of_its_priority(live_queue: LiveQueue) -> None:
    first, second = live_queue.add(), live_queue.add()
    claimed = live_queue.claim_one()
    high = live_queue.add(priority=1)

    live_queue.settle(claimed, Outcome.RELEASE)

    assert live_queue.ready() == [high, first, second]


def test_a_release_wakes_another_worker(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.take_wake_token()

    live_queue.settle(claimed, Outcome.RELEASE)

    assert live_queue.take_wake_token()


def test_a_release_into_a_paused_queue_wakes_nobody(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.take_wake_token()
    live_queue.run(pause_queue(live_queue.name))

    live_queue.settle(claimed, Outcome.RELEASE)

    assert not live_queue.take_wake_token()


def test_a_release_repeated_changes_nothing(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.RELEASE)

    with live_queue.unchanged():
        assert live_queue.settle(claimed, Outcome.RELEASE) is ResultCode.ALREADY_DONE


def test_an_asked_to_stop_job_that_is_released_is_cancelled(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(job_id), "cancel_requested", "1")

    live_queue.settle(claimed, Outcome.RELEASE)

    assert live_queue.state(job_id) is JobState.CANCELLED
    assert (live_queue.count("released"), live_queue.count("cancelled")) == (0, 1)


def test_a_job_that_never_started_keeps_its_attempt_and_its_place(live_queue):
    first, second = live_queue.add_many(2)

    live_queue.settle(live_queue.claim_one(), Outcome.RELEASE, is_deferred=True)

    assert (live_queue.ready(), live_queue.job(first).history, live_queue.job(first).releases) == (
        [first, second],
        (),
        0,
    )
    assert live_queue.claim_one().attempt == 1
