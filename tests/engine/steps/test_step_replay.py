"""Later attempts get the same outcomes of cancelled steps, results and children. Without Redis."""

import asyncio
import uuid
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum, StrEnum
from typing import Any, Literal
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from leaseforge import BadInput, JobRef, JobState, PermanentFailure, StepFailed, StepTimeout, current_context
from leaseforge.steps import requests as step_requests
from leaseforge.steps import waits
from leaseforge.testing.memory_steps import MemorySteps
from tests.engine.steps.test_step_rules import double, gather, names, pay, run, slowly, task_group


async def hang(calls, name="primary"):
    calls.append(name)
    await asyncio.Event().wait()


# Cancelled steps


async def with_timeout(step):
    async with asyncio.timeout(0.01):
        await step


async def with_wait_for(step):
    await asyncio.wait_for(step, 0.01)


async def with_cancel(step):
    running = asyncio.create_task(step)
    await slowly()
    running.cancel()
    raise TimeoutError


@pytest.mark.parametrize("give_up", [with_timeout, with_wait_for, with_cancel])
def test_step_that_the_task_cancelled_and_went_past_never_runs_again(give_up):
    calls = []

    async def body(steps):
        try:
            await give_up(steps.run("primary", hang, calls))
        except TimeoutError:
            await steps.run("fallback", calls.append, "fallback")
        await slowly()
        await steps.sleep("nap", 1)

    outcome = run(body).raise_if_failed()

    assert calls == ["primary", "fallback"]
    assert [(step.name, step.state) for step in outcome.steps[:2]] == [("primary", "failed"), ("fallback", "done")]


def test_cancelled_step_fails_as_both_kinds_of_timeout_on_replay():
    async def body(steps):
        try:
            async with asyncio.timeout(0.01 if current_context().attempt == 1 else 60):
                await steps.run("primary", hang, [])
        except TimeoutError as error:
            await steps.sleep("nap", 1)
            return isinstance(error, StepTimeout), str(error)

    assert run(body).raise_if_failed().result == (True, "step 'primary' was cancelled in an earlier attempt")


def test_loser_of_a_race_loses_again_on_replay():
    calls = []

    async def body(steps):
        slow, fast = map(asyncio.create_task, [steps.run("slow", hang, calls), steps.run("fast", slowly)])
        done, _ = await asyncio.wait([slow, fast], return_when=asyncio.FIRST_COMPLETED)
        slow.cancel()
        await asyncio.wait([slow])
        await steps.sleep("nap", 1)
        return done == {fast}

    assert (run(body).raise_if_failed().result, calls) == (True, ["primary"])


@pytest.mark.parametrize("parallel", [gather, task_group])
def test_cancelled_step_is_not_stored_if_its_timeout_fails_the_attempt(parallel):
    async def body(steps):
        room = asyncio.Semaphore()

        async def send(name):
            async with room:
                await with_timeout(steps.run(name, hang, []))

        await parallel(send("first"), send("second"))

    outcome = run(body)

    assert (outcome.state, outcome.error.kind, names(outcome)) == (JobState.RETRYING, "TimeoutError", [])


@pytest.fixture
def deadlines(monkeypatch):
    """The timeout in this dictionary passes while Redis answers the request of that class, once."""
    deadlines, answer = {}, MemorySteps.answer

    def answer_late(self, request, deliver, *, restart):
        if (deadline := deadlines.pop(type(request), None)) is None:
            return answer(self, request, deliver, restart=restart)
        loop = asyncio.get_running_loop()
        deadline.reschedule(0)
        return loop.call_later(0.001, lambda: loop.call_soon(answer, self, request, deliver))

    monkeypatch.setattr(MemorySteps, "answer", answer_late)
    return deadlines


@pytest.mark.parametrize("request_class", [step_requests.LoadSteps, step_requests.SaveStep])
@pytest.mark.parametrize("is_failure", [False, True])
def test_stored_outcome_reaches_the_task_although_its_timeout_passes_meanwhile(deadlines, request_class, is_failure):
    function = Mock(return_value="booked", side_effect=PermanentFailure("full") if is_failure else None)
    seen = []

    async def body(steps):
        try:
            async with asyncio.timeout(60) as deadline:
                if current_context().attempt == (1 if request_class is step_requests.SaveStep else 2):
                    deadlines[request_class] = deadline
                seen.append(await steps.run("book", function))
        except StepFailed as failure:
            seen.append(failure.message)
        await steps.sleep("nap", 1)

    run(body).raise_if_failed()

    assert (set(seen), function.call_count, deadlines) == ({"full" if is_failure else "booked"}, 1, {})


def test_wait_that_is_over_returns_although_a_timeout_passes_while_the_steps_are_loaded(deadlines):
    async def body(steps):
        async with asyncio.timeout(60) as deadline:
            if current_context().attempt == 3:
                deadlines[step_requests.LoadSteps] = deadline
            await steps.run("ask", slowly)
            return await steps.wait_for("answer")

    assert (run(body, steps={"answer": 42}).result, deadlines) == (42, {})


def test_timeout_that_passes_while_a_result_is_stored_stops_the_next_step(deadlines):
    second = Mock()

    async def body(steps):
        async with asyncio.timeout(60) as deadlines[step_requests.SaveStep]:
            await steps.run("first", slowly)
            await steps.run("second", second)

    outcome = run(body)

    assert (outcome.error.kind, names(outcome), second.called) == ("TimeoutError", ["first"], False)


def test_each_of_many_parallel_failures_runs_once():
    calls = []

    async def fail(number):
        calls.append(number)
        await slowly(PermanentFailure())

    async def body(steps):
        failures = await asyncio.gather(*(steps.run(f"send {n}", fail, n) for n in range(20)), return_exceptions=True)
        return [failure.step for failure in failures]

    assert run(body, max_attempts=1).result == [f"send {number}" for number in range(20)]
    assert calls == list(range(20))


def test_step_in_finally_runs_after_the_wait_and_causes_no_warning():
    def body(steps):
        try:
            steps.sleep("nap", 1)
        finally:
            steps.run("release", int)

    with capture_logs() as lines:
        outcome = run(body).raise_if_failed()

    assert (names(outcome), [line for line in lines if line["log_level"] == "warning"]) == (["nap", "release"], [])


def test_log_has_each_line_once_and_keeps_the_lines_of_a_replay_that_fails():
    def body(steps):
        ctx = current_context()
        ctx.log("start")
        steps.run("charge", ctx.log, "charging")
        ctx.log("charged")
        if ctx.attempt == 4:
            raise ValueError
        steps.sleep("nap", 1)
        ctx.log("awake")
        steps.run("ship", int)

    assert run(body).log == ("start", "charging", "charged", "awake", "charged")


# Results


class Colour(Enum):
    RED = "red"


class Size(StrEnum):
    LARGE = "large"


@dataclass
class Order:
    price: Decimal


def now() -> datetime:
    return datetime.now(UTC)


@pytest.mark.parametrize(
    ("result", "changed"),
    [
        ([datetime.now(UTC)], "datetime in result[0]"),
        ({uuid.uuid4(), Decimal(1)}, " in result[0] would arrive as plain JSON"),
        ({"prices": [Decimal("9.90")]}, "Decimal in result.prices[0]"),
        ([Order(Decimal(1))], "Order in result[0]"),
        ({7: "ada"}, "int in a key of result"),
        ([Colour.RED], "Colour in result[0]"),
        ([float("nan")], "float in result[0]"),
    ],
)
def test_value_that_changes_its_type_may_be_ignored_but_not_used(result, changed):
    used = run(lambda steps: str(steps.run("a", lambda: result)))

    assert (used.reason, changed in used.error.message) == ("bad_step", True)
    run(lambda steps: steps.run("a", lambda: result) is None).raise_if_failed()


@pytest.mark.parametrize("function", [now, lambda: Size.LARGE, lambda: {"a": (1, "2", None)}])
def test_value_that_keeps_its_meaning_causes_no_warning(function):
    run(lambda steps: steps.run("a", function)).raise_if_failed()


def test_task_may_ignore_a_result_that_cannot_be_stored():
    create = Mock(return_value=object())

    async def body(steps):
        await asyncio.gather(steps.run("create", create), steps.run("other", slowly))
        await steps.sleep("nap", 1)

    assert (run(body).state, create.call_count) == (JobState.COMPLETED, 1)


@pytest.mark.parametrize(
    "use",
    [bool, str, list, lambda row: row.id, lambda row: row["id"], lambda row: row == 1, lambda row: [row], double.job],
)
def test_any_use_of_a_result_that_cannot_be_stored_kills_the_job(use):
    outcome = run(lambda steps: use(steps.run("create", lambda: object())))

    assert (outcome.reason, names(outcome)) == ("bad_step", ["create"])
    assert "not JSON" in outcome.error.message
    assert "from_step" in outcome.error.message


@pytest.mark.parametrize("function", [lambda: (yield), lambda: map(print, "ab")])
def test_step_whose_code_has_not_run_is_not_finished(function):
    outcome = run(lambda steps: steps.run("send", function))

    assert (outcome.reason, names(outcome)) == ("bad_step", [])


def test_step_may_return_the_jobs_that_it_has_enqueued():
    def enqueue() -> list[JobRef]:
        return [JobRef("a", "mail", True, task=double)]

    assert run(lambda steps: steps.run("mail", enqueue)).raise_if_failed().result == [JobRef("a", "mail", True)]


# Changed code


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([3, 1, 2, 1], [30, 10, 20, 11]),
        ([5, 6, 7, 8], "has other jobs than it started"),
        ([1, 9, 1, 3], "has other jobs than it started"),
        ([3, 1, 2, 9], "has other jobs than it started"),
        ([1, 1, 1, 3], "has other jobs than it started"),
    ],
    ids=["reordered", "all items changed", "one replaced", "reordered and changed", "one job twice"],
)
def test_each_job_of_map_gets_the_result_of_its_own_child(later, expected):
    def body(steps):
        numbers = [1, 2, 1, 3] if current_context().attempt == 1 else later
        return [payment.cents for payment in steps.map("pay", map(double.job, numbers))]

    outcome = run(body, steps={"pay": [pay(10), pay(20), pay(11), pay(30)]})

    if isinstance(expected, list):
        assert outcome.result == expected
    else:
        assert outcome.reason == "bad_step"
        assert expected in outcome.error.message


def test_step_that_a_deploy_turns_into_a_child_does_not_run_again():
    def body(steps):
        if current_context().attempt == 1:
            steps.run("charge", pay, 1)
        steps.call("charge", double.job(1))

    outcome = run(body)

    assert (outcome.reason, outcome.children) == ("bad_step", ())
    assert "'charge' has already run with `run`" in outcome.error.message


# Signals


@pytest.mark.parametrize(
    ("annotation", "name"),
    [(Any, ""), (dict[str, Order | None], "dict[str, Order | None]"), (Literal["order.paid"], "Literal['order.paid']")],
)
def test_wait_names_its_type_without_modules(annotation, name):
    assert waits.signal("paid", annotation, 1, None).wait.value_type == name


@pytest.mark.parametrize(
    ("outcomes", "day"), [({"paid": 5}, 1), ({"day 1": StepTimeout, "day 2": StepTimeout, "paid": 5}, 3)]
)
def test_run_task_answers_a_wait_by_its_own_name_or_by_its_signal(outcomes, day):
    def body(steps):
        for day in (1, 2, 3):
            try:
                return day, steps.wait_for(f"day {day}", int, signal="paid")
            except StepTimeout:
                steps.run(f"remind {day}", int)

    assert run(body, steps=outcomes).raise_if_failed().result == (day, 5)


# Outcomes of run_task that cannot be stored

ENDLESS: list[object] = []
ENDLESS.append(ENDLESS)


class Unprintable(Exception):
    def __str__(self):
        raise LookupError("no text")


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("outcome", "error", "message"),
    [
        (Mock(), BadInput, r"'charge' needs a value that can be written as JSON \(Mock is not supported"),
        (Mock(spec=datetime), BadInput, "Mock is not supported"),
        (ENDLESS, BadInput, "recursion|Stack overflow"),
        ("\ud800", BadInput, "surrogates"),
        (Unprintable(), LookupError, "no text"),
    ],
    ids=["mock", "mock of a datetime", "endless", "surrogate", "unprintable"],
)
def test_run_task_raises_at_the_step_of_a_bad_outcome(outcome, error, message, is_async):
    calls = []

    def blocking(steps):
        for name in ("reserve", "charge", "ship"):
            steps.run(name, calls.append, name)

    async def awaiting(steps):
        await steps.run("reserve", calls.append, "reserve")
        await asyncio.gather(steps.run("charge", calls.append, "charge"), steps.run("pause", slowly))
        await steps.run("ship", calls.append, "ship")

    with pytest.raises(error, match=message):
        run(awaiting if is_async else blocking, steps={"charge": outcome})

    assert calls == ["reserve"]


@pytest.mark.parametrize(
    "wait",
    [
        lambda steps: steps.wait_for("a"),
        lambda steps: steps.approval("a", "Pay?"),
        lambda steps: steps.call("a", double.job(1)),
        lambda steps: steps.map("a", [double.job(1)]),
    ],
    ids=["wait_for", "approval", "call", "map"],
)
def test_run_task_raises_at_the_wait_of_a_bad_outcome(wait):
    with pytest.raises(BadInput, match="'a' needs"):
        run(wait, steps={"a": Mock()})


@pytest.mark.parametrize(
    "body",
    [
        lambda steps: 0,
        lambda steps: steps.run("count", int),
        lambda steps: steps.run("count", int) if current_context().attempt == 1 else 0,
    ],
    ids=["no step", "another step", "no step in the last attempt"],
)
def test_run_task_ignores_a_bad_outcome_that_no_step_uses(body):
    assert run(body, steps={"refund": Mock()}).raise_if_failed().result == 0
