"""What operators may do with a bulk operation in each state, and what they may ask for."""

from typing import Any
from uuid import uuid4

import pytest

from leaseforge.features.bulk import actions, calls
from leaseforge.features.bulk.actions import (
    abort_operation,
    create_operation,
    get_operation,
    list_operations,
    pause_operation,
    run_operation,
)
from leaseforge.features.bulk.calls import save_progress_call
from leaseforge.features.bulk.model import BulkChange, BulkOperation, BulkPace, BulkState
from leaseforge.model import limits
from leaseforge.model.errors import (
    BadInput,
    BulkNotFound,
    BulkNotPossible,
    QueueNotFound,
    TooManyOperations,
    TooManyOwnOperations,
)
from leaseforge.model.keys import system_key
from leaseforge.model.states import ResultCode
from tests.support.bulk_rounds import Runner, order
from tests.support.live_queue import LiveQueue

ALLOWED = {
    "run": {"ready", "paused", "stopped", "running"},
    "pause": {"running", "paused"},
    "abort": {"collecting", "ready", "running", "paused", "stopped", "aborted"},
    "discard": {"collecting", "ready", "aborted"},
}
BECOMES = {"run": "running", "pause": "paused", "abort": "aborted", "discard": "aborted"}


@pytest.fixture
def runner(live_queue: LiveQueue) -> Runner:
    live_queue.add()
    return Runner(live_queue)


def in_state(live_queue: LiveQueue, runner: Runner, state: BulkState) -> BulkOperation:
    made = runner.create("cancel", queue=live_queue.name)
    if state is not BulkState.COLLECTING:
        live_queue.raw.hset(system_key(f"bulk:{made.id}"), "state", state)
    return made


@pytest.mark.parametrize("state", list(BulkState))
@pytest.mark.parametrize("verb", sorted(ALLOWED))
def test_each_step_is_possible_in_its_states_only(
    live_queue: LiveQueue, runner: Runner, verb: str, state: BulkState
) -> None:
    made = in_state(live_queue, runner, state)
    step = getattr(actions, f"{verb}_operation")

    if state in ALLOWED[verb]:
        assert live_queue.run(step(made.id, user="bob", reason="why")).state == BECOMES[verb]
        assert live_queue.run(step(made.id, user="bob")).state == BECOMES[verb]  # a repeat is fine
    else:
        with pytest.raises(BulkNotPossible) as refused:
            live_queue.run(step(made.id, user="bob"))
        assert (refused.value.state, refused.value.verb) == (state, verb)
        assert live_queue.run(get_operation(made.id)).state == state


@pytest.mark.parametrize("operation_id", ["", "x" * 65, "no-such", "0" * 32, "*", "é"])
def test_an_unknown_operation_is_not_found(live_queue: LiveQueue, operation_id: str) -> None:
    for plan in (
        get_operation(operation_id),
        *(getattr(actions, f"{verb}_operation")(operation_id, user="ada") for verb in ALLOWED),
    ):
        with pytest.raises(BulkNotFound):
            live_queue.run(plan)


def test_a_run_takes_the_pace_it_is_given_and_a_repeat_changes_nothing(live_queue: LiveQueue, runner: Runner) -> None:
    made = in_state(live_queue, runner, BulkState.READY)
    live_queue.raw.hset(system_key(f"bulk:{made.id}"), mapping={"action": "retry", "done": 5, "failed": '{"fault": 2}'})

    running = live_queue.run(run_operation(made.id, user="bob", pace=BulkPace(7, 0.25)))
    again = live_queue.run(run_operation(made.id, user="eve", pace=BulkPace(9)))

    assert (running.order.rate_per_second, running.order.stop_at_failure_rate) == (7, 0.25)
    assert (running.run_from, running.run_at) == (7, running.started_at)
    assert again == running
    live_queue.run(pause_operation(made.id, user="bob"))
    assert live_queue.run(run_operation(made.id, user="bob", pace=BulkPace(9))).order.stop_at_failure_rate is None
    with pytest.raises(BadInput):
        live_queue.run(run_operation(made.id, user="bob", pace=BulkPace(0)))


def test_operations_are_listed_by_state(live_queue: LiveQueue, runner: Runner) -> None:
    made = {state: in_state(live_queue, runner, state).id for state in BulkState}

    page = live_queue.run(list_operations([BulkState.PAUSED, BulkState.DONE], limit=1))
    rest = live_queue.run(list_operations([BulkState.PAUSED, BulkState.DONE], offset=1, limit=5))

    assert page.total == rest.total == 2
    assert {one.id for one in (*page.items, *rest.items)} == {made[BulkState.PAUSED], made[BulkState.DONE]}
    assert live_queue.run(list_operations()).total == len(BulkState)


def test_the_runner_overrules_no_operator(live_queue: LiveQueue, runner: Runner) -> None:
    made = in_state(live_queue, runner, BulkState.RUNNING)
    live_queue.run(pause_operation(made.id, user="bob"))

    call = save_progress_call(made.id, {"done": "7"}, term=runner.term, before="running", after="done")

    assert live_queue.run(call) == (ResultCode.CONFLICT, "paused")
    assert live_queue.run(get_operation(made.id)).counts.done == 7
    assert live_queue.run(get_operation(made.id)).state == "paused"


def test_a_former_leader_changes_nothing(live_queue: LiveQueue, runner: Runner) -> None:
    made = in_state(live_queue, runner, BulkState.RUNNING)
    Runner(live_queue, "two")

    call = save_progress_call(made.id, {"done": "7"}, term=runner.term, before="running", after="done")

    assert live_queue.run(call) == (ResultCode.FENCED, "running")
    assert live_queue.run(get_operation(made.id)).counts.done == 0


def test_unfinished_operations_are_limited(live_queue: LiveQueue, runner: Runner) -> None:
    made = [runner.create("cancel", queue=live_queue.name) for _ in range(limits.MAX_OPERATIONS_ALIVE)]

    with live_queue.unchanged(), pytest.raises(TooManyOperations, match=r"run or abort one first$"):
        runner.create("cancel", queue=live_queue.name)
    asked_by_one_of_them = order("cancel", {"queue": live_queue.name}, created_by=made[3].order.created_by)
    with pytest.raises(TooManyOperations, match=made[3].id) as refused:
        live_queue.run(create_operation(uuid4().hex, asked_by_one_of_them))
    assert refused.value.own == (made[3].id,)
    # The same request again is no further one.
    again = live_queue.run(create_operation(made[0].id, order("cancel", {"queue": live_queue.name})))
    assert again == made[0]

    live_queue.run(abort_operation(made[0].id, user="ada"))
    runner.create("cancel", queue=live_queue.name)
    live_queue.raw.delete(system_key(f"bulk:{made[1].id}"))  # its time is over
    runner.create("cancel", queue=live_queue.name)

    page = live_queue.run(list_operations(limit=5))
    assert len(page.items) == 5
    assert page.items[0].created_at >= page.items[4].created_at  # type: ignore[operator]  # all have one


def test_unfinished_operations_are_limited_for_each_user(live_queue: LiveQueue, runner: Runner) -> None:
    asked = order("cancel", {"queue": live_queue.name})
    made = [live_queue.run(create_operation(uuid4().hex, asked)).id for _ in range(limits.MAX_OPERATIONS_OF_ONE)]

    with live_queue.unchanged(), pytest.raises(TooManyOwnOperations) as refused:
        live_queue.run(create_operation(uuid4().hex, asked))

    assert sorted(refused.value.own) == sorted(made)
    assert all(one in str(refused.value) for one in made)
    runner.create("cancel", queue=live_queue.name)  # others are not kept from acting
    assert live_queue.run(create_operation(made[0], asked)).id == made[0]  # nor is the same request again
    live_queue.run(run_operation(runner.collect(live_queue.run(get_operation(made[1]))).id, user="bob"))
    with pytest.raises(TooManyOwnOperations):
        live_queue.run(create_operation(uuid4().hex, asked))  # whoever runs it, it is still hers
    live_queue.run(abort_operation(made[1], user="bob"))
    assert live_queue.run(create_operation(uuid4().hex, asked)).order == asked


def test_the_oldest_ended_operations_are_trimmed(
    live_queue: LiveQueue, runner: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(calls, "MAX_OPERATIONS", 3)
    for _ in range(6):
        made = runner.create("cancel", queue=live_queue.name)
        live_queue.run(abort_operation(made.id, user="ada"))
        live_queue.run(
            save_progress_call(made.id, {}, term=runner.term, before="aborted", after="aborted", is_over=True)
        )

    page = live_queue.run(list_operations())

    assert page.total == 3
    assert page.items[0].id == made.id
    assert len(live_queue.raw.keys("lf:{sys}:bulk:*")) == 3


def test_an_operation_expires_a_week_after_its_last_change(live_queue: LiveQueue, runner: Runner) -> None:
    made = runner.collect(runner.create("cancel", queue=live_queue.name))

    for key in (
        system_key(f"bulk:{made.id}"),
        live_queue.key(f"bulk:{made.id}"),
        live_queue.key(f"bulk:{made.id}:chosen"),
    ):
        assert 0 < live_queue.raw.pttl(key) <= limits.KEEP_OPERATION_MS


@pytest.mark.parametrize(
    ("field", "action", "wanted", "more"),
    [
        ("q", "retry", {}, {}),
        ("q", "retry", {"q": "state:ready state:running"}, {}),
        ("q", "retry", {"q": "-state:failed"}, {}),
        ("q", "delete", {"q": "state:running"}, {}),
        ("q", "promote", {"q": "group:x"}, {}),
        ("q", "delete", {"q": "group:x state:ready"}, {}),
        ("group", "retry", {"group": [str(number) for number in range(101)]}, {}),
        ("id", "retry", {"id": [str(uuid4()) for _ in range(1001)]}, {}),
        ("to_queue", "move", {"queue": "line"}, {"change": BulkChange()}),
        ("to_queue", "move", {"queue": "line"}, {"change": BulkChange("no queue")}),
        ("priority", "retry", {"queue": "line"}, {"change": BulkChange(priority=0)}),
        ("priority", "reprioritise", {"queue": "line"}, {"change": BulkChange(priority=2**40)}),
        ("at", "reschedule", {"queue": "line"}, {"change": BulkChange()}),
        ("rate_per_second", "retry", {"queue": "line"}, {"rate_per_second": 0}),
        ("rate_per_second", "retry", {"queue": "line"}, {"rate_per_second": 10_001}),
        ("stop_at_failure_rate", "retry", {"queue": "line"}, {"stop_at_failure_rate": 1.5}),
        ("stop_at_failure_rate", "delete", {"queue": "line"}, {"stop_at_failure_rate": 0.5}),
    ],
)
def test_an_invalid_request_names_the_field(
    live_queue: LiveQueue, field: str, action: str, wanted: dict[str, Any], more: dict[str, Any]
) -> None:
    with pytest.raises(BadInput) as refused:
        live_queue.run(create_operation(uuid4().hex, order(action, wanted, **more)))

    assert [problem.field for problem in refused.value.problems] == [field]
    assert live_queue.raw.keys("*") == []


def test_an_unknown_queue_is_not_found(live_queue: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        live_queue.run(create_operation(uuid4().hex, order("retry", {"queue": "nowhere"})))
