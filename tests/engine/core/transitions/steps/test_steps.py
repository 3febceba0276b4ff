"""Steps and waits: save_step, load_steps, the outcome `suspend`, signals, decisions and skips."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from leaseforge.core.queries.steps import get_step, list_approvals, list_steps
from leaseforge.core.transitions.actions.jobs import (
    DeleteOptions,
    cancel_job,
    delete_job,
    promote_job,
    reschedule_job,
    restart_job,
    restore_job,
)
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.steps.calls import decide_step, load_steps_call, signal_job, skip_step
from leaseforge.model.errors import BadInput, JobNotFound, ScriptFault
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.steps import (
    MAX_EARLY_SIGNALS,
    MAX_TOTAL_BYTES,
    MAX_VALUE_BYTES,
    SignalConflict,
    SignalTooLate,
    StepError,
    StepKind,
    StepNotFound,
    StepState,
    TooManySignals,
    Wait,
)
from tests.support.live_queue import LiveQueue, trim_call
from tests.support.steps import HOUR_MS, load, pass_deadline, save, start, steps_of, suspend

UNKNOWN = "00000000-0000-4000-8000-000000000001"
LARGEST = b'"' + b"x" * (MAX_VALUE_BYTES - 2) + b'"'


def waiting(queue: LiveQueue, kind: StepKind = StepKind.SIGNAL, **fields: Any) -> str:
    job = start(queue)
    suspend(queue, job, kind, **fields)
    return job.id


def test_the_first_outcome_of_a_step_stands(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    save(live_queue, job, "charge: card", b'{"id":7}')
    save(live_queue, job, "ship", StepError("Refused", "password=hunter2", "shop:ship:3"))

    with live_queue.unchanged():
        assert save(live_queue, job, "charge: card", b"8") is save(live_queue, job, "ship") is ResultCode.OK

    charge, ship = load(live_queue, job).steps.values()
    assert (charge.number, charge.name, charge.state, charge.value) == (1, "charge: card", "done", b'{"id":7}')
    assert (ship.number, ship.state, ship.value) == (2, "failed", None)
    assert ship.error is not None
    assert (ship.error.kind, ship.error.frame, "hunter2" in ship.error.message) == ("Refused", "shop:ship:3", False)
    assert live_queue.job(job.id).step == "ship"


def test_a_stale_worker_cannot_save_load_or_suspend(live_queue: LiveQueue) -> None:
    stale = start(live_queue)
    live_queue.run(restart_job(stale.id, action_id="op"))
    live_queue.claim_one()

    with live_queue.unchanged(fenced=1):
        assert save(live_queue, stale, "charge") is ResultCode.FENCED
        assert live_queue.run(load_steps_call(live_queue.name, stale.id, stale.token)) is ResultCode.FENCED
        assert suspend(live_queue, stale, StepKind.SLEEP) is ResultCode.FENCED


@pytest.mark.parametrize("is_wait", [False, True])
def test_each_step_has_its_own_attempts_and_crashes(live_queue: LiveQueue, is_wait: bool) -> None:
    live_queue.settle(start(live_queue), Outcome.CRASH, error_kind="crash")
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken")
    claim = live_queue.claim_one()

    assert (suspend(live_queue, claim, StepKind.SLEEP) if is_wait else save(live_queue, claim, "a")) is ResultCode.OK

    job = live_queue.job(claim.id)
    assert (job.failures, job.recoveries, job.earlier_failures, job.error, len(job.history)) == (0, 0, 1, None, 2)


def test_a_full_job_refuses_results_and_signals_but_keeps_errors_and_its_steps(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    count = MAX_TOTAL_BYTES // MAX_VALUE_BYTES
    assert {save(live_queue, job, f"page {n}", LARGEST) for n in range(count)} == {ResultCode.OK}

    with live_queue.unchanged():
        assert save(live_queue, job, "more") is ResultCode.REFUSED
        with pytest.raises(TooManySignals):
            live_queue.run(signal_job(job.id, "paid", b"1"))

    assert save(live_queue, job, "more", StepError("Broken", "")) is save(live_queue, job, "none", b"") is ResultCode.OK
    assert len(load(live_queue, job).steps) == count + 2


def test_a_cancelled_job_stores_its_step_and_does_not_wait(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    live_queue.run(cancel_job(job.id, action_id="op"))

    assert save(live_queue, job, "charge") is ResultCode.CANCELLED
    suspend(live_queue, job, StepKind.SLEEP)

    assert (live_queue.state(job.id), list(steps_of(live_queue, job.id))) == (JobState.CANCELLED, ["charge"])


@pytest.mark.parametrize(
    ("kind", "state"), [("sleep", "done"), ("signal", "timed_out"), ("approval", "timed_out")], ids=str
)
@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_wait_ends_at_its_deadline_or_when_it_is_skipped(
    live_queue: LiveQueue, kind: str, state: str, is_skipped: bool
) -> None:
    job_id = waiting(live_queue, StepKind(kind))
    job = live_queue.job(job_id)
    assert (job.state, job.waits_for, job.step, job.history) == (JobState.SCHEDULED, kind, "wait", ())
    assert job.due_at == steps_of(live_queue, job_id)["wait"].deadline
    assert live_queue.claim() == ()

    if is_skipped:
        assert [live_queue.run(skip_step(job_id, 1)) for _ in range(2)] == [ResultCode.OK, ResultCode.ALREADY_DONE]
    else:
        pass_deadline(live_queue, job_id)

    [step] = load(live_queue, live_queue.claim_one()).steps.values()
    assert (step.state, step.is_skipped) == (state, is_skipped)


def test_run_now_neither_skips_a_wait_nor_moves_its_deadline(live_queue: LiveQueue) -> None:
    until_ms = live_queue.now_ms() + HOUR_MS
    job_id = waiting(live_queue, StepKind.SLEEP, until_ms=until_ms)
    live_queue.run(promote_job(job_id, action_id="op"))
    job = live_queue.claim_one()
    assert [step.state for step in load(live_queue, job).steps.values()] == [StepState.WAITING]

    suspend(live_queue, job, StepKind.SLEEP, duration_ms=0)

    assert live_queue.snapshot().sets["scheduled"] == {job_id: until_ms}


def test_a_suspended_job_frees_the_slot_of_its_key_and_keeps_its_unique_key(live_queue: LiveQueue) -> None:
    first = start(live_queue, key="acme", key_limit=1, unique_key="only")
    second = live_queue.add(key="acme", key_limit=1)
    assert live_queue.claim() == ()

    suspend(live_queue, first, StepKind.SIGNAL)

    assert live_queue.claim_one().id == second
    assert live_queue.add(unique_key="only") == first.id


def test_steps_that_an_attempt_did_not_reach_are_marked_until_one_does(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    save(live_queue, job, "old name")
    live_queue.settle(job, Outcome.SUSPEND, wait=Wait(StepKind.SLEEP, "nap"), unused_steps=(1,))
    assert [step.is_unused for step in steps_of(live_queue, job.id).values()] == [True, False]

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, unused_steps=())

    assert [step.is_unused for step in steps_of(live_queue, job.id).values()] == [False, False]


def test_a_job_that_waits_keeps_its_unique_key_beyond_the_deadline(live_queue: LiveQueue) -> None:
    job = start(live_queue, unique_key="trial")
    [key] = live_queue.raw.keys(live_queue.key("unique:*"))
    live_queue.raw.pexpire(key, 60_000)

    suspend(live_queue, job, StepKind.SIGNAL, duration_ms=30 * 24 * HOUR_MS)

    assert live_queue.raw.pttl(key) > 30 * 24 * HOUR_MS


def test_a_signal_makes_its_job_due_and_wakes_a_worker(live_queue: LiveQueue) -> None:
    job_id = waiting(live_queue)
    live_queue.take_wake_token()
    live_queue.run(signal_job(job_id, "other", b"0"))
    assert (live_queue.take_wake_token(), live_queue.claim()) == (False, ())

    assert live_queue.run(signal_job(job_id, " wait\n", b"7")) is ResultCode.OK

    assert (live_queue.take_wake_token(), live_queue.job(job_id).waits_for) == (True, None)
    assert load(live_queue, live_queue.claim_one()).steps[StepKind.SIGNAL, "wait"].value == b"7"


@pytest.mark.parametrize("is_early", [False, True])
def test_a_repeated_signal_succeeds_and_another_value_is_a_conflict(live_queue: LiveQueue, is_early: bool) -> None:
    job_id = live_queue.add() if is_early else waiting(live_queue)
    live_queue.run(signal_job(job_id, "wait", b'{"a":1,"b":2}'))

    with live_queue.unchanged():
        assert live_queue.run(signal_job(job_id, "wait", b'{"b": 2, "a": 1}')) is ResultCode.ALREADY_DONE
        with pytest.raises(SignalConflict):
            live_queue.run(signal_job(job_id, "wait", b"{}"))


def test_early_signals_are_limited_and_a_wait_takes_its_own(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    for n in range(MAX_EARLY_SIGNALS):
        live_queue.run(signal_job(job.id, f"turn {n}", b"%d" % n, queue=live_queue.name))
    with pytest.raises(TooManySignals):
        live_queue.run(signal_job(job.id, "one more", b"1"))

    suspend(live_queue, job, StepKind.SIGNAL, "turn 7")

    assert [step.value for step in load(live_queue, live_queue.claim_one()).steps.values()] == [b"7"]
    assert live_queue.run(signal_job(job.id, "one more", b"1")) is ResultCode.OK


@pytest.mark.slow
def test_no_signal_is_lost_that_races_the_suspension(live_queue: LiveQueue) -> None:
    live_queue.add_many(500)
    jobs = [job for _ in range(5) for job in live_queue.claim(100)]

    with ThreadPoolExecutor(1) as sender:
        for n, job in enumerate(jobs):
            sent = sender.submit(live_queue.run, signal_job(job.id, "wait", b"%d" % n, queue=live_queue.name))
            suspend(live_queue, job, StepKind.SIGNAL)
            assert sent.result() is ResultCode.OK

    resumed = {job.id: job for _ in range(5) for job in live_queue.claim(100)}
    values = [load(live_queue, resumed[job.id]).steps[StepKind.SIGNAL, "wait"].value for job in jobs]
    assert values == [b"%d" % n for n in range(500)]


@pytest.mark.parametrize("end", ["deadline", "skip", "cancel", "complete"])
def test_an_answer_is_too_late_when_the_wait_or_the_job_is_over(live_queue: LiveQueue, end: str) -> None:
    ids = [waiting(live_queue, kind) for kind in (StepKind.SIGNAL, StepKind.APPROVAL)]
    for job_id in ids:
        if end == "deadline":
            pass_deadline(live_queue, job_id)
        elif end == "skip":
            live_queue.run(skip_step(job_id, "wait"))
        elif end == "cancel":
            live_queue.run(cancel_job(job_id, action_id="op"))
        else:
            live_queue.run(promote_job(job_id, action_id="op"))
            live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    for answer in (signal_job(ids[0], "wait", b"1"), decide_step(ids[1], "wait", approved=True)):
        with live_queue.unchanged(), pytest.raises(SignalTooLate):
            live_queue.run(answer)
    assert live_queue.run(list_approvals()).total == 0


def test_a_signal_does_not_wake_a_rescheduled_job(live_queue: LiveQueue) -> None:
    job_id = waiting(live_queue)
    live_queue.run(reschedule_job(job_id, delay=60, action_id="op"))

    live_queue.run(signal_job(job_id, "wait", b"1"))

    assert (live_queue.claim(), steps_of(live_queue, job_id)["wait"].value) == ((), b"1")


def test_the_first_decision_stands_and_a_signal_is_none(live_queue: LiveQueue) -> None:
    job_id = waiting(live_queue, StepKind.APPROVAL, question="Refund? password=hunter2")
    with live_queue.unchanged(), pytest.raises(BadInput, match="is an approval"):
        live_queue.run(signal_job(job_id, "wait", b"true"))

    answers = [live_queue.run(decide_step(job_id, step, approved=False, by="ada", reason="no")) for step in (1, "wait")]

    assert answers == [ResultCode.OK, ResultCode.ALREADY_DONE]
    with pytest.raises(SignalConflict):
        live_queue.run(decide_step(job_id, 1, approved=True))
    [step] = live_queue.run(list_steps(live_queue.claim_one().id)).items
    assert step.approval is not None
    assert (bool(step.approval), step.approval.by, step.approval.reason) == (False, "ada", "no")
    assert step.question.startswith("Refund?")
    assert "hunter2" not in step.question


def test_long_question_is_whole_in_its_job_and_cut_in_lists(live_queue: LiveQueue) -> None:
    question = "я" * 32_768
    job_id = waiting(live_queue, StepKind.APPROVAL, question=question)

    [step] = live_queue.run(list_steps(job_id)).items
    [listed] = live_queue.run(list_approvals()).items

    assert step.question == question
    assert listed.step.question == "я" * 510 + "…"


def test_only_open_approvals_are_listed_the_nearest_deadline_first(live_queue: LiveQueue) -> None:
    with LiveQueue(live_queue.url, "other") as other:
        middle = waiting(other, StepKind.APPROVAL, duration_ms=2 * HOUR_MS)
    last, first, decided, deleted, restored = (
        waiting(live_queue, StepKind.APPROVAL, duration_ms=hours * HOUR_MS, question="Ship?")
        for hours in (3, 1, 4, 4, 4)
    )
    waiting(live_queue)
    live_queue.run(decide_step(decided, 1, approved=True))
    live_queue.run(delete_job(deleted))
    live_queue.run(delete_job(restored))
    live_queue.run(restore_job(restored, action_id="op"))

    page = live_queue.run(list_approvals(limit=3))

    assert (page.total, [approval.job_id for approval in page.items]) == (4, [first, middle, last])
    assert (page.items[0].job_type, page.items[0].step.question) == ("work", "Ship?")
    assert [one.job_id for one in live_queue.run(list_approvals(live_queue.name, offset=2)).items] == [restored]
    assert live_queue.raw.zcard(live_queue.key("index:approvals")) == 3


def test_lists_have_errors_but_no_values_and_one_step_has_its_value(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    for name, outcome in (("a", b"1"), ("b", b"2"), ("c", StepError("Broken", "why"))):
        save(live_queue, job, name, outcome)

    page = live_queue.run(list_steps(job.id, offset=1, limit=2))

    assert [(step.name, step.value, step.error) for step in page.items] == [
        ("b", None, None),
        ("c", None, StepError("Broken", "why")),
    ]
    assert page.total == 3
    assert [live_queue.run(get_step(job.id, step)).value for step in (1, "b")] == [b"1", b"2"]


def test_bad_requests_change_nothing(live_queue: LiveQueue, subtests: pytest.Subtests) -> None:
    job = start(live_queue)
    save(live_queue, job, "charge")
    suspend(live_queue, job, StepKind.SIGNAL)
    cases: list[tuple[type[Exception], Any]] = [
        (BadInput, signal_job(job.id, " ", b"1")),
        (BadInput, signal_job(job.id, " ", b"1")),
        (BadInput, signal_job(job.id, "wait", LARGEST + b" ")),
        (BadInput, decide_step(job.id, 2, approved="no")),  # type: ignore[arg-type]
        (BadInput, decide_step(job.id, 2, approved=True, reason="x" * 3000)),
        (BadInput, list_steps(job.id, limit=0)),
        (JobNotFound, signal_job(UNKNOWN, "wait", b"1", queue=live_queue.name)),
        (JobNotFound, signal_job(f"{job.id}:steps", "wait", b"1", queue=live_queue.name)),
        (JobNotFound, list_steps(UNKNOWN, queue=live_queue.name)),
        (StepNotFound, decide_step(job.id, "wait", approved=True)),
        (StepNotFound, skip_step(job.id, "charge")),
        (StepNotFound, skip_step(job.id, 3)),
        (StepNotFound, get_step(job.id, "1")),
    ]
    for n, (error, plan) in enumerate(cases):
        with subtests.test(case=n), live_queue.unchanged(), pytest.raises(error):
            live_queue.run(plan)


@pytest.mark.parametrize("end", ["erase", "trim", "keep_result"])
def test_steps_share_the_lifetime_of_the_record(live_queue: LiveQueue, end: str) -> None:
    job = start(live_queue)
    save(live_queue, job, "charge")
    live_queue.settle(job, Outcome.COMPLETE, keep_result_ms=HOUR_MS if end == "keep_result" else 0)
    live_queue.age("completed", [job.id], 60_000)
    keys = [live_queue.record_key(job.id, part) for part in ("", ":steps")]

    if end == "erase":
        live_queue.run(delete_job(job.id, options=DeleteOptions(erase=True)))
    else:
        live_queue.run(trim_call(live_queue.name, keep=0))

    record, steps = map(live_queue.raw.pexpiretime, keys)
    assert (steps, steps > 0) == (record, end == "keep_result")
    if end == "keep_result":
        live_queue.run(delete_job(job.id))
        assert list(map(live_queue.raw.pexpiretime, keys)) == [-1, -1]
        live_queue.raw.hincrby(live_queue.key("counts"), "trimmed", -1)


def test_a_new_job_does_not_get_steps_that_an_earlier_release_left_under_its_id(live_queue: LiveQueue) -> None:
    job = start(live_queue)
    save(live_queue, job, "charge", b"1")
    live_queue.raw.hdel(live_queue.record_key(job.id), "steps", "step", "step_bytes")

    assert load(live_queue, job).steps == {}
    save(live_queue, job, "charge", b"2")

    assert steps_of(live_queue, job.id)["charge"].value == b"2"


def test_a_damaged_step_runs_again_and_a_foreign_key_stops_a_settlement_before_it_writes(live_queue: LiveQueue) -> None:
    other, job = start(live_queue), start(live_queue)
    save(live_queue, job, "charge")
    live_queue.raw.hset(live_queue.record_key(job.id, ":steps"), "run:charge", b"\xc1damaged")
    assert load(live_queue, job).steps == {}
    save(live_queue, job, "charge", b"2")
    assert steps_of(live_queue, job.id)["charge"].value == b"2"
    settlements = [
        Settlement(other.id, other.token, Outcome.COMPLETE),
        Settlement(job.id, job.token, Outcome.SUSPEND, wait=Wait(StepKind.SLEEP, "nap")),
    ]

    with live_queue.planted(f"job:{job.id}:steps", b"foreign"), live_queue.unchanged(), pytest.raises(ScriptFault):
        live_queue.exchange(0, settlements)
