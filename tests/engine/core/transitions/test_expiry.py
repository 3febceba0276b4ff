"""No attempt of a job starts after its time to expire."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import BadInput, IdempotencyConflict, JobFailed, Schedule, named_job
from leaseforge.core.transitions.job_actions import requeue_job
from leaseforge.core.transitions.queue_actions import configure_queue, pause_queue
from leaseforge.core.transitions.worker import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.model import BulkChange
from leaseforge.features.schedules.actions import run_schedule, save_schedule
from leaseforge.model.jobs import JobState, Members
from leaseforge.model.steps import StepKind, Wait
from tests.support.audit import audit_all
from tests.support.bulk_steps import Runner

PAST = datetime(2020, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
HOUR_MS = 3_600_000


@pytest.fixture
def line(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def test_claim_cancels_expired_jobs_and_takes_those_behind_them(line):
    line.run(configure_queue(line.name, {"key_rate": 0.001}))
    late = [line.add(key="a", unique_key="code", expires_at=PAST), *line.add_many(60, key="a", expires_at=PAST)]
    fresh = line.add(key="a", expires_ms=HOUR_MS)

    claimed = line.claim_one()

    job = line.job(late[0])
    assert (claimed.id, job.state, job.reason, job.attempts) == (fresh, JobState.CANCELLED, "expired", 0)
    assert 0 < claimed.expires_in_ms <= HOUR_MS
    assert line.count("expired") == line.count("cancelled") == 61
    assert str(JobFailed(job)).endswith("is cancelled: it expired")


def test_repeated_claim_also_has_the_time_left(line):
    line.add(expires_ms=HOUR_MS)
    line.claim_one()

    assert line.claim_one(number=line.last_number).expires_in_ms


def test_duration_counts_from_the_first_due_time(line):
    job = line.job(line.add(delay_ms=HOUR_MS, expires_ms=HOUR_MS))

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
def test_job_expires_at_once_if_its_retry_would_be_too_late(line, outcome, details, state, reason):
    job_id = line.add(expires_ms=HOUR_MS)

    line.settle(line.claim_one(), outcome, error_kind="Broken", **details)

    assert (line.state(job_id), line.job(job_id).reason) == (state, reason)


def test_started_attempt_may_complete_but_a_lost_one_does_not_start_again(line):
    done, lost = line.add_many(2, expires_ms=HOUR_MS)
    running, _ = line.claim(2)
    for job_id in (done, lost):
        line.raw.hset(line.record_key(job_id), "expires_at", 1)

    line.settle(running, Outcome.COMPLETE)
    line.expire(lost)
    line.sweep()

    assert line.claim() == ()
    assert (line.state(done), line.job(lost).reason) == (JobState.COMPLETED, "expired")


def test_held_job_is_due_when_it_expires(line):
    job_id = line.add(key="acme", expires_ms=60_000)
    line.run(pause_queue(line.name, key="acme"))
    assert line.job(job_id).due_at == line.job(job_id).expires_at

    line.raw.hset(line.record_key(job_id), "expires_at", 1)
    line.make_due(job_id)
    line.claim()

    assert line.job(job_id).reason == "expired"


def test_requeue_by_an_operator_removes_the_time(line):
    job_id = line.add(expires_at=PAST)
    line.claim()

    line.run(requeue_job(job_id, action_id="op"))

    assert (line.claim_one().expires_in_ms, line.job(job_id).expires_at) == (None, None)


def test_expired_member_counts_as_cancelled_and_then_counts_from_the_end_of_the_batch(line):
    member, then = named_job("work", queue=line.name, expires=PAST), named_job("then", queue=line.name, expires=HOUR)
    line.run(create_batch([member], then))

    line.claim()

    job = line.job(then.id)
    assert (job.members, job.expires_at) == (Members(cancelled=1), job.due_at + HOUR)


def test_each_run_of_a_schedule_gets_its_own_time(line):
    line.run(save_schedule("poll", named_job("work", queue=line.name, expires=HOUR), Schedule("@daily")))

    line.run(run_schedule("poll"))

    [job] = line.jobs(JobState.READY)
    assert job.expires_at == job.created_at + HOUR
    with pytest.raises(BadInput, match="expires: must be a duration"):
        line.run(save_schedule("poll", named_job("work", expires=PAST), Schedule("@daily")))


def test_idempotency_key_covers_the_option(line):
    first = line.add(idempotency_key="once", expires_ms=HOUR_MS)

    assert line.add(idempotency_key="once", expires_ms=HOUR_MS) == first
    with pytest.raises(IdempotencyConflict):
        line.add(idempotency_key="once")


@pytest.mark.parametrize("expires", [0, -1, "5m", True, float("nan"), 1e12, PAST.replace(tzinfo=None)])
def test_invalid_value_is_refused_by_name(expires):
    with pytest.raises(BadInput) as refused:
        named_job("work", expires=expires)

    assert [problem.field for problem in refused.value.problems] == ["expires"]


def test_moved_job_keeps_its_time(line):
    before = line.job(line.add(tags=("moves",), expires_ms=HOUR_MS))

    Runner(line).do("move", change=BulkChange("other"), tag="moves")

    after = line.job(before.id)
    assert (after.queue, after.expires_at) == ("other", before.expires_at)


def test_job_with_a_step_does_not_expire(line):
    job_id = line.add(expires_ms=60_000)

    line.settle(line.claim_one(), Outcome.SUSPEND, wait=Wait(StepKind.SLEEP, "nap", HOUR_MS))

    assert (line.state(job_id), line.job(job_id).expires_at) == (JobState.SCHEDULED, None)
