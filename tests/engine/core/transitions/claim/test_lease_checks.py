"""Checks of a lease when its attempt has ended, its job is gone, or other leases have another length."""

import pytest

from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, restart_job
from leaseforge.core.transitions.claim.leases import HELD_GIL, explain_loss, progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.changes import restore_jobs
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.states import ResultCode
from leaseforge.store.leader import elect_leader
from tests.engine.features.journal.test_restore import copy
from tests.support.live_queue import LEASE_MS
from tests.support.steps import start


@pytest.fixture
def erased(live_queue):
    """The claim of a job that was recovered and then erased."""
    claim = start(live_queue)
    live_queue.expire(claim.id)
    live_queue.sweep()
    live_queue.run(delete_job(claim.id, options=DeleteOptions(erase=True)))
    return claim


def test_progress_of_an_erased_job_is_fenced(live_queue, erased):
    assert live_queue.run(progress_call(live_queue.name, erased.id, erased.token, percent=5)) is ResultCode.FENCED


def test_a_repeated_claim_leaves_out_an_erased_job(live_queue, erased):
    again = live_queue.exchange(1, number=live_queue.last_number)

    assert (again.status, again.claimed) == (ResultCode.ALREADY_DONE, ())


def test_settling_a_record_of_the_wrong_type_is_fenced(live_queue, erased):
    live_queue.raw.set(live_queue.record_key(erased.id), "damaged")

    answer = live_queue.settle(erased, Outcome.COMPLETE)

    live_queue.raw.delete(live_queue.record_key(erased.id))
    assert answer is ResultCode.FENCED


def test_a_completed_job_cannot_be_restarted(live_queue):
    claim = start(live_queue)
    live_queue.settle(claim, Outcome.COMPLETE)

    with live_queue.unchanged(), pytest.raises(InvalidTransition):
        live_queue.run(restart_job(claim.id, action_id="one"))


def test_the_error_of_a_failed_attempt_is_not_explained_as_a_lost_lease(live_queue):
    claim = start(live_queue)
    live_queue.settle(claim, Outcome.FAIL, error_kind="ValueError")

    with live_queue.unchanged():
        assert live_queue.run(explain_loss(live_queue.name, [(claim.id, claim.token)], kind=HELD_GIL, message="x")) == 0


def test_a_stray_lease_does_not_keep_a_ready_job_from_being_deleted(live_queue):
    job_id = live_queue.add()
    live_queue.raw.zadd(live_queue.key("running"), {job_id: 1})

    answer = live_queue.run(delete_job(job_id))

    live_queue.raw.zrem(live_queue.key("running"), job_id)
    assert answer is ResultCode.OK


def test_the_longest_lease_sets_the_time_to_renew_after_an_outage(live_queue):
    live_queue.add_many(2)
    live_queue.claim_one(lease_ms=60 * LEASE_MS)
    live_queue.claim_one(run_id="w2")
    live_queue.sweep_stopped(ago_ms=60 * LEASE_MS)
    before_ms = live_queue.now_ms()

    live_queue.sweep(lease_cap_ms=60 * LEASE_MS)

    assert int(live_queue.raw.hget(live_queue.key("meta"), "recover_from")) >= before_ms + 20 * LEASE_MS


def test_a_leader_keeps_its_term_when_it_renews(live_queue):
    terms = [live_queue.run(elect_leader("bulk", holder=holder, ttl_ms=600_000)) for holder in ("one", "two", "one")]

    assert terms == [1, 0, 1]


def test_the_journal_restores_a_running_job_that_has_no_lease(live_queue):
    job_id = live_queue.add()
    [record] = copy(live_queue, job_id)
    live_queue.claim_one()
    live_queue.raw.zrem(live_queue.key("running"), job_id)

    live_queue.run(restore_jobs(live_queue.name, [record], [9]))

    assert live_queue.claim_one().id == job_id
