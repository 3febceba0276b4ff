"""Scripts name the jobs they promote, take back and replay if those carry a trace: their answers say only how many."""

from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import promote_job, requeue_job, retry_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.records import TracedTransition
from leaseforge.observability import tracing
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue

TRACE = "00-" + "a" * 32 + "-" + "b" * 16 + "-01"


def traced(live_queue: LiveQueue, **fields: Any) -> str:
    return live_queue.add(traceparent=TRACE, tracestate="vendor=1", **fields)


@pytest.fixture
def told(monkeypatch: pytest.MonkeyPatch) -> list[TracedTransition]:
    """What operators' calls had to tell."""
    heard: list[TracedTransition] = []
    monkeypatch.setattr(tracing, "record_transitions", lambda moves, since_ns: heard.extend(moves))
    return heard


def test_a_claim_brings_the_trace_along(live_queue: LiveQueue) -> None:
    traced(live_queue)

    claimed = live_queue.claim_one()

    assert (claimed.traceparent, claimed.tracestate) == (TRACE, "vendor=1")


def test_a_promotion_says_from_where_by_tick_and_by_exchange(live_queue: LiveQueue) -> None:
    first, second = traced(live_queue, delay_ms=60_000), traced(live_queue)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, delay_ms=60_000)
    live_queue.make_due(first)

    ticked = live_queue.sweep()
    live_queue.make_due(second)
    exchanged = live_queue.exchange(0)

    assert ticked.transitions == (TracedTransition("scheduled", first, TRACE, 0),)
    assert exchanged.transitions == (TracedTransition("retrying", second, TRACE, 1),)


def test_a_lost_lease_says_where_it_led(live_queue: LiveQueue) -> None:
    job_id = traced(live_queue)
    live_queue.claim_one()
    live_queue.expire(job_id)
    back = live_queue.sweep()
    live_queue.claim_one()
    live_queue.expire(job_id)
    poison = live_queue.sweep(max_recoveries=1)

    assert back.transitions == (TracedTransition("lost:ready", job_id, TRACE, 1),)
    assert poison.transitions == (TracedTransition("lost:dead", job_id, TRACE, 2),)


def test_a_job_that_cannot_be_read_says_why_it_is_dead(live_queue: LiveQueue) -> None:
    job_id = traced(live_queue)
    live_queue.raw.hdel(live_queue.record_key(job_id), "seq")

    assert live_queue.exchange(1).transitions == (TracedTransition("dead:sequence_missing", job_id, TRACE, 0),)


def test_operators_calls_report_what_they_moved_once(live_queue: LiveQueue, told: list[TracedTransition]) -> None:
    dead, done, waits = traced(live_queue), traced(live_queue), traced(live_queue, delay_ms=60_000)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, max_attempts=1)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    for _ in range(2):
        live_queue.run(retry_job(dead, action_id="one"))
        live_queue.run(requeue_job(done, action_id="two"))
        live_queue.run(promote_job(waits, action_id="three"))

    assert told == [
        TracedTransition("replayed:dead", dead, TRACE, 1),
        TracedTransition("replayed:completed", done, TRACE, 1),
        TracedTransition("scheduled", waits, TRACE, 0),
    ]


def test_a_bulk_operation_reports_each_job(live_queue: LiveQueue, told: list[TracedTransition]) -> None:
    ids = [traced(live_queue) for _ in range(3)]
    for _ in ids:
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, max_attempts=1)

    Runner(live_queue).do("retry", queue=live_queue.name)

    assert sorted(told) == sorted(TracedTransition("replayed:dead", job_id, TRACE, 1) for job_id in ids)


def test_jobs_without_a_trace_are_not_named(live_queue: LiveQueue, told: list[TracedTransition]) -> None:
    late, dead = live_queue.add(delay_ms=60_000), live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, max_attempts=1)
    live_queue.make_due(late)

    assert live_queue.sweep().transitions == ()
    live_queue.run(retry_job(dead, action_id="one"))
    assert told == []
