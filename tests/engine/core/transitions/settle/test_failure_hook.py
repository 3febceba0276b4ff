"""Every way in which a job ends, against the jobs of its `on_failure`."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import task
from leaseforge.core.transitions.actions import jobs as actions
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.children import retry_children_call
from leaseforge.features.journal.changes import read_records, restore_jobs
from leaseforge.model.failure_hook import JobFailure, read_failure
from leaseforge.model.jobs import JobError
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, replies_lost
from tests.support.steps import suspend

BROKEN = {"error_kind": "Broken", "error_message": "no " * 100}
ERROR = JobError("Broken", "no " * 100)
LOST = JobError("lease_lost", "the worker stopped renewing its lease")


@task(queue="hooks", priority=3, key="all", cost=2)
def clean_up(order: int, note: str = "") -> None: ...


@task(queue="line", on_failure=clean_up, search=["order"])
def work(order: int, note: str = "") -> None: ...


@pytest.fixture
def hooks(live_queue):
    with LiveQueue(live_queue.url, "hooks") as queue:
        yield queue


def add(line, **options):
    return line.run(enqueue_job(work.using(**options).job(7))).id


def settle(outcome, **details):
    return lambda line, job_id: line.settle(line.claim_one(), outcome, **details)


def cancel(line, job_id):
    line.run(actions.cancel_job(job_id, action_id="cancel"))


def cancel_while_running(outcome, **details):
    def end(line, job_id):
        claim = line.claim_one()
        cancel(line, job_id)
        line.settle(claim, outcome, **details)

    return end


def lose_lease(then):
    def end(line, job_id):
        line.claim_one()
        line.expire(job_id)
        then(line, job_id)

    return end


def cancel_retry(line, job_id):
    line.settle(line.claim_one(), Outcome.FAIL, delay_ms=60_000, **BROKEN)
    cancel(line, job_id)


def cancel_wait(line, job_id):
    line.settle(line.claim_one(), Outcome.SUSPEND)
    cancel(line, job_id)


def expire(line, job_id):
    line.raw.hset(line.record_key(job_id), "expires_at", 1)
    line.claim()


def damage(line, job_id):
    line.raw.hdel(line.record_key(job_id), "seq")
    line.claim()


def restore_dead(line, job_id):
    line.settle(line.claim_one(), Outcome.FAIL, max_attempts=1, **BROKEN)
    line.run(actions.delete_job(job_id))
    line.run(actions.restore_job(job_id, action_id="restore"))


ENDS = {
    # way: (action, the state, reason and error that the hook gets)
    "last attempt": (settle(Outcome.FAIL, max_attempts=1, **BROKEN), ("dead", "attempts_exhausted", ERROR)),
    "permanent": (settle(Outcome.FAIL, permanent="permanent", **BROKEN), ("dead", "permanent", ERROR)),
    "last crash": (settle(Outcome.CRASH, max_recoveries=0, **BROKEN), ("dead", "poison", ERROR)),
    "last lost lease": (lose_lease(lambda line, _: line.sweep(max_recoveries=0)), ("dead", "poison", LOST)),
    "damaged record": (damage, ("dead", "sequence_missing", None)),
    "dead, deleted and restored": (restore_dead, ("dead", "attempts_exhausted", ERROR)),
    "expired before its start": (expire, ("cancelled", "expired", None)),
    "expired before its retry": (settle(Outcome.FAIL, delay_ms=10**8, **BROKEN), ("cancelled", "expired", ERROR)),
    "cancelled while ready": (cancel, ("cancelled", None, None)),
    "cancelled while retrying": (cancel_retry, ("cancelled", None, ERROR)),
    "cancelled at a step": (cancel_wait, ("cancelled", None, None)),
    "cancelled and stopped": (cancel_while_running(Outcome.CANCELLED), ("cancelled", None, None)),
    "cancelled and released": (cancel_while_running(Outcome.RELEASE), ("cancelled", None, None)),
    "cancelled and continued": (cancel_while_running(Outcome.CONTINUE), ("cancelled", None, None)),
    "cancelled and crashed": (cancel_while_running(Outcome.CRASH, **BROKEN), ("cancelled", None, ERROR)),
    "cancelled without a lease": (lose_lease(cancel), ("cancelled", None, LOST)),
    "completed": (settle(Outcome.COMPLETE), None),
    "completed after a cancel": (cancel_while_running(Outcome.COMPLETE), None),
    "retried": (settle(Outcome.FAIL, max_attempts=2, **BROKEN), None),
    "released": (settle(Outcome.RELEASE), None),
    "first lost lease": (lose_lease(lambda line, _: line.sweep()), None),
    "deleted": (lambda line, job_id: line.run(actions.delete_job(job_id)), None),
}


@pytest.mark.parametrize(("end", "expected"), ENDS.values(), ids=ENDS)
def test_hook_is_enqueued_once_if_the_job_ends_badly(live_queue, hooks, end, expected):
    job_id = add(live_queue, expires=datetime.now(UTC) + timedelta(hours=1))

    end(live_queue, job_id)
    live_queue.run(replies_lost(forward_follow_ups("line")))

    failures = [read_failure(claim.failure) for claim in hooks.claim(10)]
    assert failures == ([JobFailure(job_id, "line", *expected)] if expected else [])


def test_hook_has_the_data_of_its_job_and_the_options_of_its_task(live_queue, hooks):
    job = work.using(tags=["vip"], priority=9, key="acme").job(7, "x" * 100)
    job.context = '{"tenant":"' + "t" * 80 + '"}'
    live_queue.run(enqueue_job(job))

    cancel(live_queue, job.id)  # no worker forwards from this queue

    hook = hooks.job(live_queue.job(job.id).hook_id)
    assert (hook.type, hook.payload, hook.tags, hook.search) == ("clean_up", job.payload, ("vip",), ("order:7",))
    assert (hook.priority, hook.key, hook.cost, hook.parent.id, hook.is_hook) == (3, "all", 2, job.id, True)
    assert (hooks.claim_one().context, hook.hook_queue) == (job.context, None)


def test_retry_cancels_the_waiting_hook_and_the_next_failure_enqueues_another(live_queue, hooks):
    job_id = add(live_queue)
    cancel(live_queue, job_id)
    first = live_queue.job(job_id).hook_id

    live_queue.run(actions.requeue_job(job_id, action_id="1"))
    live_queue.kill(job_id)  # this hook stays in the outbox
    live_queue.run(actions.retry_job(job_id, action_id="2"))
    live_queue.kill(job_id)
    live_queue.run(forward_follow_ups("line"))

    assert hooks.state(first) is JobState.CANCELLED
    assert hooks.ready() == [live_queue.job(job_id).hook_id]


def test_retry_of_a_parent_cancels_the_hook_of_a_child_that_never_started(live_queue, hooks):
    job_id = add(live_queue)
    cancel(live_queue, job_id)
    hook_id = live_queue.job(job_id).hook_id

    assert live_queue.run(retry_children_call("line", [job_id], action_id="retry")) == {job_id: b"missing"}
    live_queue.run(forward_follow_ups("line"))

    assert hooks.state(hook_id) is JobState.CANCELLED


def test_hook_gets_no_error_that_a_later_step_has_overcome(live_queue, hooks):
    job_id = add(live_queue)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, **BROKEN)
    suspend(live_queue, live_queue.claim_one(), StepKind.APPROVAL)

    cancel(live_queue, job_id)

    assert read_failure(hooks.claim_one().failure) == JobFailure(job_id, "line", JobState.CANCELLED)


def test_job_that_is_older_than_the_hook_gets_it_from_its_worker(live_queue, hooks):
    job_id = live_queue.run(enqueue_job(new_job("work", {"order": 7}, queue="line"))).id

    live_queue.kill(job_id, on_failure=work.declared["on_failure"])
    live_queue.run(forward_follow_ups("line"))

    assert hooks.claim_one().payload == b'{"order":7}'


@pytest.mark.parametrize("damaged", ["", "7", "[", "[1, 2]", '{"a": null}'])
def test_damaged_option_does_not_stop_the_end_of_its_job(live_queue, damaged):
    job_id = add(live_queue)
    live_queue.raw.hset(live_queue.record_key(job_id), "on_failure", damaged)

    cancel(live_queue, job_id)

    assert (live_queue.state(job_id), live_queue.job(job_id).hook_id) == (JobState.CANCELLED, None)


LARGE_NOTE = "x" * 600_000


@pytest.mark.slow
@pytest.mark.parametrize("action", ["cancel", "move"])
def test_bulk_call_ends_after_it_has_copied_a_mebibyte_of_payloads(live_queue, action):
    for _ in range(3):
        live_queue.run(enqueue_job(work.job(7, LARGE_NOTE)))
    runner = Runner(live_queue)
    operation = runner.start(runner.collect(runner.create(action)))

    runner.act(operation)

    assert runner.work(operation).counts().done == 2
    assert runner.finish(operation).counts().done == 3


@pytest.mark.slow
def test_claim_leaves_further_expired_jobs_to_the_next_one_after_a_mebibyte_of_hooks(live_queue):
    ids = [live_queue.run(enqueue_job(work.using(expires=3600).job(7, LARGE_NOTE))).id for _ in range(3)]
    for job_id in ids:
        live_queue.raw.hset(live_queue.record_key(job_id), "expires_at", 1)
    fresh = add(live_queue)

    assert (live_queue.claim(10), live_queue.ready()) == ((), [ids[2], fresh])
    assert live_queue.claim_one().id == fresh
    assert all(live_queue.job(job_id).hook_id for job_id in ids)


def test_journal_restores_the_hook_of_a_job_and_the_failure_of_a_hook(live_queue, hooks):
    def lose_and_restore(queue, job_id):
        records = queue.run(read_records(queue.name, [job_id]))
        queue.run(actions.delete_job(job_id, options=actions.DeleteOptions(erase=True)))
        queue.run(restore_jobs(queue.name, records, [0]))
        queue.foreign += 1

    job_id = add(live_queue)
    lose_and_restore(live_queue, job_id)
    cancel(live_queue, job_id)
    lose_and_restore(hooks, live_queue.job(job_id).hook_id)

    assert read_failure(hooks.claim_one().failure) == JobFailure(job_id, "line", JobState.CANCELLED)
