"""A job's own progress is no change. Another action, an answer, a newer request and the end of the job are."""

import pytest

from leaseforge import named_job
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, promote_job, reprioritise_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import decide_step, signal_job, skip_step
from leaseforge.features.bulk.rounds import FINISHED
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from tests.engine.features.bulk.test_collecting import bring
from tests.support.bulk_rounds import Runner
from tests.support.steps import finish_part, save, start, start_children, suspend

PROGRESS = {
    "retry": lambda queue, job: queue.settle(job, Outcome.FAIL, error_kind="Down", delay_ms=60_000),
    "poll": lambda queue, job: queue.settle(job, Outcome.SNOOZE, delay_ms=60_000),
    "page": lambda queue, job: finish_part(queue, job, {"page": 2}),
    "step": lambda queue, job: (save(queue, job, "charge"), queue.settle(job, Outcome.RELEASE)),
}


@pytest.fixture
def runner(live_queue):
    return Runner(live_queue)


def count(runner, action, q=""):
    return runner.collect(runner.create(action, queue=runner.line.name, q=q))


def run(runner, operation):
    counts = runner.finish(runner.start(operation)).counts()
    assert counts.changed == sum(counts.changed_by_reason.values())
    return {"done": counts.done} | counts.changed_by_reason if counts.done else counts.changed_by_reason


def marks(queue, operation):
    return queue.raw.scard(queue.key(f"bulk:{operation.id}:seen"))


@pytest.mark.slow
@pytest.mark.parametrize("action", ["cancel", "delete", "reschedule", "reprioritise", "move"])
@pytest.mark.parametrize("progress", PROGRESS)
def test_job_that_went_on_by_itself_is_changed(live_queue, runner, action, progress):
    live_queue.add()
    operation = count(runner, action)

    PROGRESS[progress](live_queue, live_queue.claim_one())

    counts = runner.finish(runner.start(operation)).counts()
    is_refused = (action, progress) == ("move", "step")
    assert (counts.done, counts.failed) == ((0, {"has_steps": 1}) if is_refused else (1, {}))


def test_job_that_went_on_between_the_request_and_the_count_is_counted(live_queue, runner):
    job = start(live_queue)
    operation = runner.create("delete", queue=live_queue.name)

    PROGRESS["retry"](live_queue, job)

    assert runner.collect(operation).counts.total == 1


def test_dead_parent_is_retried_after_the_reply_of_its_child(live_queue, runner):
    parent = start(live_queue)
    [child] = start_children(live_queue, parent, [live_queue.name])
    live_queue.kill(child)
    live_queue.kill(parent.id)
    retry_parent = count(runner, "retry", "type:work")

    runner.do("retry", id=child)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    assert run(runner, retry_parent) == {"done": 1}


@pytest.mark.parametrize(
    ("action", "q", "result"),
    [
        ("cancel", "", {"done": 1}),
        ("cancel", "state:scheduled", {"left_query": 1}),
        ("cancel", "-state:running", {"left_query": 1}),
        ("delete", "", {"running": 1}),
        ("move", "", {"running": 1}),
        ("promote", "", {"went_on": 1}),
    ],
)
def test_job_that_has_started_is_only_stopped_by_a_cancel_without_a_state(live_queue, runner, action, q, result):
    job_id = live_queue.add(delay_ms=60_000)
    operation = count(runner, action, q)
    live_queue.make_due(job_id)
    live_queue.claim_one()

    assert run(runner, operation) == result

    assert live_queue.job(job_id).cancel_requested == ("done" in result)


def test_restart_spares_the_next_attempt(live_queue, runner):
    job = start(live_queue)
    operation = count(runner, "restart")
    live_queue.settle(job, Outcome.RELEASE)
    live_queue.claim_one()

    assert run(runner, operation) == {"went_on": 1}


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda queue, job_id: queue.run(reprioritise_job(job_id, 5, action_id="other")), "other_action"),
        (lambda queue, job_id: queue.run(cancel_job(job_id, action_id="other")), "cancelled"),
        (lambda queue, job_id: queue.settle(queue.claim_one(), Outcome.COMPLETE), "ended"),
        (lambda queue, job_id: queue.kill(job_id), "ended"),
        (lambda queue, job_id: queue.run(signal_job(job_id, "early", b"1")), "other_action"),
    ],
    ids=["reprioritised", "cancelled", "completed", "dead", "early signal"],
)
def test_job_that_has_ended_or_met_another_action_is_skipped(live_queue, runner, change, reason):
    job_id = live_queue.add()
    operation = count(runner, "delete")

    change(live_queue, job_id)

    assert run(runner, operation) == {reason: 1}


@pytest.mark.parametrize(
    ("kind", "answer"),
    [
        (StepKind.APPROVAL, lambda job_id: decide_step(job_id, "wait", approved=True)),
        (StepKind.APPROVAL, lambda job_id: decide_step(job_id, "wait", approved=False)),
        (StepKind.SLEEP, lambda job_id: skip_step(job_id, "wait")),
        (StepKind.SIGNAL, lambda job_id: signal_job(job_id, "wait", b"1")),
    ],
    ids=["approval", "rejection", "skip", "signal"],
)
def test_job_whose_wait_was_answered_is_not_interrupted(live_queue, runner, kind, answer):
    job = start(live_queue)
    suspend(live_queue, job, kind)
    operation = count(runner, "cancel")
    live_queue.run(answer(job.id))
    live_queue.claim_one()

    assert run(runner, operation) == {"other_action": 1}

    assert not live_queue.job(job.id).cancel_requested


def test_debounced_job_is_skipped_only_after_a_newer_request(live_queue, runner):
    def request(name, **options):
        job = named_job("work", 1, queue=live_queue.name, unique=name, debounce=60, **options)
        return live_queue.run(enqueue_job(job)).id

    started, at_its_limit = request("a"), request("b", debounce_for=60)
    operation = count(runner, "cancel")
    request("b")
    live_queue.make_due(started)
    PROGRESS["retry"](live_queue, live_queue.claim_one())

    assert run(runner, operation) == {"done": 1, "other_action": 1}

    assert [live_queue.state(started), live_queue.state(at_its_limit)] == ["cancelled", "scheduled"]


def test_job_that_changes_its_set_during_the_count_is_counted_once(live_queue, runner):
    ids = live_queue.add_many(150, delay_ms=60_000)
    operation = runner.create("cancel", queue=live_queue.name)
    runner.step(operation)

    live_queue.make_due(*ids)
    live_queue.claim(20)
    runner.collect(operation)

    assert sorted(runner.chosen(operation)) == sorted(ids)


def test_jobs_that_a_claim_holds_during_the_count_are_counted(live_queue, runner):
    ids = live_queue.add_many(300, key="acme", ordered=True)
    operation = runner.create("cancel", queue=live_queue.name)
    runner.step(operation)

    live_queue.claim(2)
    runner.collect(operation)

    assert runner.chosen(operation) == ids[::-1]


@pytest.mark.slow
def test_count_ends_while_jobs_retry_faster_than_it_reads(live_queue, runner):
    ids = bring(live_queue, JobState.RETRYING, 150)
    operation = runner.create("cancel", queue=live_queue.name)

    for _ in range(10):
        runner.step(operation)
        for job_id in runner.chosen(operation):
            live_queue.raw.zincrby(live_queue.key("retrying"), 60_000, job_id)

    assert runner.step(operation) == FINISHED
    assert sorted(runner.chosen(operation)) == sorted(ids)


def test_running_job_that_returns_to_a_set_that_was_read_is_counted(live_queue, runner):
    job = start(live_queue)
    live_queue.add_many(150)
    operation = runner.create("cancel", queue=live_queue.name)
    runner.step(operation)

    PROGRESS["retry"](live_queue, job)

    assert runner.collect(operation).counts.total == 151


@pytest.mark.parametrize(
    ("action", "q", "total", "running"),
    [("delete", "", 1, 2), ("move", "tag:a", 1, 1), ("delete", "state:ready", 1, 0), ("cancel", "", 3, 0)],
)
def test_count_says_how_many_running_jobs_it_leaves_out(live_queue, runner, action, q, total, running):
    start(live_queue, tags=("a",))
    start(live_queue)
    live_queue.add(tags=("a",))

    counts = count(runner, action, q).counts

    assert (counts.total, counts.running) == (total, running)


def test_running_job_that_is_counted_between_two_attempts_is_not_left_out(live_queue, runner):
    job = start(live_queue)
    live_queue.add_many(150, delay_ms=60_000)
    operation = runner.create("delete", queue=live_queue.name)
    runner.step(operation)

    PROGRESS["retry"](live_queue, job)

    counts = runner.collect(operation).counts
    assert (counts.total, counts.running) == (151, 0)


def test_only_jobs_that_can_go_on_have_a_mark_and_only_until_they_are_handled(live_queue, runner):
    bring(live_queue, JobState.DEAD, 5)
    live_queue.add_many(3)
    operation = count(runner, "delete")
    assert marks(live_queue, operation) == 3

    run(runner, operation)

    assert marks(live_queue, operation) == 0


def test_list_without_marks_skips_every_changed_job(live_queue, runner):
    """A server of 1.1.0 has counted it."""
    changed, deleted, _ = live_queue.add_many(3, delay_ms=60_000)
    operation = count(runner, "cancel")
    live_queue.raw.delete(live_queue.key(f"bulk:{operation.id}:seen"))
    live_queue.run(promote_job(changed, action_id="other"))
    live_queue.run(delete_job(deleted))

    counts = runner.finish(runner.start(operation)).counts()

    assert (counts.done, counts.changed, counts.gone) == (1, 1, 1)
