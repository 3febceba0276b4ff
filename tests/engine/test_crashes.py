"""A program that dies between two calls of an operation: nothing is hidden or lost, and it can be repeated."""

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from typing import Any

import pytest

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, requeue_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call, Plan
from leaseforge.store.sync_store import connect_sync
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow

FIRST, SECOND, PARENT = (f"00000000-0000-4000-8000-00000000000{number}" for number in (1, 2, 3))


def die_after(live_queue: LiveQueue, plan: Plan[Any], calls: int) -> bool:
    """Carries out so many calls of a plan and drops the rest; False if the plan had no more."""
    done = 0
    with closing(plan):
        try:
            step = next(plan)
            while done < calls:
                parts = [step] if isinstance(step, Call) else list(step.calls)  # type: ignore[union-attr]  # a batch
                answers = [live_queue.run(replace(part, cache_key="")) for part in parts]
                done += 1
                step = plan.send(answers[0] if isinstance(step, Call) else answers)
        except StopIteration:
            return False
    return True


def deaths(live_queue: LiveQueue, arrange: Callable[[], None], plan: Callable[[], Plan[Any]]) -> Iterator[int]:
    """Lets a plan die after each of its calls in turn, each time in a store arranged anew."""
    calls = 0
    while True:
        live_queue.raw.flushdb()
        arrange()
        if not die_after(live_queue, plan(), calls):
            assert calls, "the plan makes no call"
            return
        yield calls
        calls += 1


def known_and_used(live_queue: LiveQueue) -> tuple[set[str], set[str]]:
    """The queues that are listed, and those that hold a key."""
    used = {key.decode().split("}")[0][4:] for key in live_queue.raw.scan_iter("lf:{*}:job:*")}
    return set(live_queue.run(list_queue_names())), used


def test_no_job_is_stored_in_a_queue_that_nobody_knows(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", id=FIRST, queue="a"), new_job("work", id=SECOND, queue="b")]

    seen = 0
    for _ in deaths(live_queue, lambda: None, lambda: enqueue_jobs(jobs)):
        known, used = known_and_used(live_queue)
        assert used <= known
        with connect_sync(live_queue.url) as another:
            again = another.run(enqueue_jobs(jobs))
        assert [one.id for one in again] == [FIRST, SECOND]
        for queue in ("a", "b"):
            assert audit_all(live_queue.raw, queue).counts["enqueued"] == 1
        seen += 1

    assert seen >= 4


def test_a_forwarder_that_dies_loses_and_doubles_nothing(live_queue: LiveQueue) -> None:
    def arrange() -> None:
        live_queue.add(id=PARENT)
        jobs = (new_job("next", id=FIRST, queue="a"), new_job("next", id=SECOND, queue="b"))
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=jobs)

    for _ in deaths(live_queue, arrange, lambda: forward_follow_ups("line")):
        known, used = known_and_used(live_queue)
        assert used <= known
        live_queue.run(forward_follow_ups("line"))
        for queue in ("a", "b"):
            assert audit_all(live_queue.raw, queue).counts["enqueued"] == 1
        assert not live_queue.raw.exists(live_queue.key("outbox"))
        assert live_queue.count("forwarded") == 2


@pytest.mark.parametrize("verb", ["retry", "requeue", "delete", "cancel"])
def test_an_operator_s_action_that_died_can_be_repeated(live_queue: LiveQueue, verb: str) -> None:
    plans: dict[str, Callable[[], Plan[Any]]] = {
        "retry": lambda: retry_job(FIRST, action_id="op"),
        "requeue": lambda: requeue_job(FIRST, action_id="op"),
        "delete": lambda: delete_job(FIRST),
        "cancel": lambda: cancel_job(SECOND, action_id="op"),
    }

    def arrange() -> None:
        live_queue.add(id=FIRST)
        live_queue.kill(FIRST)
        live_queue.add(id=SECOND)

    for _ in deaths(live_queue, arrange, plans[verb]):
        assert live_queue.run(plans[verb]()) == "ok"
        audit_all(live_queue.raw, live_queue.name)
