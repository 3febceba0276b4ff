"""The result of a step follows the rules of payloads, and a refused type names its cure."""

from dataclasses import dataclass
from typing import Any, Self

import msgspec
import pytest
from pydantic import BaseModel, RootModel, field_validator

from leaseforge import Steps, task
from leaseforge.testing import run_task


class ToolCall(BaseModel):
    tool: str
    limit: int | None = None


class Answer(BaseModel):
    text: str


class LongAnswer(Answer):
    sources: list[str]


class Price(BaseModel):
    cents: int

    @field_validator("cents")
    @classmethod
    def from_euros(cls, value):
        return value * 100


@dataclass
class Paid:
    cents: int


@dataclass
class Refused:
    reason: str


class Sent(msgspec.Struct, tag=True): ...


class Bounced(msgspec.Struct, tag=True): ...


def run_step(value, annotation):
    """Returns the outcome of a task, and what it got from the step in each attempt."""
    seen = []

    def function():
        return value

    @task
    def workflow() -> None:
        steps = Steps()
        seen.append(steps.run("make", function))
        steps.sleep("pause", 1)

    function.__annotations__["return"] = annotation
    return run_task(workflow), seen


def test_unset_fields_stay_unset_in_every_attempt():
    _, seen = run_step([ToolCall(tool="a"), ToolCall(tool="b", limit=None)], list[ToolCall])

    expected = [{"tool": "a"}, {"tool": "b", "limit": None}]
    assert [[call.model_dump(exclude_unset=True) for call in calls] for calls in seen] == [expected] * 2


def test_result_without_an_annotation_has_all_fields():
    _, seen = run_step(ToolCall(tool="a"), Any)

    assert seen == [{"tool": "a", "limit": None}] * 2


def test_subclass_keeps_its_class_in_every_attempt():
    answer = LongAnswer(text="yes", sources=[])

    assert run_step(answer, Answer)[1] == [answer, answer]


@pytest.mark.parametrize(
    ("annotation", "cure"),
    [
        (list[Paid | Refused], "or `msgspec.Struct` with `tag=True`"),
        (Self, "write the name of the class"),
        (BaseModel, "name the class of your model"),
        ("Missing", "Import it"),
    ],
)
def test_unusable_annotation_counts_as_missing_and_names_its_cure(annotation, cure):
    def function(value) -> annotation:
        return value

    outcome = run_task(task(name="use")(lambda: len(Steps().run("make", function, [Paid(1)]))))

    assert run_step(Paid(1), annotation)[1] == [Paid(1), Paid(1)]
    assert (outcome.reason, cure in outcome.error.message) == ("bad_step", True)


@pytest.mark.parametrize(
    ("value", "annotation"),
    [(RootModel[ToolCall | Answer](Answer(text="yes")), RootModel[ToolCall | Answer]), (Bounced(), Sent | Bounced)],
)
def test_cure_of_a_union_works(value, annotation):
    _, seen = run_step(value, annotation)

    assert seen == [value, value]
