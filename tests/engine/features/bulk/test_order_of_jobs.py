"""A bulk operation removes from the back and returns from the front, so that it can stop at any point."""

import pytest

from leaseforge.core.transitions.job_actions import reprioritise_job
from leaseforge.core.transitions.worker import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.rounds import forward_moved_jobs, list_errors
from leaseforge.model.jobs import JobState
from leaseforge.model.validation import new_job
from tests.engine.core.transitions.test_order import ORDERED, run_all
from tests.engine.features.bulk.test_collecting import bring
from tests.support.audit import audit_all
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children


@pytest.fixture
def runner(live_queue):
    yield Runner(live_queue)
    audit_all(live_queue.raw, live_queue.name)


@pytest.fixture
def other(live_queue):
    with LiveQueue(live_queue.url, "other") as queue:
        yield queue


def begin(runner, action, **wanted):
    return runner.start(runner.collect(runner.create(action, **wanted)))


def run_one(queue):
    """Completes the next job, if one starts."""
    claimed = queue.claim(1) or queue.claim(1)
    return [job.id for job in claimed if queue.settle(job, Outcome.COMPLETE)]


@pytest.mark.parametrize("action", ["cancel", "delete"])
def test_line_that_runs_during_its_removal_has_no_gap(live_queue, runner, action):
    ids = live_queue.add_many(40, **ORDERED)
    ran = run_one(live_queue)
    operation = begin(runner, action)

    while runner.act(operation, limit=7) == "ok":
        ran += run_one(live_queue)

    assert ran + run_all(live_queue) == ids[:5]


@pytest.mark.parametrize(("removal", "action"), [("delete", "restore"), ("cancel", "requeue")])
def test_line_that_runs_while_it_returns_keeps_its_order(live_queue, runner, removal, action):
    ids, ran = live_queue.add_many(30, **ORDERED), []
    runner.do(removal)
    operation = begin(runner, action)

    while runner.act(operation, limit=7) == "ok":
        ran += run_one(live_queue)

    assert ran + run_all(live_queue) == ids


def test_trial_takes_unordered_jobs_of_each_error_and_then_the_front_of_a_line(live_queue, runner):
    line = live_queue.add_many(8, **ORDERED)
    for job_id in line:
        live_queue.kill(job_id)
    plain = bring(live_queue, JobState.DEAD, 7)
    live_queue.age("dead", line[4:], by_ms=60_000)

    operation = runner.collect(runner.create("retry"))

    chosen = runner.chosen(operation)
    [error] = live_queue.run(list_errors(runner.work(operation)))
    assert (sorted(chosen[:7]), chosen[7:]) == (sorted(plain), line)
    assert (error.count, list(error.trial_ids), operation.counts.ordered) == (15, chosen[:5], 8)


def test_removal_takes_waiting_parents_first_and_running_jobs_last(live_queue, runner):
    running, parent = start(live_queue), start(live_queue)
    [child] = start_children(live_queue, parent, [live_queue.name])
    claimed = live_queue.claim_one()
    live_queue.raw.hincrby(live_queue.record_key(parent.id), "created_at", -1)
    [grandchild] = start_children(live_queue, claimed, [live_queue.name])
    line = live_queue.add_many(2, **ORDERED)

    operation = runner.collect(runner.create("cancel"))

    assert runner.chosen(operation) == [parent.id, child, grandchild, *line[::-1], running.id]
    assert operation.counts.awaited == 2


@pytest.mark.parametrize("action", ["cancel", "delete"])
def test_final_job_of_a_batch_goes_before_members_in_other_queues(live_queue, other, runner, action):
    members = [new_job("member", queue=live_queue.name) for _ in range(3)]
    then = live_queue.run(create_batch(members, then=new_job("then", queue=other.name)))
    other.add_many(5)
    operation = begin(runner, action, q="queue:line queue:other")

    runner.act(operation)

    assert runner.work(operation).counts().done == 1
    assert other.field(then.id, "state") == {"cancel": "cancelled", "delete": "deleted"}[action]


def test_no_job_starts_in_the_old_queue_while_its_line_moves(live_queue, other, runner):
    lines = [live_queue.add_many(10, key=key, ordered=True) for key in ("acme", "ada")]
    live_queue.run(reprioritise_job(lines[0][5], 9, action_id="other"))
    operation, ran = begin(runner, "move", q="state:ready"), []
    first = runner.chosen(operation)[0]
    [line] = [each for each in lines if each[0] == first]

    for _ in range(3):
        runner.act(operation, limit=3)
        live_queue.run(forward_moved_jobs(runner.work(operation)))
        claimed = live_queue.claim(20)
        assert set(line).isdisjoint(job.id for job in claimed)
        ran += run_one(other)

    runner.act(operation, limit=1)
    live_queue.run(forward_moved_jobs(runner.work(operation)))
    assert ran + run_all(other) == line


def test_rest_of_a_line_continues_in_the_old_queue_after_a_move_has_stopped(live_queue, runner):
    ids = live_queue.add_many(5, **ORDERED)
    operation = begin(runner, "move")
    runner.act(operation, limit=2)
    assert run_all(live_queue) == []

    live_queue.make_due(ids[2])

    assert run_all(live_queue) == ids[2:]


def test_move_does_not_delay_a_job_that_it_will_skip(live_queue, runner):
    ids = live_queue.add_many(3, **ORDERED)
    operation = begin(runner, "move")
    live_queue.run(reprioritise_job(ids[1], 9, action_id="other"))

    runner.act(operation, limit=1)

    assert live_queue.state(ids[1]) == "ready"


def test_long_line_is_sorted_in_several_rounds_and_cut_at_the_limit(live_queue, runner):
    ids = [job_id for _ in range(2) for job_id in live_queue.add_many(600, **ORDERED)]
    operation = runner.create("reprioritise")

    counted = runner.collect(operation, most=1100)

    assert (runner.chosen(operation), counted.is_cut) == (ids[:1100], True)


def test_server_of_an_earlier_release_cannot_finish_a_count_that_sorts(live_queue, runner):
    live_queue.add_many(150, **ORDERED)
    operation = runner.create("delete")

    runner.step(operation)

    assert int(live_queue.raw.hget(live_queue.key(f"bulk:{operation.id}"), "source")) < 0
