"""What a handler may ask of its context, and what is refused at once."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import msgspec
import pytest

from leaseforge import JobOptions, NewJob, named_job, task
from leaseforge.model import limits
from leaseforge.model.errors import AttemptEnded, BadInput, PayloadTooLarge, TooManyFollowUps
from leaseforge.model.job_request import AttemptLimits, Parent
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.tasks.context import Context
from leaseforge_worker.jobs import attempt_end, outcomes
from leaseforge_worker.jobs.job import ClaimedJob
from tests.worker.builders import Clock, claimed, claimed_job

TRACE = "00-" + "a" * 32 + "-" + "b" * 16 + "-01"


def attempt(**facts: Any) -> tuple[Context, ClaimedJob]:
    job = claimed_job(Clock(), claimed(**facts))
    return Context(job.claim, job), job


def test_a_follow_up_inherits_queue_and_trace_unless_it_says_otherwise() -> None:
    ctx, job = attempt(queue="mail", traceparent=TRACE)
    other = TRACE.replace("b", "c")

    first = ctx.enqueue("next", {"n": 1})
    second = ctx.enqueue("next", queue="print", traceparent=other, priority=3)

    assert job.follow_ups is not None
    own, away = job.follow_ups.take()
    assert (own.id, own.queue, own.traceparent, own.payload) == (first.id, "mail", TRACE, b'{"n":1}')
    assert (away.id, away.queue, away.traceparent, away.priority) == (second.id, "print", other, 3)


def test_a_follow_up_takes_the_options_of_a_job() -> None:
    options: JobOptions = {"id": "00000000-0000-4000-8000-000000000001", "queue": "print", "delay": 5, "unique": "one"}
    options |= {"timeout": timedelta(minutes=1), "traceparent": TRACE, "tracestate": "vendor=1"}
    ctx, job = attempt()

    ctx.enqueue("next", b"body", **options)

    assert job.follow_ups is not None
    parent = Parent(job.claim.id, job.claim.queue, job.claim.type)
    assert job.follow_ups.take() == (replace(named_job("next", b"body", **options), parent=parent, root=parent.id),)


def test_a_follow_up_by_task_goes_to_the_queue_of_the_task() -> None:
    @task(queue="print")
    def label(ctx: Context, number: int) -> None: ...

    ctx, job = attempt(queue="mail", traceparent=TRACE)

    refs = [ctx.enqueue(label, 7), ctx.enqueue(label.job(7))]

    assert job.follow_ups is not None
    sent_by_child = msgspec.msgpack.decode(msgspec.msgpack.encode(job.follow_ups.take()), type=list[NewJob])
    assert [(job.id, job.queue, job.traceparent) for job in sent_by_child] == [(ref.id, "print", TRACE) for ref in refs]


def test_the_view_of_a_job_has_the_values_of_its_claim() -> None:
    options = AttemptLimits(max_attempts=4)
    ctx, _ = attempt(queue="mail", priority=3, tags=("a",), attempt=5, failures=2, options=options, traceparent=TRACE)

    job = ctx.job

    assert (job.id, job.queue, job.type, job.priority, job.tags) == (ctx.job_id, "mail", "echo", 3, ("a",))
    assert (job.attempt, job.failures, job.options, job.traceparent) == (5, 2, options, TRACE)
    assert (job.ready_at - job.created_at).total_seconds() == 0.5


def test_a_bad_request_is_refused_in_the_handler_and_keeps_the_others() -> None:
    ctx, job = attempt()
    kept = ctx.enqueue("next")

    with pytest.raises(BadInput, match="queue"):
        ctx.enqueue("next", queue="no such queue")
    with pytest.raises(BadInput, match="durability"):
        ctx.enqueue("next", durability="journal")
    with pytest.raises(PayloadTooLarge):
        ctx.enqueue("next", b"x" * (limits.MAX_PAYLOAD_BYTES + 1))

    assert job.follow_ups is not None
    assert [one.id for one in job.follow_ups.take()] == [kept.id]


def test_an_attempt_asks_for_at_most_200_follow_ups() -> None:
    ctx, job = attempt()
    for _ in range(limits.MAX_FOLLOW_UPS):
        ctx.enqueue("next")

    with pytest.raises(TooManyFollowUps, match="200"):
        ctx.enqueue("next")

    assert job.follow_ups is not None
    assert len(job.follow_ups.take()) == limits.MAX_FOLLOW_UPS


def test_the_payloads_of_follow_ups_are_at_most_4_mib_together() -> None:
    ctx, _ = attempt()
    for _ in range(4):
        ctx.enqueue("next", b"x" * limits.MAX_PAYLOAD_BYTES)

    with pytest.raises(TooManyFollowUps, match="4,194,304"):
        ctx.enqueue("next", b"x")


def test_only_a_completion_takes_follow_ups_along() -> None:
    ctx, job = attempt()
    ctx.enqueue("next")

    def follow_ups(end: Any) -> int:
        settlement = attempt_end.settlement_for(job, RetryPolicy(), end)
        assert settlement is not None
        return len(settlement.follow_ups)

    assert follow_ups(outcomes.failure_from(RuntimeError("no"))) == 0
    assert (
        follow_ups(outcomes.encode_result(object(), task(name="any")(lambda: None))) == 0
    )  # a result that is no JSON is a failure
    assert follow_ups(outcomes.encode_result(None, task(name="any")(lambda: None))) == 1


def test_nothing_can_follow_an_attempt_that_has_ended() -> None:
    ctx, job = attempt()
    job.ended = True

    with pytest.raises(AttemptEnded):
        ctx.enqueue("next")


@pytest.mark.parametrize("percent", [-1, 101, float("nan"), True, "50", None])
def test_progress_outside_its_range_is_refused(percent: Any) -> None:
    ctx, job = attempt()

    with pytest.raises(BadInput, match="percent"):
        ctx.progress(percent)

    assert job.progress is None


def test_words_are_cut_to_what_is_kept() -> None:
    ctx, job = attempt()

    ctx.progress(99.9, "é" * 100)
    ctx.log("x" * 5000)
    for bad in (ctx.log, lambda text: ctx.progress(1, text)):
        with pytest.raises(BadInput):
            bad(b"bytes")  # type: ignore[arg-type]  # what a careless handler may pass

    assert job.progress is not None
    said = job.progress.next_update()
    assert said is not None
    assert said.progress is not None
    assert said.progress[0] == 99
    assert len(said.progress[1].encode()) <= limits.MAX_PROGRESS_NOTE_BYTES
    assert len(said.lines[0].encode()) <= limits.MAX_LOG_LINE_BYTES
