"""No attempt of a job starts after its time to expire."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import BadInput, IdempotencyConflict, JobFailed, Schedule, named_job
from leaseforge.core.transitions.actions.jobs import cancel_job, requeue_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.model import BulkChange
from leaseforge.features.schedules.actions import run_schedule, save_schedule
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.history import get_type_statistics
from leaseforge.model.jobs import Members
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind, Wait
from tests.support.audit import audit_all
from tests.support.bulk_rounds import Runner

PAST = datetime(2020, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
HOUR_MS = 3_600_000


@pytest.fixture
def live_queue(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def test_claim_cancels_expired_jobs_and_takes_those_behind_them(live_queue):
    live_queue.run(configure_queue(live_queue.name, {"key_rate": 0.001}))
    late = [
        live_queue.add(key="a", unique_key="code", expires_at=PAST),
        *live_queue.add_many(60, key="a", expires_at=PAST),
    ]
    fresh = live_queue.add(key="a", expires_ms=HOUR_MS)

    claimed = live_queue.claim_one()

    job = live_queue.job(late[0])
    assert (claimed.id, job.state, job.reason, job.attempts) == (fresh, JobState.CANCELLED, "expired", 0)
    assert 0 < claimed.expires_in_ms <= HOUR_MS
    assert live_queue.count("expired") == live_queue.count("cancelled") == 61
    assert str(JobFailed(job)).endswith("is cancelled: it expired")


def test_expired_jobs_have_their_own_count_and_filter(live_queue):
    expired, cancelled, held = live_queue.add(expires_at=PAST), live_queue.add(), live_queue.add(key="a")
    live_queue.run(cancel_job(cancelled, action_id="one"))
    live_queue.run(pause_queue(live_queue.name, key="a"))
    live_queue.add(delay_ms=HOUR_MS)
    live_queue.claim(5)

    def find(text):
        return [job.id for job in live_queue.run(find_jobs(parse_query(f"queue:{live_queue.name} {text}"))).items]

    [statistics] = live_queue.run(get_type_statistics(live_queue.name, seconds=120))
    assert (statistics.expired, statistics.failed, statistics.dead) == (1, 0, 0)
    assert find("state:Expired") == [expired]
    assert find("state:cancelled -state:expired") == [cancelled]
    assert find("state:held") == [held]
    live_queue.run(requeue_job(expired, action_id="two"))
    live_queue.run(cancel_job(expired, action_id="three"))
    assert find("state:expired") == []


def test_repeated_claim_also_has_the_time_left(live_queue):
    live_queue.add(expires_ms=HOUR_MS)
    live_queue.claim_one()

    assert live_queue.claim_one(number=live_queue.last_number).expires_in_ms


def test_duration_counts_from_the_first_due_time(live_queue):
    job = live_queue.job(live_queue.add(delay_ms=HOUR_MS, expires_ms=HOUR_MS))

    assert job.expires_at == job.due_at + HOUR


@pytest.mark.parametrize(
    ("outcome", "details", "state", "reason"),
    [
        (Outcome.FAIL, {"delay_ms": 1000}, "retrying", None),
        (Outcome.FAIL, {"delay_ms": HOUR_MS}, "cancelled", "expired"),
        (Outcome.SNOOZE, {"delay_ms": HOUR_MS}, "cancelled", "expired"),
        (Outcome.FAIL, {"delay_ms": HOUR_MS, "max_attempts": 1}, "dead", "attempts_exhausted"),
    ],
)
def test_job_expires_at_once_if_its_retry_would_be_too_late(live_queue, outcome, details, state, reason):
    job_id = live_queue.add(expires_ms=HOUR_MS)

    live_queue.settle(live_queue.claim_one(), outcome, error_kind="Broken", **details)

    assert (live_queue.state(job_id), live_queue.job(job_id).reason) == (state, reason)


def test_started_attempt_may_complete_but_a_lost_one_does_not_start_again(live_queue):
    done, lost = live_queue.add_many(2, expires_ms=HOUR_MS)
    running, _ = live_queue.claim(2)
    for job_id in (done, lost):
        live_queue.raw.hset(live_queue.record_key(job_id), "expires_at", 1)

    live_queue.settle(running, Outcome.COMPLETE)
    live_queue.expire(lost)
    live_queue.sweep()

    assert live_queue.claim() == ()
    assert (live_queue.state(done), live_queue.job(lost).reason) == (JobState.COMPLETED, "expired")


def test_held_job_is_due_when_it_expires(live_queue):
    job_id = live_queue.add(key="acme", expires_ms=60_000)
    live_queue.run(pause_queue(live_queue.name, key="acme"))
    assert live_queue.job(job_id).due_at == live_queue.job(job_id).expires_at

    live_queue.raw.hset(live_queue.record_key(job_id), "expires_at", 1)
    live_queue.make_due(job_id)
    live_queue.claim()

    assert live_queue.job(job_id).reason == "expired"


def test_requeue_by_an_operator_removes_the_time(live_queue):
    job_id = live_queue.add(expires_at=PAST)
    live_queue.claim()

    live_queue.run(requeue_job(job_id, action_id="op"))

    assert (live_queue.claim_one().expires_in_ms, live_queue.job(job_id).expires_at) == (None, None)


def test_expired_member_counts_as_cancelled_and_then_counts_from_the_end_of_the_batch(live_queue):
    member, then = (
        named_job("work", queue=live_queue.name, expires=PAST),
        named_job("then", queue=live_queue.name, expires=HOUR),
    )
    live_queue.run(create_batch([member], then))

    live_queue.claim()

    job = live_queue.job(then.id)
    assert (job.members, job.expires_at) == (Members(cancelled=1), job.due_at + HOUR)


def test_each_run_of_a_schedule_gets_its_own_time(live_queue):
    live_queue.run(save_schedule("poll", named_job("work", queue=live_queue.name, expires=HOUR), Schedule("@daily")))

    live_queue.run(run_schedule("poll"))

    [job] = live_queue.jobs(JobState.READY)
    assert job.expires_at == job.created_at + HOUR
    with pytest.raises(BadInput, match="expires: must be a duration"):
        live_queue.run(save_schedule("poll", named_job("work", expires=PAST), Schedule("@daily")))


def test_idempotency_key_covers_the_option(live_queue):
    first = live_queue.add(idempotency_key="once", expires_ms=HOUR_MS)

    assert live_queue.add(idempotency_key="once", expires_ms=HOUR_MS) == first
    with pytest.raises(IdempotencyConflict):
        live_queue.add(idempotency_key="once")


def test_moved_job_keeps_its_time(live_queue):
    before = live_queue.job(live_queue.add(tags=("moves",), expires_ms=HOUR_MS))

    Runner(live_queue).do("move", change=BulkChange("other"), tag="moves")

    after = live_queue.job(before.id)
    assert (after.queue, after.expires_at) == ("other", before.expires_at)


def test_job_with_a_step_does_not_expire(live_queue):
    job_id = live_queue.add(expires_ms=60_000)

    live_queue.settle(live_queue.claim_one(), Outcome.SUSPEND, wait=Wait(StepKind.SLEEP, "nap", HOUR_MS))

    assert (live_queue.state(job_id), live_queue.job(job_id).expires_at) == (JobState.SCHEDULED, None)


@pytest.mark.parametrize("options", [{}, {"debounce_ms": 1}])
def test_expired_job_holds_no_unique_key(live_queue, options):
    expired = live_queue.add(unique_key="code", expires_at=PAST, **options)

    fresh = live_queue.add(unique_key="code", **options)
    live_queue.make_due(expired, fresh)

    assert [claim.id for claim in live_queue.claim(5)] == [fresh] != [expired]
    assert live_queue.add(unique_key="code") == fresh


def test_expired_job_holds_no_unique_key_within_one_call(live_queue):
    assert len(set(live_queue.add_many(2, unique_key="code", expires_at=PAST))) == 2


def test_running_job_keeps_its_unique_key_after_its_time(live_queue):
    running = live_queue.add(unique_key="code", expires_ms=HOUR_MS)
    live_queue.claim_one()
    live_queue.raw.hset(live_queue.record_key(running), "expires_at", 1)

    assert live_queue.add(unique_key="code") == running


def test_expired_job_does_not_block_a_retry(live_queue):
    dead = live_queue.add(unique_key="code")
    live_queue.kill(dead)
    live_queue.add(unique_key="code", expires_at=PAST)

    live_queue.run(requeue_job(dead, action_id="one"))

    assert [claim.id for claim in live_queue.claim(5)] == [dead]
