import pytest

from leaseforge.errors import InvalidTransition
from leaseforge.jobs import ResultCode
from leaseforge.transitions.restart import restart_job
from leaseforge.transitions.worker import Outcome, Settlement, progress_call, renew_call


@pytest.mark.parametrize("is_claimed_again", [False, True])
def test_old_worker_is_fenced_after_a_restart(line, is_claimed_again):
    job_id, old = line.add(), line.claim_one()
    line.run(restart_job(job_id, action_id="one"))
    if is_claimed_again:
        assert line.claim_one().fence > old.fence
    before = line.job(job_id)

    answers = [
        *line.run(renew_call(line.name, lease_ms=10_000, leases=[(job_id, old.token)])),
        line.run(progress_call(line.name, job_id, old.token, percent=5)),
        *line.exchange(0, [Settlement(job_id, old.token, Outcome.COMPLETE)]).settled,
    ]

    assert answers == [ResultCode.FENCED] * 3
    assert line.job(job_id) == before
    assert (before.failures, before.recoveries, before.history[0].outcome) == (0, 0, "restarted")


def test_restart_of_an_earlier_attempt_leaves_the_next_one_running(line):
    job_id = line.add()
    line.claim_one()
    line.run(restart_job(job_id, action_id="anna", attempt=1))
    line.claim_one()

    with pytest.raises(InvalidTransition, match="running another attempt"):
        line.run(restart_job(job_id, action_id="ben", attempt=1))

    assert line.state(job_id) == "running"


def test_restart_frees_the_slot_of_the_key(line):
    first, _ = line.add_many(2, key="acme", key_limit=1)
    line.claim(2)

    line.run(restart_job(first, action_id="one"))

    assert [job.id for job in line.claim(2)] == [first]
