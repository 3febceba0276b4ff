"""Failures that are the worker's fault do not use up a job's attempts, up to a limit."""

from leaseforge.core.transitions.job_actions import promote_call
from leaseforge.core.transitions.worker import Outcome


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
