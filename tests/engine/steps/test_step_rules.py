"""The rules of steps, with `run_task` and without Redis."""

import asyncio
import contextlib
import inspect
import json
import threading
import uuid
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from leaseforge import (
    AsyncSteps,
    BadInput,
    Continue,
    JobState,
    Middleware,
    PermanentFailure,
    Retry,
    StepFailed,
    Steps,
    StepTimeout,
    current_context,
    task,
)
from leaseforge.steps import attempt as step_attempt
from leaseforge.testing import EagerClient, TaskNotCompleted, run_task


@dataclass
class Payment:
    cents: int


def pay(cents) -> Payment:
    return Payment(cents)


async def pay_later(cents) -> "list[Payment]":
    await asyncio.sleep(0)
    return [Payment(cents)]


def raise_(error):
    raise error


@task
def double(number: int) -> Payment:
    return Payment(2 * number)


def run(body, *, retry_on=None, **options):
    """Runs `body(steps)` as a task."""

    def blocking(ctx):
        return body(Steps())

    async def awaiting(ctx):
        return await body(AsyncSteps(ctx))

    function = awaiting if inspect.iscoroutinefunction(body) else blocking
    return run_task(task(retry_on=retry_on)(function), **options)


def names(outcome):
    return [step.name for step in outcome.steps]


def test_task_starts_again_after_each_step_and_steps_run_once():
    calls = []

    def body(steps):
        calls.append("outside")
        steps.run("first", calls.append, "first")
        steps.sleep("nap", timedelta(days=7))
        steps.run("second", calls.append, "second")
        current_context().enqueue("next")

    outcome = run(body).raise_if_failed()

    assert calls == ["outside", "first", "outside", "outside", "second", "outside"]
    assert names(outcome) == ["first", "nap", "second"]
    assert [job.type for job in outcome.follow_ups] == ["next"]


def binary() -> bytes:
    return b"\xff"


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (partial(pay, 5), Payment(5)),
        (partial(pay_later, 5), [Payment(5)]),
        (lambda: asyncio.sleep(0, [{"cents": 5}]), [{"cents": 5}]),
        (partial(Payment, 5), Payment(5)),
        (partial(double, 5), Payment(10)),
        (binary, b"\xff"),
        (lambda: (1, 2), [1, 2]),
        (lambda: None, None),
        (Mock(return_value="mocked"), "mocked"),
    ],
)
def test_result_is_decoded_to_the_return_annotation(function, expected):
    async def body(steps):
        return await steps.run("step", function)

    assert run(body).raise_if_failed().result == expected


@pytest.mark.parametrize(
    ("error", "options", "is_final"),
    [
        (ValueError("no"), {"max_attempts": 2}, False),
        (ValueError("no"), {"max_attempts": 2, "failures": 1}, True),
        (ValueError("no"), {"max_attempts": 0, "failures": 99}, False),
        (ValueError("no"), {"retry_on": KeyError}, True),
        (StopIteration("no"), {"max_attempts": 1}, True),
        (PermanentFailure("no"), {}, True),
        (ExceptionGroup("many", [PermanentFailure("no")]), {}, True),
        (Retry("no"), {"max_attempts": 1}, True),
        (Retry("no", counts=False), {"max_attempts": 1}, False),
    ],
)
def test_task_can_catch_only_the_final_failure_of_a_step(error, options, is_final):
    def body(steps):
        try:
            steps.run("ship", raise_, error)
        except StepFailed as failed:
            steps.run("refund", int)
            return failed.step, failed.message
        except BaseException:
            return "caught"

    outcome = run(body, **options)

    if is_final:
        assert (outcome.result, names(outcome)) == (("ship", "no"), ["ship", "refund"])
    else:
        assert (outcome.state, outcome.exception, names(outcome)) == (JobState.RETRYING, error, [])


def test_stored_step_resets_attempts_and_backoff():
    def body(steps):
        steps.run("first", int)
        steps.run("second", raise_, ValueError())

    outcome = run(body, failures=4, max_attempts=5, retry_delay=10, max_retry_delay=1000)

    assert outcome.state is JobState.RETRYING
    assert outcome.retry_in <= 10


def test_uncaught_failure_kills_the_job_with_the_original_error_masked():
    outcome = run(lambda steps: steps.run("ship", raise_, PermanentFailure("redis://ada:hunter2hunter2@host")))

    assert (outcome.reason, outcome.error.kind) == ("step_failed", "PermanentFailure")
    assert outcome.error.message == outcome.steps[0].error.message
    assert "hunter2" not in outcome.error.message
    assert ":raise_:" in outcome.exception.frame


def wrong_type() -> int:
    return "text"


def swallow(function):
    with contextlib.suppress(BaseException):
        function()


def in_thread(function):
    thread = threading.Thread(target=swallow, args=[function])
    thread.start()
    thread.join()


BAD_USES = [
    (lambda steps: steps.sleep(" kept ", 1), "'kept' is used twice"),
    (lambda steps: steps.run("", int), "name"),
    (lambda steps: steps.run("outer", lambda: steps.run("inner", int)), "'outer' calls another step"),
    (lambda steps: steps.run("a", lambda: swallow(lambda: current_context().enqueue("b"))), "enqueues a follow-up"),
    (lambda steps: in_thread(lambda: steps.run("a", int)), "own thread"),
    (lambda steps: steps.run("a", pay_later, 1), "use AsyncSteps"),
    (lambda steps: steps.run("a", pay(1)), "needs a function, not Payment"),
    (lambda steps: steps.run("a", double.job(1)), "use `call`"),
    (lambda steps: steps.run(pay, 1), "needs a name first"),
    (lambda steps: steps.sleep(60), "needs a name first"),
    (lambda steps: steps.wait_for("a", threading.Thread), "Thread is not supported"),
    (lambda steps: steps.sleep("a"), "either a duration"),
    (lambda steps: steps.sleep("a", "1h"), "number of seconds"),
    (lambda steps: steps.sleep("a", datetime(2030, 1, 1)), "until="),
    (lambda steps: steps.wait_for("a", timedelta(days=1)), "timeout="),
    (lambda steps: steps.sleep("a", until=datetime(2030, 1, 1)), "time zone"),
    (lambda steps: steps.sleep("a", timedelta(days=366)), "365 days"),
    (lambda steps: steps.wait_for("a", timeout=None), "365 days"),
    (lambda steps: steps.wait_for("text", int), "does not fit its type"),
    (lambda steps: steps.approval("a", "?" * 65_537), "65,536 bytes"),
    (lambda steps: steps.call("a", double), "your_task.job"),
    (lambda steps: steps.map("a", double.job(1)), "needs a list of jobs"),
    (lambda steps: steps.call("a", double.using(id=str(uuid.uuid4())).job(1)), "leave them out"),
    (lambda steps: steps.call("a", double.using(unique="one").job(1)), "leave them out"),
    (lambda steps: steps.call("a", double.using(idempotency_key="one").job(1)), "leave them out"),
    (lambda steps: steps.call("a", double.using(key="k", ordered=True).job(1)), "ordered=False, key_limit=1"),
    (lambda steps: steps.map("a", map(double.job, range(10**9))), "more than 10,000 jobs"),
    (lambda steps: steps.map("pair", [double.job(1)] * current_context().attempt), "started 2 jobs, and now has 3"),
]


@pytest.mark.parametrize(("misuse", "message"), BAD_USES, ids=[message for _, message in BAD_USES])
def test_bad_use_kills_the_job_names_the_fix_and_keeps_finished_steps(misuse, message):
    def body(steps):
        steps.run("kept", int)
        swallow(lambda: misuse(steps))

    outcome = run(body, steps={"text": "text", "pair": [pay(1), pay(2)]})

    assert outcome.reason == "bad_step"
    assert message in outcome.error.message
    assert [step.name for step in outcome.steps if step.kind == "run"] == ["kept"]


def test_result_that_is_not_json_finishes_its_step_but_cannot_be_used():
    function = Mock(return_value=[object()])

    outcome = run(lambda steps: len([steps.run("a", function), steps.run("b", int)][0]))

    assert (outcome.reason, names(outcome), function.call_count) == ("bad_step", ["a", "b"], 1)
    assert "not JSON" in outcome.error.message


def test_large_result_is_the_value_itself():
    assert run(lambda steps: isinstance(steps.run("a", lambda: "x" * 300_000), str)).result is True


def test_result_over_the_limit_kills_the_job_at_its_step_which_ran_once():
    function = Mock(return_value="x" * 2**23)

    outcome = run(lambda steps: [steps.run("a", function), steps.run("b", int)][1])

    assert (outcome.reason, names(outcome), function.call_count) == ("bad_step", ["a"], 1)
    assert "8,388,610 bytes, and one result may have 8 MiB" in outcome.error.message


def test_result_of_the_wrong_type_is_stored_before_the_job_dies():
    outcome = run(lambda steps: steps.run("a", wrong_type))

    assert (outcome.reason, names(outcome)) == ("bad_step", ["a"])


@pytest.mark.parametrize(("size", "kept", "message"), [(1, 20, "ctx.enqueue"), (8_000_000, 5, "32 MiB")])
def test_job_has_a_limit_of_steps_and_of_bytes(size, kept, message, monkeypatch):
    monkeypatch.setattr(step_attempt, "MAX_STEPS", 20)

    outcome = run(lambda steps: [len(steps.run(f"page {number}", lambda: "x" * size)) for number in range(21)])

    assert (outcome.reason, len(outcome.steps)) == ("bad_step", kept)
    assert message in outcome.error.message


def test_async_task_cannot_block_its_event_loop_with_steps():
    async def body(_steps):
        Steps().run("a", int)

    assert "use AsyncSteps" in run(body).error.message


def test_coroutine_in_place_of_its_function_is_bad_use_and_never_runs():
    coroutine = pay_later(1)

    async def body(steps):
        await steps.run("a", coroutine)

    assert "needs a function, not coroutine" in run(body).error.message
    assert inspect.getcoroutinestate(coroutine) == inspect.CORO_CLOSED


def test_uncaught_timeout_names_its_wait():
    outcome = run(lambda steps: steps.wait_for("picked up"), steps={"picked up": StepTimeout})

    assert outcome.error.message == str(outcome.exception) == "step 'picked up' got no answer in time"


async def gather(*calls):
    await asyncio.gather(*calls)


async def task_group(*calls):
    async with asyncio.TaskGroup() as group:
        for call in calls:
            group.create_task(call)


async def slowly(error=None):
    for _ in range(20):
        await asyncio.sleep(0)
    if error:
        raise error


async def soon(error):
    await asyncio.sleep(0)
    raise error


@pytest.mark.parametrize("parallel", [gather, task_group])
@pytest.mark.parametrize(
    ("error", "stored"),
    [(ValueError("first"), ["slow", "second"]), (PermanentFailure("first"), ["slow", "second", "first"])],
)
def test_parallel_steps_finish_and_every_final_failure_is_stored(parallel, error, stored):
    async def body(steps):
        await parallel(
            steps.run("first", soon, error),
            steps.run("second", slowly, PermanentFailure("second")),
            steps.run("slow", slowly),
        )
        raise AssertionError("must not go on")

    outcome = run(body)

    assert (outcome.reason, names(outcome)) == ("step_failed", stored)
    assert outcome.error.message == stored[-1]


@pytest.mark.parametrize("limit", [1, 2, 5])
@pytest.mark.parametrize("is_caught", [False, True])
def test_failure_in_one_branch_loses_no_other_and_stays_newest_if_it_kills(limit, is_caught):
    async def body(steps):
        room = asyncio.Semaphore(limit)

        async def send(number):
            async with room:
                try:
                    await steps.run(f"send {number}", slowly, PermanentFailure() if number in (0, 3) else None)
                except StepFailed as error:
                    if not is_caught:
                        raise
                    return error.step

        return await asyncio.gather(*map(send, range(5)))

    outcome = run(body, max_attempts=1)

    if is_caught:
        assert (outcome.result, len(outcome.steps)) == (["send 0", None, None, "send 3", None], 5)
    else:
        assert (outcome.reason, names(outcome)[-1]) == ("step_failed", "send 0")


@pytest.mark.parametrize("parallel", [gather, task_group])
@pytest.mark.parametrize(("order", "stored"), [(1, ["slow"]), (-1, [])])
def test_wait_may_not_overlap_a_step_in_either_order(parallel, order, stored):
    async def body(steps):
        await parallel(*[steps.run("slow", slowly), steps.sleep("nap", 1)][::order])

    outcome = run(body)

    assert (outcome.reason, names(outcome)) == ("bad_step", stored)


def test_approval_without_await_does_not_approve():
    async def body(steps):
        if steps.approval("check", "Pay?"):
            await steps.run("pay", slowly)

    outcome = run(body)

    assert (outcome.reason, names(outcome)) == ("bad_step", [])
    assert "await steps.approval" in outcome.error.message


def test_running_step_is_stored_although_other_code_ends_the_task():
    async def body(steps):
        await asyncio.gather(steps.run("slow", slowly), soon(ValueError()))

    outcome = run(body)

    assert (outcome.error.kind, names(outcome)) == ("ValueError", ["slow"])


@pytest.mark.parametrize("is_caught", [False, True])
def test_suspension_stands_and_middleware_sees_a_cancellation(is_caught):
    seen = []

    class Hooks(Middleware):
        def after(self, ctx, result):
            seen.append(result)

        def error(self, ctx, error):
            seen.append(type(error))

    def body(steps):
        with contextlib.suppress(BaseException if is_caught else Exception):
            return steps.wait_for("answer")
        return "too early"

    with capture_logs() as lines:
        outcome = run(body, steps={"answer": 42}, middleware=[Hooks()])

    assert (outcome.result, outcome.exception, seen) == (42, None, [asyncio.CancelledError, 42])
    assert [line["step"] for line in lines if line["event"] == "suspension_caught"] == ["answer"] * is_caught


def test_cancelled_attempt_runs_no_step_and_cannot_complete():
    function = Mock()

    outcome = run(lambda steps: swallow(lambda: steps.run("a", function)), cancelled=True)

    assert (outcome.state, function.called) == (JobState.CANCELLED, False)


def test_run_task_takes_outcomes_by_name():
    def body(steps):
        with pytest.raises(StepTimeout):
            steps.wait_for("late")
        pages = steps.map("pages", [double.job(1), double.job(2)], return_exceptions=True)
        return [
            steps.run("charge", pay, 1),
            steps.wait_for("paid", Payment),
            bool(steps.approval("check", "Ship?")),
            steps.call("child", double.job(3)),
            steps.map("none", []),
            (pages[0], pages[1].kind),
        ]

    outcomes = {"late": StepTimeout, "charge": pay(2), "paid": pay(3), "check": False, "child": pay(4)}
    outcome = run(body, steps=outcomes | {"pages": [pay(5), KeyError()]}).raise_if_failed()

    assert outcome.result == [pay(2), pay(3), False, pay(4), [], (pay(5), "KeyError")]
    assert [job.type for job in outcome.children] == ["double"] * 3


def test_run_task_warns_of_an_outcome_with_a_misspelled_name():
    with pytest.warns(UserWarning, match="'chrage'.*'charge'"):
        outcome = run(lambda steps: steps.run("charge", pay, 1), steps={"chrage": pay(2)})

    assert outcome.result == pay(1)


def test_run_task_accepts_outcomes_of_similar_steps_and_of_another_branch():
    def body(steps):
        return [steps.run("page 1", pay, 1), steps.run("page 2", pay, 2), steps.wait_for("page 3")]

    outcome = run(body, steps={"page 1": pay(5), "page 3": 7, "refund": None})

    assert outcome.result == [pay(5), pay(2), 7]


@pytest.mark.parametrize(("outcomes", "error"), [({}, TaskNotCompleted), ({"check": "yes"}, BadInput)])
def test_wait_without_a_fitting_outcome_fails_the_test_with_its_name(outcomes, error):
    with pytest.raises(error, match="'check'"):
        run(lambda steps: steps.approval("check", "Ship?"), steps=outcomes)


@pytest.mark.parametrize("continues", [False, True])
@pytest.mark.parametrize(
    ("method", "args"),
    [("run", [list]), ("approval", ["Ship?"]), ("sleep", [1]), ("wait_for", []), ("call", [None]), ("map", [[]])],
)
def test_task_that_ends_with_an_unawaited_step_is_dead(method, args, continues):
    @task
    async def ship():
        getattr(AsyncSteps(), method)("check", *args)
        if continues:
            return Continue()

    result, eager = run_task(ship.job()), EagerClient()

    assert result.reason == eager.job(eager.enqueue(ship.job())).reason == "bad_step"
    assert f"'check' is not awaited: write `await steps.{method}(...)`" in result.error.message


def test_async_step_methods_have_their_names_and_signatures():
    @task
    async def ship():
        method = AsyncSteps().sleep
        assert inspect.iscoroutinefunction(method)
        assert inspect.iscoroutinefunction(AsyncSteps.sleep)
        return method.__name__, list(inspect.signature(method).parameters), inspect.ismethod(method)

    assert run_task(ship.job()).result == ("sleep", ["name", "duration", "until"], True)


def test_placeholder_names_its_step():
    @task
    def summarize():
        json.dumps({"text": Steps().run("download", lambda: object())})

    assert "placeholder: step 'download' returned" in run_task(summarize.job()).error.message


@pytest.mark.parametrize(("method", "args"), [("run", [list]), ("approval", ["Ship?"]), ("sleep", [1])])
@pytest.mark.parametrize(("is_cancelled", "state"), [(True, "completed"), (False, "dead")])
def test_step_in_an_asyncio_task_is_unawaited_unless_it_was_cancelled(method, args, is_cancelled, state):
    @task
    async def ship():
        waiting = asyncio.create_task(getattr(AsyncSteps(), method)("check", *args))
        if is_cancelled:
            waiting.cancel()

    assert run_task(ship.job()).state == state
