"""Frozen dictionaries, open TypedDicts, t-strings and the statement `type`, in arguments, results and logs."""

from decimal import Decimal
from typing import Any, TypedDict

import pytest

from leaseforge import BadInput, Continue, Steps, TaskError, task
from leaseforge.common.redaction import redacted_text
from leaseforge.testing import EagerClient, run_task

type Json = dict[str, Json] | list[Json] | str | int | None
type Price = Decimal | Continue


class Open(TypedDict, extra_items=int):
    a: Decimal


class StillOpen(Open):
    b: int


@task
def untyped(values: dict[str, Any]):
    return values


@task
def typed(values: frozendict[str, Decimal]) -> bool:
    return values == frozendict(price=Decimal("9.99"))


def result_of(job):
    client = EagerClient()
    return client.result(client.enqueue(job))


def test_frozendict_arrives_like_a_dict():
    assert run_task(untyped.job(frozendict(a=frozendict(b=1)))).result == {"a": {"b": 1}}
    assert run_task(typed.job(frozendict(price=Decimal("9.99")))).result is True


@pytest.mark.parametrize(("value", "message"), [(Decimal("9.99"), "Decimal arrives as str"), (float("nan"), "NaN")])
def test_value_in_a_frozendict_is_refused_if_it_would_change(value, message):
    with pytest.raises(BadInput, match=message):
        untyped.job(frozendict(price=value))


def test_result_in_a_frozendict_does_not_change_in_silence():
    @task
    def quote() -> dict:
        return frozendict(price=Decimal("9.99"))

    with pytest.raises(TaskError):
        result_of(quote.job())


def test_secret_frozendict_is_masked_whole():
    text = repr({"credentials": frozendict(db=frozendict(user=frozendict(a=1)), key="hunter2"), "port": 1})

    assert redacted_text(text) == "{'credentials': [masked], 'port': 1}"


@pytest.mark.parametrize("word", ["hunter2", ["a", "hunter2"], 123456])
def test_values_of_a_t_string_are_masked(word):
    assert "Interpolation([masked], 'word'" in redacted_text(str(t"login password={word}"))
    assert "Interpolation([masked], 'word'" in redacted_text(repr(t"{word}".interpolations))


def test_text_of_a_cut_interpolation_is_masked():
    assert "hunter2" not in redacted_text(repr(t"{'hunter2' * 40}".interpolations[0])[:60])


@pytest.mark.parametrize("text", ["CubicInterpolation('price')", "fit Interpolation(3) failed for order 77"])
def test_other_interpolations_are_shown(text):
    assert redacted_text(text) == text


@pytest.mark.parametrize(("cls", "named"), [(Open, {"a": Decimal(1)}), (StillOpen, {"a": Decimal(1), "b": 2})])
def test_typed_dict_is_refused_only_if_it_would_lose_extra_items(cls, named):
    @task
    def double(rows: list[cls]) -> Decimal:
        return rows[0]["a"] * 2

    assert run_task(double.job([named])).result == Decimal(2)
    for row in (named, named | {"a": "1"}):
        with pytest.raises(BadInput, match="extra_items"):
            double.job([row | {"c": 3}])


def test_alias_may_name_continue():
    @task
    def quote() -> Price:
        return Decimal("9.99")

    assert result_of(quote.job()) == Decimal("9.99")


def test_step_with_a_recursive_alias_returns_plain_json():
    def load() -> Json:
        return {"a": [1]}

    @task
    def flow():
        return Steps().run("load", load)

    assert run_task(flow.job()).result == {"a": [1]}
