"""Producers against workers and each other: unique and idempotency keys hold whatever comes between two calls."""

from dataclasses import replace
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.validation import new_job
from tests.interleavings.explorer import Run, TurnStore
from tests.interleavings.flow_worker import FlowWorker
from tests.interleavings.races import LIVE, Race, job_number
from tests.support.live_queue import LiveQueue

FIRST, SECOND, THIRD = (job_number(number) for number in (1, 2, 3))


def enqueuing(*jobs: Any) -> Any:
    """A flow that enqueues jobs one by one; per job the answer and the id, or what was raised."""

    async def flow(store: TurnStore) -> list[Any]:
        stored = [await store.attempt(enqueue_job(job)) for job in jobs]
        return [one if isinstance(one, str) else (str(one.answer), one.id) for one in stored]

    return flow


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL])
def test_a_unique_job_is_stored_again_only_when_the_first_has_ended(live_queue: LiveQueue, outcome: Outcome) -> None:
    jobs = [new_job("work", id=job_id, queue=live_queue.name, unique_key="invoice-7") for job_id in (SECOND, THIRD)]

    async def worker(store: TurnStore) -> list[str]:
        hands = FlowWorker(store)
        return [await hands.settle(job, outcome, max_attempts=1) for job in await hands.claim()]

    def judge(run: Run) -> None:
        answers = run.answers["producer"]
        records = live_queue.snapshot().records
        live = [job_id for job_id, record in records.items() if record["state"] in LIVE]
        assert len(live) <= 1
        for answer, job_id in answers:
            assert (answer, job_id) in {("duplicate", FIRST), ("created", SECOND), ("duplicate", SECOND)} or (
                answer == "created" and job_id == THIRD
            )

    flows = {"worker": worker, "producer": enqueuing(*jobs)}
    Race(live_queue, lambda: live_queue.add(id=FIRST, unique_key="invoice-7"), flows).check(judge, outcomes=3)


def test_two_producers_with_one_unique_key_store_one_job(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", id=job_id, queue=live_queue.name, unique_key="k") for job_id in (FIRST, SECOND)]

    def judge(run: Run) -> None:
        [(one, one_id)], [(other, other_id)] = run.answers["one"], run.answers["other"]
        assert {one, other} == {"created", "duplicate"}
        assert one_id == other_id

    Race(live_queue, lambda: None, {"one": enqueuing(jobs[0]), "other": enqueuing(jobs[1])}).check(judge)


def test_a_retried_job_and_a_new_one_with_its_unique_key_do_not_both_live(live_queue: LiveQueue) -> None:
    def arrange() -> None:
        live_queue.add(id=FIRST, unique_key="k")
        live_queue.kill(FIRST)

    async def operator(store: TurnStore) -> Any:
        return await store.attempt(retry_job(FIRST, action_id="op-1"))

    def judge(run: Run) -> None:
        [(answer, _)] = run.answers["producer"]
        assert (run.answers["operator"], answer) in (("ok", "duplicate"), ("UniqueKeyTaken", "created"))

    producer = enqueuing(new_job("work", id=SECOND, queue=live_queue.name, unique_key="k"))
    Race(live_queue, arrange, {"operator": operator, "producer": producer}).check(judge)


def test_a_request_repeated_after_a_lost_reply_makes_one_job_whatever_became_of_it(live_queue: LiveQueue) -> None:
    """The first try was carried out, its answer lost: the second one finds the job, running, completed or deleted."""
    job = new_job("work", id=FIRST, queue=live_queue.name, idempotency_key="order-7")
    repeated = replace(job, id=SECOND)

    async def rest(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        ended = [await hands.settle(claimed) for claimed in await hands.claim()]
        return ended, await store.attempt(delete_job(FIRST))

    def judge(run: Run) -> None:
        assert run.answers["producer"] == [("created", FIRST), ("duplicate", FIRST)]
        assert live_queue.count("enqueued") == 1

    Race(live_queue, lambda: None, {"producer": enqueuing(job, repeated), "rest": rest}).check(judge)


def test_one_idempotency_key_with_two_bodies_lets_one_in(live_queue: LiveQueue) -> None:
    jobs = [
        new_job("work", number, id=job_id, queue=live_queue.name, idempotency_key="k")
        for number, job_id in enumerate((FIRST, SECOND))
    ]

    def judge(run: Run) -> None:
        answers = [run.answers["one"][0], run.answers["other"][0]]
        assert "IdempotencyConflict" in answers
        assert live_queue.count("enqueued") == 1

    Race(live_queue, lambda: None, {"one": enqueuing(jobs[0]), "other": enqueuing(jobs[1])}).check(judge)
