"""Maps with several pages of children: crashes, cancellations and copies between two pages."""

from collections import Counter

import pytest

from leaseforge.core.queries.steps import get_step, list_steps
from leaseforge.core.transitions.actions.jobs import (
    DeleteOptions,
    cancel_job,
    delete_job,
    promote_job,
    requeue_job,
    retry_job,
)
from leaseforge.core.transitions.outbox.follow_ups import advance_children_call, forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps import child_pages
from leaseforge.core.transitions.steps.children import check_children
from leaseforge.features.journal.changes import read_records, restore_jobs
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepState
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, replies_lost, trim_call
from tests.support.steps import load, save, stage, start, steps_of

pytestmark = pytest.mark.slow

MIB = 1024 * 1024


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child_pages, "PAGE_SIZE", 2)


def open_map(queue: LiveQueue, there: LiveQueue, count: int = 5) -> tuple[str, list[str]]:
    parent = start(queue)
    wait = stage(queue, parent, there, count)
    queue.settle(parent, Outcome.SUSPEND, wait=wait)
    return parent.id, [child.id for child in wait.children]


def forward(*queues: LiveQueue) -> None:
    for queue in queues:
        while queue.run(replies_lost(forward_follow_ups(queue.name))).left:
            pass


def states(queue: LiveQueue, parent: str) -> list[str]:
    """Checks that a view without values agrees with one that has them."""
    [summary] = queue.run(list_steps(parent, queue=queue.name)).items
    found = [child.state for child in steps_of(queue, parent)["map"].children]
    assert [child.state for child in summary.children] == found
    return found


def fields(queue: LiveQueue, job_id: str) -> set[bytes]:
    return set(queue.raw.hkeys(queue.record_key(job_id, ":steps")))


def test_children_start_in_order_and_the_last_one_wakes_the_parent(live_queue, there):
    parent, children = open_map(live_queue, there)
    forward(live_queue)

    claims = there.claim(10)
    for child in claims:
        assert live_queue.job(parent).waits_for == "children"
        there.settle(child, Outcome.COMPLETE, result=child.id.encode())
        forward(there)

    [step] = load(live_queue, live_queue.claim_one()).steps.values()
    assert [child.id for child in claims] == [child.result.decode() for child in step.children] == children
    assert step.state is StepState.DONE


@pytest.mark.parametrize("end", ["crash", "cancel"])
def test_attempt_that_ends_between_staged_pages_starts_no_child_and_leaves_nothing(live_queue, end):
    parent = start(live_queue)
    wait = stage(live_queue, parent, live_queue, 5)

    if end == "crash":
        live_queue.settle(parent, Outcome.RELEASE)
        assert load(live_queue, live_queue.claim_one()).steps == {}
    else:
        live_queue.run(cancel_job(parent.id, action_id="op"))
        live_queue.settle(parent, Outcome.SUSPEND, wait=wait)
    forward(live_queue)

    assert (live_queue.claim(10), fields(live_queue, parent.id)) == ((), set())


def test_pages_that_a_dead_worker_has_left_are_started_once_by_a_sweep_or_the_next_attempt(live_queue):
    parent, children = open_map(live_queue, live_queue)
    live_queue.run(advance_children_call(live_queue.name))
    live_queue.claim(10)
    assert live_queue.sweep().pending_forwards == 1

    live_queue.run(promote_job(parent, action_id="now"))
    [step] = load(live_queue, live_queue.claim_one()).steps.values()

    assert [child.id for child in step.children] == children
    assert [child.id for child in live_queue.claim(10)] == children[2:]


@pytest.mark.parametrize("started", [0, 1, 3])
def test_cancel_between_pages_stops_the_started_children_and_creates_no_others(live_queue, there, started):
    parent, children = open_map(live_queue, there)
    for _ in range(started):
        live_queue.run(advance_children_call(live_queue.name))

    live_queue.run(cancel_job(parent, action_id="op"))
    forward(live_queue)

    assert there.claim(10) == ()
    assert states(live_queue, parent) == ["cancelled"] * 5
    existing = [child for child in children if there.raw.exists(there.record_key(child))]
    assert existing == children[: 2 * started]


@pytest.mark.parametrize("from_step", [None, "map"])
def test_retry_at_once_after_a_cancel_keeps_completed_children_unless_it_names_the_step(live_queue, from_step):
    parent, children = open_map(live_queue, live_queue)
    forward(live_queue)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"7")
    live_queue.run(cancel_job(parent, action_id="op"))

    live_queue.run(requeue_job(parent, action_id="again", from_step=from_step))
    claim = live_queue.claim(10)[-1]
    earlier = load(live_queue, claim).earlier_children

    if from_step:
        assert (earlier, fields(live_queue, parent), live_queue.field(parent, "step_bytes")) == ({}, set(), "0")
    else:
        assert [child.state for child in earlier["map"]] == ["completed", *["cancelled"] * 4]
        live_queue.settle(claim, Outcome.SUSPEND, wait=stage(live_queue, claim, live_queue, 0, earlier["map"][:1]))
        forward(live_queue)
        step = steps_of(live_queue, parent)["map"]
        assert (step.state, step.children[0].id, step.children[0].result) == (StepState.DONE, children[0], b"7")


def test_child_that_is_retried_while_the_parent_waits_replaces_its_failure(live_queue):
    parent, children = open_map(live_queue, live_queue)
    forward(live_queue)
    first, *others = live_queue.claim(10)
    live_queue.settle(others.pop(2), Outcome.FAIL, permanent="permanent", error_kind="Broken")
    assert states(live_queue, parent) == ["open", "open", "open", "dead", "open"]

    live_queue.run(retry_job(children[3], action_id="op"))
    for child in (live_queue.claim_one(), first, *others):
        live_queue.settle(child, Outcome.COMPLETE)

    assert states(live_queue, parent) == ["completed"] * 5
    assert steps_of(live_queue, parent)["map"].state is StepState.DONE


def test_checks_find_the_lost_replies_of_all_pages(live_queue):
    with LiveQueue(live_queue.url, "there") as there:
        parent, _ = open_map(live_queue, there)
        forward(live_queue)
        for child in there.claim(10):
            there.settle(child, Outcome.COMPLETE)
        there.raw.delete(there.key("outbox"))

        assert [live_queue.run(check_children(live_queue.name, at_once=True)) for _ in range(3)] == [2, 2, 1]

    assert steps_of(live_queue, parent)["map"].state is StepState.DONE


def test_result_beyond_the_total_ends_the_wait_and_cancels_the_other_children(live_queue):
    parent, children = open_map(live_queue, live_queue, 7)
    forward(live_queue)

    for _ in range(4):
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"1" * 8 * MIB)
    forward(live_queue)

    assert Counter(states(live_queue, parent)) == {"completed": 3, "refused": 1, "cancelled": 3}
    assert (live_queue.state(children[-1]), live_queue.claim_one().id) == (JobState.CANCELLED, parent)


def test_journal_copies_a_map_in_pages_while_children_end_and_restores_it(live_queue):
    parent = start(live_queue)
    for name in "ab":
        save(live_queue, parent, name, name.encode() * MIB)
    live_queue.settle(parent, Outcome.SUSPEND, wait=stage(live_queue, parent, live_queue, 5))
    live_queue.run(advance_children_call(live_queue.name))
    key = live_queue.record_key(parent.id, ":steps")
    before = {name.decode(): value for name, value in live_queue.raw.hgetall(key).items()}

    plan = read_records(live_queue.name, [parent.id])
    reply = live_queue.run(next(plan))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    with pytest.raises(StopIteration) as end:  # noqa: PT012
        while True:
            reply = live_queue.run(plan.send(reply))
    [record] = end.value.value

    assert record.steps == before
    live_queue.raw.delete(live_queue.key("index:paging"))
    live_queue.run(restore_jobs(live_queue.name, [record], [1000]))
    forward(live_queue)
    assert len(live_queue.run(get_step(parent.id, "map")).children) == 5
    assert live_queue.run(get_step(parent.id, "b")).value == b"b" * MIB


@pytest.mark.parametrize("is_bulk", [False, True])
def test_erasing_a_cancelled_parent_at_once_still_cancels_all_children(live_queue, there, is_bulk):
    parent, children = open_map(live_queue, there)
    forward(live_queue)
    live_queue.run(cancel_job(parent, action_id="op"))

    if is_bulk:
        runner = Runner(live_queue)
        assert [runner.do(action, q=f"id:{parent}").counts().done for action in ("delete", "erase")] == [1, 1]
    else:
        live_queue.run(delete_job(parent, options=DeleteOptions(erase=True)))
    forward(live_queue)

    assert [there.state(child) for child in children] == [JobState.CANCELLED] * 5
    assert live_queue.raw.keys(live_queue.record_key(parent, "*")) == []


def test_retention_keeps_a_cancelled_parent_until_it_has_cancelled_all_children(live_queue):
    parent, children = open_map(live_queue, live_queue)
    forward(live_queue)
    live_queue.run(cancel_job(parent, action_id="op"))
    live_queue.age("cancelled", [parent], 60_000)

    assert live_queue.run(trim_call(live_queue.name, limit=1, keep=0)) == (0, False)
    forward(live_queue)

    assert [live_queue.state(child) for child in children] == [JobState.CANCELLED] * 5
    assert live_queue.run(trim_call(live_queue.name, keep=5)) == (1, False)
