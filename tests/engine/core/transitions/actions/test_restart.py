import pytest

from leaseforge.core.transitions.actions.jobs import restart_job
from leaseforge.core.transitions.claim.leases import progress_call, renew_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.states import ResultCode


@pytest.mark.parametrize("is_claimed_again", [False, True])
def test_old_worker_is_fenced_after_a_restart(live_queue, is_claimed_again):
    job_id, old = live_queue.add(), live_queue.claim_one()
    live_queue.run(restart_job(job_id, action_id="one"))
    if is_claimed_again:
        assert live_queue.claim_one().fence > old.fence
    before = live_queue.job(job_id)

    answers = [
        *live_queue.run(renew_call(live_queue.name, lease_ms=10_000, leases=[(job_id, old.token)])),
        live_queue.run(progress_call(live_queue.name, job_id, old.token, percent=5)),
        *live_queue.exchange(0, [Settlement(job_id, old.token, Outcome.COMPLETE)]).settled,
    ]

    assert answers == [ResultCode.FENCED] * 3
    assert live_queue.job(job_id) == before
    assert (before.failures, before.recoveries, before.history[0].outcome) == (0, 0, "restarted")


def test_restart_of_an_earlier_attempt_leaves_the_next_one_running(live_queue):
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.run(restart_job(job_id, action_id="anna", attempt=1))
    live_queue.claim_one()

    with pytest.raises(InvalidTransition, match="running another attempt"):
        live_queue.run(restart_job(job_id, action_id="ben", attempt=1))

    assert live_queue.state(job_id) == "running"


def test_restart_frees_the_slot_of_the_key(live_queue):
    first, _ = live_queue.add_many(2, key="acme", key_limit=1)
    live_queue.claim(2)

    live_queue.run(restart_job(first, action_id="one"))

    assert [job.id for job in live_queue.claim(2)] == [first]
