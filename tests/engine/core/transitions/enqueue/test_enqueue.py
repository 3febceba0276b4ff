"""enqueue: (nothing) -> ready | scheduled."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.queries.queues import get_queue, list_queue_names
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_call, enqueue_job, enqueue_jobs
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, TooManyQueues
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def test_a_job_for_now_is_ready_and_wakes_a_worker(live_queue: LiveQueue) -> None:
    before_ms = live_queue.now_ms()

    job_id = live_queue.add("send_email", {"to": "ada@example.com"})

    job = live_queue.job(job_id)
    assert (job.state, job.type, job.payload) == (JobState.READY, "send_email", b'{"to":"ada@example.com"}')
    assert (job.attempts, job.failures, job.rev, job.history) == (0, 0, 1, ())
    assert job.created_at == job.ready_at
    assert job.created_at is not None
    assert before_ms <= job.created_at.timestamp() * 1000 <= live_queue.now_ms()
    assert live_queue.count("enqueued") == 1
    assert live_queue.take_wake_token()


def test_unset_fields_are_not_stored(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    fields = live_queue.snapshot().records[job_id].keys() - {"content_type"}

    assert fields == {"type", "created_at", "rev", "state", "seq", "ready_at", "payload"}


def test_a_job_for_later_is_scheduled_and_wakes_nobody(live_queue: LiveQueue) -> None:
    before_ms = live_queue.now_ms()

    job_id = live_queue.add(delay_ms=60_000)

    job = live_queue.job(job_id)
    assert job.state is JobState.SCHEDULED
    assert job.due_at == job.scheduled_at
    assert job.due_at is not None
    assert before_ms + 60_000 <= job.due_at.timestamp() * 1000 <= live_queue.now_ms() + 60_000
    assert live_queue.count("enqueued") == 1
    assert not live_queue.take_wake_token()
    assert live_queue.claim(1) == ()


def test_an_instant_in_the_future_is_kept_to_the_millisecond_and_never_early(live_queue: LiveQueue) -> None:
    at = datetime.now(UTC).replace(microsecond=123_000) + timedelta(hours=1)

    exact = live_queue.add(at=at)
    between = live_queue.add(at=at + timedelta(microseconds=1))

    due_ms = (at - EPOCH) // timedelta(milliseconds=1)
    assert live_queue.snapshot().sets["scheduled"] == {exact: due_ms, between: due_ms + 1}


@pytest.mark.parametrize("at", [datetime(2001, 1, 1, tzinfo=UTC), datetime(1, 1, 2, tzinfo=UTC)])
def test_an_instant_in_the_past_means_now(live_queue: LiveQueue, at: datetime) -> None:
    job_id = live_queue.add(at=at)

    assert live_queue.state(job_id) is JobState.READY
    assert live_queue.take_wake_token()


def test_the_same_id_again_stores_nothing(live_queue: LiveQueue) -> None:
    job = new_job("work", b"first", queue=live_queue.name)
    live_queue.run(enqueue_job(job))

    with live_queue.unchanged():
        again = live_queue.run(enqueue_job(job))

    assert (again.answer, again.id) == (ResultCode.DUPLICATE, job.id)


def test_the_same_id_is_a_duplicate_in_every_state_it_may_be_in_by_then(live_queue: LiveQueue) -> None:
    job = new_job("work", queue=live_queue.name)
    live_queue.run(enqueue_job(job))
    live_queue.kill(job.id)

    again = live_queue.run(enqueue_job(job))

    assert again.answer is ResultCode.DUPLICATE
    assert live_queue.state(job.id) is JobState.DEAD


def test_one_bulk_answers_each_job_on_its_own(live_queue: LiveQueue) -> None:
    known = new_job("work", queue=live_queue.name)
    live_queue.run(enqueue_job(known))
    fresh, twice = new_job("work", queue=live_queue.name), new_job("work", queue=live_queue.name)
    keyed = new_job("work", queue=live_queue.name, idempotency_key="k")
    other_body = new_job("play", queue=live_queue.name, idempotency_key="k")

    stored = live_queue.run(enqueue_jobs([fresh, known, twice, twice, keyed, other_body]))

    assert [(one.id, one.answer) for one in stored] == [
        (fresh.id, ResultCode.CREATED),
        (known.id, ResultCode.DUPLICATE),
        (twice.id, ResultCode.CREATED),
        (twice.id, ResultCode.DUPLICATE),
        (keyed.id, ResultCode.CREATED),
        (keyed.id, ResultCode.REFUSED),
    ]
    assert live_queue.ready() == [known.id, fresh.id, twice.id, keyed.id]
    assert live_queue.count("enqueued") == 4


def test_a_whole_bulk_sent_again_changes_nothing(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name, delay_ms=1000 * (number % 2)) for number in range(10)]
    live_queue.run(enqueue_jobs(jobs))

    with live_queue.unchanged():
        again = live_queue.run(enqueue_jobs(jobs))

    assert {one.answer for one in again} == {ResultCode.DUPLICATE}


@pytest.mark.slow
def test_a_thousand_jobs_in_one_call_keep_their_order_and_leave_one_token(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name) for _ in range(limits.MAX_BULK)]

    stored = live_queue.run(enqueue_call(live_queue.name, jobs)).jobs

    assert {one.answer for one in stored} == {ResultCode.CREATED}
    assert live_queue.ready() == [job.id for job in jobs]
    assert live_queue.take_wake_token()
    assert not live_queue.take_wake_token()


def test_a_bulk_over_queues_and_over_a_thousand_answers_in_the_order_given(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name if number % 50 else "other") for number in range(1100)]

    stored = live_queue.run(enqueue_jobs(jobs))

    assert [(one.id, one.queue) for one in stored] == [(job.id, job.queue) for job in jobs]
    assert live_queue.run(get_queue("other")).counts[JobState.READY] == 22


@pytest.mark.parametrize("count", [0, limits.MAX_BULK + 1])
def test_one_call_cannot_carry_more_than_a_script_may_touch(live_queue: LiveQueue, count: int) -> None:
    with pytest.raises(ValueError, match="1 to 1000 jobs"):
        enqueue_call(live_queue.name, [new_job("work", queue=live_queue.name)] * count)


def test_an_empty_bulk_is_no_call(live_queue: LiveQueue) -> None:
    assert live_queue.run(enqueue_jobs([])) == []


def test_one_bad_job_keeps_a_whole_bulk_out(live_queue: LiveQueue) -> None:
    good = new_job("work", queue=live_queue.name)
    bad = new_job("work", queue=live_queue.name).__class__(id=good.id, type="", payload=b"", queue=live_queue.name)

    with pytest.raises(BadInput, match="type"):
        live_queue.run(enqueue_jobs([good, bad]))

    assert live_queue.run(list_queue_names()) == []


def test_enqueueing_to_a_paused_queue_wakes_nobody(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.take_wake_token()
    live_queue.run(pause_queue(live_queue.name))

    live_queue.add()

    assert not live_queue.take_wake_token()


def test_the_extreme_priorities_are_kept_exactly(live_queue: LiveQueue) -> None:
    live_queue.add(priority=limits.MIN_PRIORITY)
    live_queue.add(priority=limits.MAX_PRIORITY)

    assert sorted(live_queue.snapshot().sets["ready"].values()) == [-limits.MAX_PRIORITY, -limits.MIN_PRIORITY]


def test_there_is_a_bound_to_the_number_of_queues(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.raw.zadd("lf:{sys}:queues", {f"q{number}": number for number in range(limits.MAX_QUEUES - 1)})

    with pytest.raises(TooManyQueues, match="1,000 queues"):
        live_queue.run(enqueue_job(new_job("work", queue="one-more")))
    live_queue.add()

    assert live_queue.raw.exists("lf:{one-more}:meta") == 0
