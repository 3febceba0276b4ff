"""A bulk operation removes from the back and returns from the front, so that it can stop at any point."""

from dataclasses import replace

import pytest

from leaseforge.core.transitions.actions.jobs import reprioritise_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.rounds import forward_moved_jobs, list_errors
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.engine.core.transitions.claim.test_order import ORDERED, run_all
from tests.engine.features.bulk.test_collecting import bring
from tests.support import eventually_sync
from tests.support.audit import audit_all
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue
from tests.support.steps import HOUR_MS, start, start_children

pytestmark = pytest.mark.slow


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

    assert runner.chosen(operation) == [parent.id, *line[::-1], child, grandchild, running.id]
    assert operation.counts.awaited == 2


def remove_in_rounds(runner, action, *queues, limit=1):
    """Returns the jobs that a worker starts between two rounds of `limit` jobs."""
    operation, woken = begin(runner, action, q="-state:completed"), []
    while runner.act(operation, limit=limit) == "ok":
        for queue in queues:
            queue.run(forward_follow_ups(queue.name))
        for queue in queues:
            queue.sweep()
            woken += queue.claim(10)
    return woken


def wait_a_moment(queue):
    """Later jobs are younger."""
    now_ms = queue.now_ms()
    eventually_sync(lambda: queue.now_ms() > now_ms)


def start_parent(queue, parent, child_queue):
    """Suspends `parent` for one child, and returns the claimed child."""
    wait_a_moment(queue)
    start_children(queue, parent, [child_queue.name])
    queue.run(forward_follow_ups(queue.name))
    return child_queue.claim_one()


@pytest.mark.parametrize("action", ["cancel", "delete"])
@pytest.mark.parametrize("ordered", [ORDERED, {}], ids=["ordered", "unordered"])
@pytest.mark.parametrize(
    ("path", "limit"), [*((path, 1) for path in ("aa", "ab", "ba", "baa", "abab", "babab", "bbaab")), ("ababab", 100)]
)
def test_removal_wakes_no_parent_in_any_queue(live_queue, other, runner, action, ordered, path, limit):
    first, *rest = queues = [{"a": live_queue, "b": other}[name] for name in path]
    job = start(first, **ordered)
    for queue, child_queue in zip(queues, rest, strict=False):
        job = start_parent(queue, job, child_queue)
    queues[-1].settle(job, Outcome.SNOOZE, delay_ms=HOUR_MS)
    if ordered:
        first.add_many(2, **ordered)

    assert remove_in_rounds(runner, action, live_queue, other, limit=limit) == []


@pytest.mark.parametrize("action", ["cancel", "delete"])
def test_removal_of_members_that_are_ordered_parents_does_not_end_their_batch(live_queue, other, runner, action):
    members = [new_job("member", queue=live_queue.name, **ORDERED) for _ in range(2)]
    live_queue.run(create_batch(members, then=new_job("then", queue=other.name)))
    child = start_parent(live_queue, live_queue.claim_one(), other)
    other.settle(child, Outcome.SNOOZE, delay_ms=HOUR_MS)

    assert remove_in_rounds(runner, action, live_queue, other) == []


def test_removal_takes_a_batch_before_the_batch_in_it(live_queue, other, runner):
    outer = other.run(create_batch([new_job("member", queue=other.name)], then=new_job("then", queue=other.name)))
    wait_a_moment(other)
    then = replace(new_job("then", queue=live_queue.name), batch=outer.id, batch_queue=other.name)
    live_queue.run(create_batch([new_job("member", queue=live_queue.name, delay_ms=HOUR_MS)], then=then))
    other.settle(other.claim_one(), Outcome.COMPLETE)

    assert remove_in_rounds(runner, "cancel", live_queue, other) == []


def test_removal_takes_queued_runs_of_a_schedule_before_the_one_that_they_wait_for(live_queue, runner):
    runs = live_queue.add_many(3, key="schedule:sync", key_limit=1)
    for job_id in runs:
        live_queue.raw.hset(live_queue.record_key(job_id), "schedule", "sync")
    child = start_parent(live_queue, live_queue.claim_one(), live_queue)
    live_queue.settle(child, Outcome.SNOOZE, delay_ms=HOUR_MS)

    assert remove_in_rounds(runner, "delete", live_queue) == []


def test_running_jobs_of_all_queues_are_cancelled_last(live_queue, other, runner):
    running, waiting = start(live_queue), other.add()
    operation = begin(runner, "cancel", q="queue:line queue:other")

    runner.act(operation)

    assert (other.state(waiting), live_queue.field(running.id, "cancel_requested")) == ("cancelled", None)


@pytest.mark.parametrize("action", ["retry", "requeue"])
def test_final_job_of_a_batch_is_retried_after_members_in_all_queues(live_queue, other, runner, action):
    members = [new_job("member", queue=other.name) for _ in range(8)]
    then = live_queue.run(create_batch(members, then=new_job("then", queue=live_queue.name)))
    for member in members:
        other.kill(member.id)
    other.run(forward_follow_ups(other.name))
    live_queue.sweep()
    live_queue.kill(then.id)
    operation = begin(runner, action, q="state:dead")

    while live_queue.state(then.id) == "dead":
        assert runner.act(operation, limit=3) == "ok"

    assert len(other.ready()) == 8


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
