"""What happens by time alone, against everybody: promotion, trimming, wake tokens, the leader for statistics."""

from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.features.statistics.history import get_throughput, roll_up_all
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.interleavings.explorer import Run, TurnStore
from tests.interleavings.flow_worker import FlowWorker
from tests.interleavings.races import Race, job_number
from tests.support.live_queue import LiveQueue

JOB, SECOND = job_number(1), job_number(2)


def schedule(live_queue: LiveQueue) -> None:
    """Two jobs for later, both due now."""
    for job_id in (JOB, SECOND):
        live_queue.add(id=job_id, delay_ms=3_600_000)
    live_queue.make_due(JOB, SECOND)


def test_an_exchange_and_a_tick_promote_each_due_job_once(live_queue: LiveQueue) -> None:
    async def worker(store: TurnStore) -> int:
        hands = FlowWorker(store)
        return len(await hands.claim(2)) + len(await hands.claim(2))

    async def sweeper(store: TurnStore) -> int:
        return sum([(await store.run(sweep_call(live_queue.name, limit=1))).promoted for _ in range(2)])

    def judge(run: Run) -> None:
        assert live_queue.count("promoted") == 2
        assert run.answers["worker"] == live_queue.count("claimed")

    Race(live_queue, lambda: schedule(live_queue), {"worker": worker, "sweeper": sweeper}).check(judge)


@pytest.mark.parametrize("verb", ["delete", "cancel"])
def test_promotion_and_an_operator_who_wants_the_job_gone(live_queue: LiveQueue, verb: str) -> None:
    plans = {
        "delete": lambda: delete_job(JOB),
        "cancel": lambda: cancel_job(JOB, action_id="op-1"),
    }

    async def operator(store: TurnStore) -> Any:
        return await store.attempt(plans[verb]())

    async def worker(store: TurnStore) -> list[str]:
        return [job.id for job in await FlowWorker(store).claim(2)]

    def judge(run: Run) -> None:
        if JOB not in run.answers["worker"]:
            assert run.answers["operator"] == "ok"
            assert JOB not in live_queue.ready()

    Race(live_queue, lambda: schedule(live_queue), {"operator": operator, "worker": worker}).check(judge)


def test_trimming_and_a_late_repeat_of_the_settlement(live_queue: LiveQueue) -> None:
    """A record that is gone answers fenced, one that is there already_done: neither is a second completion."""

    def arrange() -> None:
        live_queue.add(id=JOB)

    async def worker(store: TurnStore) -> list[str]:
        hands = FlowWorker(store)
        [job] = await hands.claim()
        return [await hands.settle(job), await hands.settle(job)]

    async def sweeper(store: TurnStore) -> Any:
        await store.befall(lambda: live_queue.age("completed", [JOB], 25 * 3_600_000))
        await store.befall(live_queue.sweep)
        return None

    def judge(run: Run) -> None:
        first, second = run.answers["worker"]
        assert first == "completed"
        assert second == ("already_done" if live_queue.count("trimmed") == 0 or _trim_came_last(run) else "fenced")

    def _trim_came_last(run: Run) -> bool:
        return [flow for flow, _, _ in run.turns][-1] == "sweeper"

    Race(live_queue, arrange, {"worker": worker, "sweeper": sweeper}).check(judge)


def test_a_wake_token_taken_by_a_worker_that_cannot_claim_is_not_lost(live_queue: LiveQueue) -> None:
    """A busy worker took the token; its exchange for nothing, or a tick, puts one there for the others."""

    async def busy(store: TurnStore) -> Any:
        await store.befall(live_queue.take_wake_token)
        return (await FlowWorker(store, run_id="busy").exchange(0)).more

    async def producer(store: TurnStore) -> Any:
        await store.run(enqueue_job(new_job("work", id=SECOND, queue=live_queue.name)))
        return None

    def judge(run: Run) -> None:
        assert live_queue.take_wake_token()

    Race(live_queue, lambda: live_queue.add(id=JOB), {"busy": busy, "producer": producer}, compare="none").check(
        judge, outcomes=1
    )


def test_two_servers_add_statistics_up_once(live_queue: LiveQueue) -> None:
    def adding(holder: str) -> Any:
        async def flow(store: TurnStore) -> bool:
            return await store.run(roll_up_all(holder=holder, missed_s=0))

        return flow

    def judge(run: Run) -> None:
        assert sorted(run.answers.values()) == [False, True]
        points = live_queue.run(get_throughput(seconds=60)).points
        assert sum(point.enqueued for point in points) == 1

    Race(live_queue, lambda: live_queue.add(id=JOB), {"a": adding("a"), "b": adding("b")}, compare="none").check(
        judge, outcomes=1
    )


def test_a_delete_between_claim_and_adoption_cannot_happen(live_queue: LiveQueue) -> None:
    """The claim's reply was lost: an operator is refused while it runs, and after the adoption too."""

    async def worker(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        await hands.exchange(1)
        return [job.id for job in (await hands.exchange(1, again=True)).claimed]

    async def operator(store: TurnStore) -> Any:
        return await store.attempt(delete_job(JOB))

    def judge(run: Run) -> None:
        if run.answers["operator"] == "ok":
            assert run.answers["worker"] == []
        else:
            assert run.answers["worker"] == [JOB]
            assert live_queue.state(JOB) is JobState.RUNNING

    Race(live_queue, lambda: live_queue.add(id=JOB), {"worker": worker, "operator": operator}).check(judge)
