"""Failures that are the worker's fault do not use up a job's attempts, up to a limit."""

import pytest

from leaseforge.core.transitions.actions.jobs import promote_call, retry_call
from leaseforge.core.transitions.settle.settlements import Outcome

pytestmark = pytest.mark.slow

START_FAILURE = {"error_kind": "child_not_started", "max_attempts": 1, "is_free_retry": True, "is_start_failure": True}


def test_a_job_gets_a_hundred_free_retries_and_then_fails_as_usual(live_queue):
    job_id = live_queue.add()

    for number in range(100):
        live_queue.settle(
            live_queue.claim_one(), Outcome.FAIL, error_kind="unknown_type", max_attempts=1, is_free_retry=True
        )
        assert live_queue.raw.hget(live_queue.record_key(job_id), "failures") is None
        live_queue.run(promote_call(live_queue.name, job_id, action_id=str(number)))
    live_queue.settle(
        live_queue.claim_one(), Outcome.FAIL, error_kind="unknown_type", max_attempts=1, is_free_retry=True
    )

    assert live_queue.state(job_id) == "dead"


def test_a_job_that_no_worker_starts_has_ten_free_retries_of_its_own(live_queue):
    job_id = live_queue.add()
    live_queue.raw.hset(live_queue.record_key(job_id), "spared", 50)

    for _ in range(11):
        live_queue.make_due(job_id)
        live_queue.sweep()
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, **START_FAILURE)

    job = live_queue.job(job_id)
    assert (job.state, job.failures) == ("dead", 1)
    assert [attempt.outcome for attempt in job.history] == ["snoozed"] * 10 + ["failed"]


def test_a_retried_job_gets_its_free_starts_again_and_is_no_longer_deferred(live_queue):
    job_id = live_queue.add()
    live_queue.raw.hset(live_queue.record_key(job_id), mapping={"not_started": 10, "deferred_at": 1})
    live_queue.kill(job_id)

    live_queue.run(retry_call(live_queue.name, job_id, action_id="again"))
    claim = live_queue.claim_one()
    live_queue.settle(claim, Outcome.FAIL, **START_FAILURE)

    assert (live_queue.state(job_id), claim.deferred_at_ms) == ("retrying", None)
