"""Failures that are the worker's fault do not use up a job's attempts, up to a limit."""

from leaseforge.transitions.operator import promote_call
from leaseforge.transitions.worker import Outcome


def test_a_job_is_spared_a_hundred_failures_and_then_fails_as_usual(line):
    job_id = line.add()

    for number in range(100):
        line.settle(line.claim_one(), Outcome.FAIL, error_kind="unknown_type", max_attempts=1, is_spared=True)
        assert line.raw.hget(line.record_key(job_id), "failures") is None
        line.run(promote_call(line.name, job_id, action_id=str(number)))
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="unknown_type", max_attempts=1, is_spared=True)

    assert line.state(job_id) == "dead"
