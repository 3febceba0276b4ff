"""Which steps stay when an operator runs a job again, one job at a time or in bulk."""

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, promote_job, requeue_job, retry_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import signal_job
from leaseforge.features.bulk.model import BulkChange
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import STEP_FAILED, StepError, StepKind, StepNotFound
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue
from tests.support.steps import load, pass_deadline, save, start, steps_of, suspend

BROKEN = StepError("Broken", "why")


def ended_job(queue: LiveQueue, last: str, end: str) -> str:
    """A job with the steps `a`, `caught` (failed) and `last`. `end` is its state, or the reason why it is dead."""
    job = start(queue, tags=("it",))
    save(queue, job, "a")
    save(queue, job, "caught", BROKEN)
    if last in ("done", "failed"):
        save(queue, job, "last", b"1" if last == "done" else BROKEN)
    else:
        suspend(queue, job, StepKind.SIGNAL, "last")
        if last == "timed_out":
            pass_deadline(queue, job.id)
        else:
            queue.run(promote_job(job.id, action_id="now"))
        job = queue.claim_one()
        load(queue, job)
    outcome = {"completed": Outcome.COMPLETE, "cancelled": Outcome.CANCELLED}.get(end, Outcome.FAIL)
    queue.settle(job, outcome, error_kind="Broken", permanent=end)
    return job.id


@pytest.mark.parametrize("is_bulk", [False, True])
@pytest.mark.parametrize(
    ("last", "end", "kept"),
    [
        ("failed", STEP_FAILED, ["a", "caught"]),
        ("timed_out", STEP_FAILED, ["a", "caught"]),
        ("done", STEP_FAILED, ["a", "caught", "last"]),
        ("failed", "permanent", ["a", "caught", "last"]),
        ("failed", "cancelled", ["a", "caught", "last"]),
        ("waiting", "permanent", ["a", "caught"]),
        ("waiting", "cancelled", ["a", "caught"]),
        ("done", "completed", []),
    ],
)
def test_finished_steps_stay(live_queue: LiveQueue, last: str, end: str, kept: list[str], is_bulk: bool) -> None:
    job_id = ended_job(live_queue, last, end)
    action = "requeue" if end in ("completed", "cancelled") else "retry"

    if is_bulk:
        Runner(live_queue).do(action, tag="it")
    else:
        live_queue.run((retry_job if action == "retry" else requeue_job)(job_id, action_id="op"))

    assert list(steps_of(live_queue, job_id)) == kept
    assert live_queue.job(job_id).step == (kept[-1] if kept else None)
    save(live_queue, live_queue.claim_one(), "next")
    assert steps_of(live_queue, job_id)["next"].number == 4


@pytest.mark.parametrize(("from_step", "kept"), [(1, []), ("caught", ["a"]), (3, ["a", "caught"])])
@pytest.mark.parametrize("end", ["permanent", "completed"])
def test_from_step_removes_that_step_and_all_later_ones(
    live_queue: LiveQueue, end: str, from_step: int | str, kept: list[str]
) -> None:
    job_id = ended_job(live_queue, "done", end)
    action = requeue_job if end == "completed" else retry_job

    answers = [live_queue.run(action(job_id, action_id="op", from_step=from_step)) for _ in range(2)]

    assert (answers, list(steps_of(live_queue, job_id))) == ([ResultCode.OK, ResultCode.ALREADY_DONE], kept)


def test_from_step_needs_an_ended_job_that_has_the_step(live_queue: LiveQueue) -> None:
    dead, without_steps = ended_job(live_queue, "done", "permanent"), live_queue.add()
    live_queue.run(cancel_job(without_steps, action_id="stop"))
    running = start(live_queue)
    save(live_queue, running, "a")

    for job_id, step, error in (
        (dead, 4, StepNotFound),
        (dead, "b", StepNotFound),
        (without_steps, 1, StepNotFound),
        (running.id, 1, InvalidTransition),
    ):
        with live_queue.unchanged(), pytest.raises(error):
            live_queue.run(requeue_job(job_id, action_id="op", from_step=step))


@pytest.mark.parametrize("last", ["waiting", "done"])
def test_a_dead_job_keeps_a_signal_and_its_steps_for_a_retry_with_a_new_payload(
    live_queue: LiveQueue, last: str
) -> None:
    job_id = ended_job(live_queue, last, "permanent")
    live_queue.run(signal_job(job_id, "last", b"7"))

    live_queue.run(retry_job(job_id, action_id="op", payload=b"new"))
    suspend(live_queue, live_queue.claim_one(), StepKind.SIGNAL, "last")

    steps = load(live_queue, live_queue.claim_one()).steps
    assert (steps[StepKind.RUN, "a"].value, steps[StepKind.SIGNAL, "last"].value) == (b"1", b"7")


def test_a_bulk_promotion_leaves_a_job_at_its_step(live_queue: LiveQueue) -> None:
    waiting = start(live_queue)
    suspend(live_queue, waiting, StepKind.SIGNAL)
    live_queue.add(delay_ms=60_000)

    counts = Runner(live_queue).do("promote", type="work").counts()

    assert (counts.done, counts.failed) == (1, {"waits_at_step": 1})
    assert live_queue.job(waiting.id).waits_for == "signal"


def test_a_job_with_steps_or_signals_cannot_be_moved(live_queue: LiveQueue) -> None:
    suspend(live_queue, start(live_queue), StepKind.SLEEP)
    live_queue.run(signal_job(live_queue.add(), "early", b"1"))

    counts = Runner(live_queue).do("move", change=BulkChange("far"), type="work").counts()

    assert counts.failed == {"has_steps": 2}
