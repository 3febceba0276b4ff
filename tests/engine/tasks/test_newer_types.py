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
    a: int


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


def test_values_of_a_t_string_are_masked():
    word = "hunter2"

    assert word not in redacted_text(str(t"login password={word}"))


@pytest.mark.parametrize("cls", [Open, StillOpen])
def test_typed_dict_keeps_its_extra_items(cls):
    @task
    def count(values: cls):
        return len(values)

    with pytest.warns(UserWarning, match="extra_items"):
        assert run_task(count.job({"a": 1, "b": 2, "c": 3})).result == 3


def test_alias_may_name_continue():
    @task
    def quote() -> Price:
        return Decimal("9.99")

    assert result_of(quote.job()) == Decimal("9.99")


def test_step_with_a_recursive_alias_is_refused_before_it_runs():
    def load() -> Json:
        raise AssertionError("it must not run")

    @task
    def flow():
        Steps().run("load", load)

    assert run_task(flow.job()).reason == "bad_step"
