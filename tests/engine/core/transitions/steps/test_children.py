"""The children of a step: replies to the parent, and cancellations to the children."""

import pytest

from leaseforge.core.transitions.actions.jobs import (
    DeleteOptions,
    cancel_job,
    delete_job,
    promote_job,
    requeue_job,
    reschedule_job,
    restore_job,
    retry_job,
)
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps import children as checks
from leaseforge.core.transitions.steps.calls import skip_step
from leaseforge.features.bulk.model import BulkChange
from leaseforge.model import limits
from leaseforge.model.jobs import Children
from leaseforge.model.states import JobState
from leaseforge.model.steps import MAX_TOTAL_BYTES, STEP_FAILED, Child, StepError, StepKind, StepState
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, replies_lost, trim_call
from tests.support.steps import load, pass_deadline, save, stage, start, start_children, steps_of, suspend


def forward(*queues: LiveQueue) -> None:
    for queue in queues:
        assert queue.run(replies_lost(forward_follow_ups(queue.name, limit=200))).left == 0


def parent_with_children(queue: LiveQueue, there: LiveQueue, count: int) -> tuple[str, list[str]]:
    parent = start(queue)
    children = start_children(queue, parent, [there.name] * count)
    forward(queue)
    return parent.id, children


@pytest.mark.slow
def test_the_last_child_makes_its_parent_due_with_all_results_in_order(live_queue: LiveQueue, there: LiveQueue) -> None:
    parent, children = parent_with_children(live_queue, there, 200)
    first, *others = there.claim(200)
    assert first.is_child
    for child in reversed(others):
        there.settle(child, Outcome.COMPLETE, result=child.id.encode())
    forward(there)
    assert live_queue.job(parent).waits_for == "children"

    there.settle(first, Outcome.COMPLETE)
    forward(there)
    there.age("completed", children, 60_000)
    there.run(trim_call(there.name, keep=0))

    [step] = load(live_queue, live_queue.claim_one()).steps.values()
    assert step.state is StepState.DONE
    assert [child.result for child in step.children] == [b"", *(job_id.encode() for job_id in children[1:])]


def test_every_end_of_a_child_is_its_outcome_and_stands(live_queue: LiveQueue, there: LiveQueue) -> None:
    parent, (dead, poison, damaged, cancelled, deleted, erased) = parent_with_children(live_queue, there, 6)
    there.kill(dead, error_message="x" * 500)
    there.settle(there.claim_one(), Outcome.CRASH, error_kind="crash", error_message="killed", max_recoveries=0)
    there.run(cancel_job(cancelled, action_id="op"))
    there.run(delete_job(deleted))
    there.run(delete_job(erased, options=DeleteOptions(erase=True)))
    there.run(retry_job(dead, action_id="op"))
    there.run(restore_job(deleted, action_id="op"))
    there.remove_payload(damaged)

    for child in there.claim(3):
        there.settle(child, Outcome.COMPLETE)
    forward(there)

    step = steps_of(live_queue, parent)["map"]
    assert step.state is StepState.FAILED
    assert [(child.id, child.state, child.error) for child in step.children] == [
        (dead, "dead", StepError("Broken", "x" * 500)),
        (poison, "dead", StepError("crash", "killed")),
        (damaged, "dead", StepError("dead", "the child job is dead")),
        (cancelled, "cancelled", StepError("cancelled", "the child job is cancelled")),
        *((job_id, "deleted", StepError("deleted", "the child job is deleted")) for job_id in (deleted, erased)),
    ]


def test_an_expired_child_is_reported_as_expired(live_queue: LiveQueue, there: LiveQueue) -> None:
    parent, [child] = parent_with_children(live_queue, there, 1)
    there.raw.hset(there.record_key(child), "expires_at", 1)

    assert not there.claim(1)
    forward(there)

    [outcome] = steps_of(live_queue, parent)["map"].children
    assert (outcome.state, outcome.error) == ("cancelled", StepError("expired", "the child job has expired"))


def test_a_child_that_its_queue_refuses_fails_the_step(live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    parent = start(live_queue)
    start_children(live_queue, parent, ["one-too-many"])
    monkeypatch.setattr(limits, "MAX_QUEUES", 1)

    assert live_queue.run(forward_follow_ups(live_queue.name)).refused == 1

    [child] = load(live_queue, live_queue.claim_one()).steps[StepKind.CHILDREN, "map"].children
    assert child.error is not None
    assert (child.state, "queues already" in child.error.message) == ("refused", True)


def test_a_result_for_which_the_parent_has_no_room_fails_the_step(live_queue: LiveQueue) -> None:
    parent = start(live_queue)
    save(live_queue, parent, "large", b"1" * (MAX_TOTAL_BYTES - 1000))
    start_children(live_queue, parent, [live_queue.name])

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"1" * 1000)

    [child] = steps_of(live_queue, parent.id)["map"].children
    assert child.error is not None
    assert "return ids" in child.error.message


def test_children_are_created_once_and_not_by_a_cancelled_job(live_queue: LiveQueue) -> None:
    twice, cancelled = start(live_queue), start(live_queue)
    [child] = start_children(live_queue, twice, ["there"])
    live_queue.run(promote_job(twice.id, action_id="op"))
    live_queue.run(cancel_job(cancelled.id, action_id="op"))

    for parent in (twice, live_queue.claim_one(), cancelled):
        start_children(live_queue, parent, ["there"])

    assert live_queue.raw.hkeys(live_queue.key("outbox")) == [child.encode()]


@pytest.mark.parametrize("cause", ["cancel", "cancel while running", "deadline", "skip"])
def test_open_children_are_cancelled_and_theirs_too(live_queue: LiveQueue, there: LiveQueue, cause: str) -> None:
    parent, (completed, waiting, ready) = parent_with_children(live_queue, there, 3)
    there.settle(there.claim_one(), Outcome.COMPLETE)
    [grandchild] = start_children(there, there.claim_one(), ["far"])
    forward(there)
    there.run(reschedule_job(ready, delay=60, action_id="later"))

    if cause == "cancel":
        live_queue.run(cancel_job(parent, action_id="op"))
    elif cause == "cancel while running":
        live_queue.run(promote_job(parent, action_id="now"))
        claim = live_queue.claim_one()
        live_queue.run(cancel_job(parent, action_id="op"))
        suspend(live_queue, claim, StepKind.CHILDREN, "map")
    elif cause == "skip":
        live_queue.run(skip_step(parent, "map"))
    else:
        pass_deadline(live_queue, parent)
        load(live_queue, live_queue.claim_one())
    for queue in (live_queue, there, there):
        queue.run(forward_follow_ups(queue.name))

    states = [live_queue.state(job_id) for job_id in (completed, waiting, ready, grandchild)]
    assert states == ["completed", "cancelled", "cancelled", "cancelled"]
    assert [child.state for child in steps_of(live_queue, parent)["map"].children] == states[:3]


def test_a_cancellation_waits_for_a_child_that_is_still_in_the_outbox(live_queue: LiveQueue) -> None:
    parent = start(live_queue)
    [child] = start_children(live_queue, parent, ["there"])
    live_queue.run(cancel_job(parent.id, action_id="op"))

    assert live_queue.run(forward_follow_ups(live_queue.name)).left == 1
    forward(live_queue)

    assert live_queue.state(child) is JobState.CANCELLED


def test_a_deleted_parent_gets_its_replies_and_runs_when_it_is_restored(
    live_queue: LiveQueue, there: LiveQueue
) -> None:
    parent, _ = parent_with_children(live_queue, there, 1)
    live_queue.run(delete_job(parent))
    there.settle(there.claim_one(), Outcome.COMPLETE, result=b"7")
    forward(there)

    live_queue.run(restore_job(parent, action_id="op"))

    assert load(live_queue, live_queue.claim_one()).steps[StepKind.CHILDREN, "map"].children[0].result == b"7"


def test_a_reply_to_an_erased_parent_leaves_nothing(live_queue: LiveQueue, there: LiveQueue) -> None:
    parent, _ = parent_with_children(live_queue, there, 1)
    live_queue.run(delete_job(parent, options=DeleteOptions(erase=True)))

    there.settle(there.claim_one(), Outcome.COMPLETE)
    forward(there)

    assert live_queue.raw.exists(live_queue.record_key(parent), live_queue.record_key(parent, ":steps")) == 0


def test_a_moved_child_still_replies(live_queue: LiveQueue) -> None:
    parent, _ = parent_with_children(live_queue, live_queue, 1)
    Runner(live_queue).do("move", change=BulkChange("far"), type="child")
    forward(live_queue)

    with LiveQueue(live_queue.url, "far") as far:
        far.settle(far.claim_one(), Outcome.COMPLETE)
        forward(far)

    assert steps_of(live_queue, parent)["map"].state is StepState.DONE


def check(queue: LiveQueue) -> int:
    return queue.run(checks.check_children(queue.name, at_once=True))


def test_a_check_leaves_time_to_a_cancelled_child_whose_lease_has_expired(
    live_queue: LiveQueue, there: LiveQueue
) -> None:
    parent, (child,) = parent_with_children(live_queue, there, 1)
    claim = there.claim_one()
    there.run(cancel_job(child, action_id="cancel", interrupt=False))
    there.expire(child)

    assert check(live_queue) == 0

    there.settle(claim, Outcome.COMPLETE)
    forward(there)
    assert steps_of(live_queue, parent)["map"].state is StepState.DONE


def test_a_check_reaches_every_parent_whose_reply_was_lost(
    live_queue: LiveQueue, there: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checks, "CHECK_LIMIT", 4)
    parents = [start(live_queue) for _ in range(7)]
    for parent in parents:
        start_children(live_queue, parent, [there.name])
    forward(live_queue)
    for child in there.claim(7):
        there.raw.hdel(there.record_key(child.id), "reply_as")
        there.settle(child, Outcome.COMPLETE, result=b"7")

    assert sum(check(live_queue) for _ in range(12)) == 7
    assert [steps_of(live_queue, parent.id)["map"].children[0].result for parent in parents] == [b"7"] * 7


def test_a_child_is_lost_only_if_no_queue_has_it_for_long(
    live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    parent, (lost, _) = parent_with_children(live_queue, live_queue, 2)
    live_queue.raw.hdel(live_queue.record_key(lost), "reply_as")
    live_queue.run(delete_job(lost, options=DeleteOptions(erase=True)))
    Runner(live_queue).do("move", change=BulkChange("far"), type="child")
    forward(live_queue)
    assert (check(live_queue), check(live_queue)) == (0, 0)

    monkeypatch.setattr(checks, "LOST_AFTER_MS", 0)

    assert (check(live_queue), check(live_queue)) == (1, 0)
    children = steps_of(live_queue, parent)["map"].children
    assert [(child.state, child.error and child.error.kind) for child in children] == [
        ("deleted", "lost"),
        ("open", None),
    ]


def test_a_child_that_completes_after_a_failure_counts_while_the_wait_is_open(
    live_queue: LiveQueue, there: LiveQueue
) -> None:
    parent, (retried, _) = parent_with_children(live_queue, there, 2)
    there.kill(retried)
    forward(there)
    there.run(retry_job(retried, action_id="op"))

    for child in reversed(there.claim(2)):
        there.settle(child, Outcome.COMPLETE, result=b"7")
        forward(there)

    step = steps_of(live_queue, parent)["map"]
    assert (step.state, [child.result for child in step.children]) == (StepState.DONE, [b"7", b"7"])


def test_a_result_after_the_end_of_the_wait_counts_only_for_a_retry(live_queue: LiveQueue, there: LiveQueue) -> None:
    parent, [child] = parent_with_children(live_queue, there, 1)
    there.kill(child)
    forward(there)
    live_queue.kill(parent, permanent=STEP_FAILED)
    there.run(retry_job(child, action_id="op"))
    there.settle(there.claim_one(), Outcome.COMPLETE, result=b"7")
    forward(there)
    assert (live_queue.state(parent), steps_of(live_queue, parent)["map"].children[0].state) == ("dead", "dead")

    live_queue.run(retry_job(parent, action_id="op"))

    assert [child.result for child in load(live_queue, live_queue.claim_one()).earlier_children["map"]] == [b"7"]


@pytest.mark.parametrize("interrupt", [True, False])
def test_children_are_retried_where_they_are_and_only_missing_ones_are_created(
    live_queue: LiveQueue, interrupt: bool
) -> None:
    parent, ids = parent_with_children(live_queue, live_queue, 5)
    dead, stopping, unstarted, erased, moved = ids
    live_queue.kill(dead)
    running = live_queue.claim_one()
    for job_id in (stopping, unstarted):
        live_queue.run(cancel_job(job_id, action_id="op", interrupt=interrupt))
    live_queue.run(delete_job(erased, options=DeleteOptions(erase=True)))
    Runner(live_queue).do("move", change=BulkChange("far"), type="child", state="ready")

    def retry(action_id: str) -> frozenset[str] | None:
        children = [Child(job_id, live_queue.name) for job_id in ids]
        return live_queue.run(
            replies_lost(checks.retry_children(live_queue.name, parent, children, action_id=action_id))
        )

    assert retry("1.w1") is None
    live_queue.settle(running, Outcome.CANCELLED)
    assert retry("2.w1") == {unstarted, erased}
    forward(live_queue)
    assert retry("3.w1") == {unstarted, erased}
    assert [live_queue.state(job_id) for job_id in (dead, stopping, moved)] == ["ready"] * 3


@pytest.mark.parametrize("message", ["reply", "cancellation"])
def test_a_message_from_before_the_retry_does_not_end_the_new_wait(live_queue: LiveQueue, message: str) -> None:
    with LiveQueue(live_queue.url, "there") as there:
        parent, [child] = parent_with_children(live_queue, there, 1)
        if message == "reply":
            there.kill(child)
        live_queue.run(cancel_job(parent, action_id="cancel"))
        if message == "reply":
            forward(live_queue)
        live_queue.run(requeue_job(parent, action_id="requeue"))
        claim, kept = live_queue.claim_one(), [Child(child, there.name)]

        live_queue.run(checks.retry_children(live_queue.name, parent, kept, action_id=claim.token))
        start_children(live_queue, claim, [], kept=kept)
        forward(live_queue, there)

        assert (live_queue.job(parent).waits_for, there.state(child)) == ("children", "ready")


def test_a_cancellation_reaches_a_moved_child(live_queue: LiveQueue) -> None:
    parent, [child] = parent_with_children(live_queue, live_queue, 1)
    Runner(live_queue).do("move", change=BulkChange("far"), type="child")
    forward(live_queue)

    live_queue.run(cancel_job(parent, action_id="op"))
    forward(live_queue)

    assert live_queue.state(child) is JobState.CANCELLED


def test_a_check_is_due_only_in_a_queue_that_has_had_a_step(
    live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    live_queue.add(delay_ms=60_000)
    assert not live_queue.sweep().is_check_due
    parent_with_children(live_queue, live_queue, 1)
    assert live_queue.sweep().is_check_due
    monkeypatch.setattr(checks, "CHECK_EVERY_MS", 3_600_000)

    check(live_queue)

    assert not live_queue.sweep().is_check_due


def test_a_retry_keeps_steps_that_finished_while_the_fatal_wait_was_open(live_queue: LiveQueue) -> None:
    parent, [child] = parent_with_children(live_queue, live_queue, 1)
    running = live_queue.claim_one()
    live_queue.make_due(parent)
    early = live_queue.claim_one()
    save(live_queue, early, "given up", StepError("StepTimeout", "cancelled"))
    save(live_queue, early, "added by a deploy")
    start_children(live_queue, early, [], kept=[Child(child, live_queue.name)])
    live_queue.settle(running, Outcome.FAIL, max_attempts=1)
    live_queue.make_due(parent)
    last = live_queue.claim_one()
    load(live_queue, last)
    live_queue.settle(last, Outcome.FAIL, permanent=STEP_FAILED)

    live_queue.run(retry_job(parent, action_id="op"))

    assert list(steps_of(live_queue, parent)) == ["given up", "added by a deploy"]


@pytest.mark.parametrize("end", ["cancelled", "dead"])
def test_a_retry_from_a_later_step_keeps_the_children_of_an_earlier_wait(live_queue: LiveQueue, end: str) -> None:
    parent, children = parent_with_children(live_queue, live_queue, 2)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    running = live_queue.claim_one()
    live_queue.make_due(parent)
    early = live_queue.claim_one()
    save(live_queue, early, "added by a deploy")
    start_children(live_queue, early, [], kept=[Child(child, live_queue.name) for child in children])
    if end == "cancelled":
        live_queue.run(cancel_job(parent, action_id="cancel"))
    else:
        live_queue.settle(running, Outcome.FAIL, max_attempts=1)
        last = live_queue.claim_one()
        load(live_queue, last)
        live_queue.settle(last, Outcome.FAIL, permanent=STEP_FAILED)

    live_queue.run(requeue_job(parent, action_id="op", from_step="added by a deploy"))

    stored = load(live_queue, live_queue.claim_one())
    earlier = stored.earlier_children.get("map", ())
    assert (stored.steps, [child.id for child in earlier]) == ({}, children)
    assert earlier[0].state == "completed"


@pytest.mark.parametrize(("from_step", "kept"), [(None, ["completed", "dead"]), ("map", [])])
def test_a_retry_keeps_the_children_that_completed(
    live_queue: LiveQueue, from_step: str | None, kept: list[str]
) -> None:
    parent, (_, dead) = parent_with_children(live_queue, live_queue, 2)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"1")
    live_queue.kill(dead)
    live_queue.kill(parent, permanent=STEP_FAILED)

    live_queue.run(retry_job(parent, action_id="op", from_step=from_step))

    claim = live_queue.claim_one()
    stored = load(live_queue, claim)
    earlier = stored.earlier_children.get("map", ())
    assert (stored.steps, [child.state for child in earlier]) == ({}, kept)
    start_children(live_queue, claim, [live_queue.name], kept=earlier[:1])
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"2")
    step = steps_of(live_queue, parent)["map"]
    assert (step.state, [child.result for child in step.children]) == ("done", [b"1", b"2"] if kept else [b"2"])


@pytest.mark.slow
def test_no_running_child_is_cancelled_while_another_still_waits(live_queue: LiveQueue, there: LiveQueue) -> None:
    families = [parent_with_children(live_queue, there, 150)]
    running = [job.id for job in there.claim(140)]
    parent = live_queue.add(priority=1)
    families.append((parent, start_children(live_queue, live_queue.claim_one(), [there.name] * 100)))
    forward(live_queue)
    for parent, _ in families:
        live_queue.run(cancel_job(parent, action_id="op"))

    is_left = True
    while is_left:
        result = live_queue.run(forward_follow_ups(live_queue.name, limit=16))
        is_left, is_stopping = result.left, [there.job(job_id).cancel_requested for job_id in running]
        assert not result.is_blocked
        assert not (any(is_stopping) and there.size(JobState.READY))

    assert all(is_stopping)


@pytest.mark.parametrize("is_paged", [False, True])
def test_a_waiting_parent_has_the_counts_of_its_children(live_queue: LiveQueue, is_paged: bool) -> None:
    total = 201 if is_paged else 3
    parent = start(live_queue)
    if is_paged:
        live_queue.settle(parent, Outcome.SUSPEND, wait=stage(live_queue, parent, live_queue, total))
    else:
        start_children(live_queue, parent, [live_queue.name] * total)
    while live_queue.run(forward_follow_ups(live_queue.name)).left:
        pass
    assert live_queue.job(parent.id).children == Children(total, total, 0, 0)
    done, dead = live_queue.claim(2)

    live_queue.settle(done, Outcome.COMPLETE)
    live_queue.settle(dead, Outcome.FAIL, permanent="permanent")
    assert live_queue.job(parent.id).children == Children(total, total - 2, 1, 1)

    live_queue.run(retry_job(dead.id, action_id="retry"))
    *_, retried = (*live_queue.claim(200), *live_queue.claim(200))
    live_queue.settle(retried, Outcome.COMPLETE)
    assert live_queue.job(parent.id).children == Children(total, total - 2, 2, 0)

    live_queue.run(cancel_job(parent.id, action_id="cancel"))
    assert live_queue.job(parent.id).children is None
