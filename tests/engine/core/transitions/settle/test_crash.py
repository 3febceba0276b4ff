"""settle, crash: running -> retrying | dead | cancelled, charged to the budget that lost leases are charged to."""

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, retry_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.model.jobs import JobError
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue

DIED = {"error_kind": "SIGSEGV", "error_message": "the child process was killed by SIGSEGV"}


def crash(live_queue: LiveQueue, job_id: str) -> None:
    """The job takes its child process down once."""
    live_queue.make_due(job_id)
    live_queue.exchange(0)
    claimed = live_queue.claim_one()
    assert claimed.id == job_id
    assert live_queue.settle(claimed, Outcome.CRASH, **DIED, delay_ms=60_000) is ResultCode.OK


def lose(live_queue: LiveQueue, job_id: str) -> None:
    """A worker is lost with the job."""
    live_queue.make_due(job_id)
    live_queue.exchange(0)
    assert live_queue.claim_one().id == job_id
    live_queue.expire(job_id)
    live_queue.sweep()


def test_a_crash_waits_out_its_pause_and_is_no_failure(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one(run_id="w")
    before_ms = live_queue.now_ms()

    live_queue.settle(claimed, Outcome.CRASH, **DIED, delay_ms=60_000, max_attempts=1)

    job = live_queue.job(job_id)
    assert (job.state, job.failures, job.recoveries, job.attempts) == (JobState.RETRYING, 0, 1, 1)
    assert job.error == JobError("SIGSEGV", DIED["error_message"])
    due = live_queue.snapshot().sets["retrying"][job_id]
    assert 60_000 <= due - before_ms < 70_000
    [attempt] = job.history
    assert (attempt.outcome, attempt.worker, attempt.fence) == ("crashed", "w", claimed.fence)
    assert attempt.error == JobError("SIGSEGV", DIED["error_message"])
    assert [live_queue.count(name) for name in ("crashed", "failed", "retried", "recovered")] == [1, 0, 0, 0]


def test_crashes_beyond_the_budget_are_poison(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    for _ in range(limits.MAX_RECOVERIES + 1):
        assert live_queue.state(job_id) is not JobState.DEAD
        crash(live_queue, job_id)

    job = live_queue.job(job_id)
    assert (job.state, job.reason, job.failures) == (JobState.DEAD, "poison", 0)
    assert job.finished_at is not None
    assert [attempt.outcome for attempt in job.history] == ["crashed"] * (limits.MAX_RECOVERIES + 1)
    assert live_queue.count("dead") == 1


def test_lost_leases_and_crashes_spend_one_budget_and_join_one_group(live_queue: LiveQueue) -> None:
    one, other = live_queue.add(), live_queue.add(priority=-1)
    for _ in range(2):
        crash(live_queue, one)
        lose(live_queue, one)
    for _ in range(2):
        lose(live_queue, other)
        crash(live_queue, other)

    first, second = live_queue.job(one), live_queue.job(other)
    assert [(job.state, job.reason, job.recoveries) for job in (first, second)] == [(JobState.DEAD, "poison", 4)] * 2
    assert first.group == second.group == "poison:work"


def test_a_job_asked_to_stop_is_cancelled_by_its_crash(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.run(cancel_job(job_id, action_id="stop"))

    live_queue.settle(claimed, Outcome.CRASH, **DIED)

    assert live_queue.state(job_id) is JobState.CANCELLED
    assert not live_queue.job(job_id).cancel_requested


@pytest.mark.parametrize("again", [Outcome.CRASH, Outcome.COMPLETE, Outcome.FAIL])
def test_a_crash_is_charged_once(live_queue: LiveQueue, again: Outcome) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.CRASH, **DIED, delay_ms=60_000)

    with live_queue.unchanged():
        assert live_queue.settle(claimed, again) is ResultCode.ALREADY_DONE

    assert live_queue.job(job_id).recoveries == 1


def test_a_replay_gives_the_budget_back(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    for _ in range(limits.MAX_RECOVERIES + 1):
        crash(live_queue, job_id)

    live_queue.run(retry_job(job_id, action_id="again"))
    crash(live_queue, job_id)

    assert (live_queue.state(job_id), live_queue.job(job_id).recoveries) == (JobState.RETRYING, 1)


def test_a_crash_that_ends_a_job_frees_its_unique_key(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(unique_key="one")
    for _ in range(limits.MAX_RECOVERIES + 1):
        assert live_queue.add(unique_key="one") == job_id
        crash(live_queue, job_id)

    assert live_queue.add(unique_key="one") != job_id
