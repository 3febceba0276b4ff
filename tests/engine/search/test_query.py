"""The search language."""

from contextlib import suppress
from datetime import UTC, datetime
from uuid import uuid4

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leaseforge.errors import BadInput
from leaseforge.search.query import Condition, JobQuery, Term, parse_query
from leaseforge.search.ranges import UNBOUNDED, parse_range

DAY = 86_400_000
AWKWARD = st.text(' \n"\\:-+aä1<.', min_size=1, max_size=8)


@pytest.mark.parametrize(
    ("text", "conditions"),
    [
        ("  ", []),
        ("state:failed state:waiting", [Condition("state", ("dead", "ready"))]),
        ("order:1 customer:a order:2", [Condition("tag", ("order:1", "order:2")), Condition("tag", ("customer:a",))]),
        ("tag:a +tag:b:c", [Condition("tag", ("a",)), Condition("tag", ("b:c",))]),
        (r'-error:"no \"x\" in C:\tmp"', [Condition("error", (r'no "x" in C:\tmp',), is_negated=True)]),
        ('4711 "a:b"', [Condition("", ("4711",)), Condition("", ("a:b",))]),
        ("priority:>1 priority:<5", [Condition("priority", (">1",)), Condition("priority", ("<5",))]),
    ],
)
def test_terms_are_grouped_into_conditions(text: str, conditions: list[Condition]) -> None:
    assert list(parse_query(text).conditions) == conditions


@given(
    st.lists(
        st.builds(Term, st.sampled_from(["", "tag", "order"]), AWKWARD, st.sampled_from(["", "-", "+"])), max_size=4
    )
)
def test_the_text_of_a_query_gives_the_same_query(terms: list[Term]) -> None:
    query = JobQuery(tuple(terms))

    assert parse_query(str(query)) == query


@given(st.sampled_from(["", "created:", "priority:", "id:"]), AWKWARD)
def test_any_text_is_read_or_refused_as_bad_input(name: str, text: str) -> None:
    with suppress(BadInput):
        parse_query(name + text)


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ('error:"open', "put quotes around a whole value"),
        ("type:", "1 to 128 bytes"),
        ("tag:" + "x" * 65, "1 to 64 bytes"),
        ("error:\ud800", "must be text"),
        ("state:broken", "must be one of scheduled"),
        ("queue:a/b", "A-Z a-z"),
        ("id:12", "UUID"),
        ("priority:1.5", "such as 5"),
        ("created:>2h", "<-7d"),
        ("a " * 33, "at most 32 terms"),
        pytest.param("a" * 70_000, "at most 65,536 characters", id="long"),
    ],
)
def test_an_invalid_query_is_refused_with_advice(text: str, advice: str) -> None:
    with pytest.raises(BadInput, match=advice) as refused:
        parse_query(text)
    assert [problem.field for problem in refused.value.problems] == ["q"]


def test_a_query_holds_a_thousand_ids_and_no_more() -> None:
    query = JobQuery().narrow(id=[str(uuid4()) for _ in range(1000)])

    assert parse_query(str(query)) == query
    with pytest.raises(BadInput, match="at most 1,000"):
        parse_query(f"{query} id:{uuid4()}")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2d", (8 * DAY, UNBOUNDED)),
        ("<-2d", (-UNBOUNDED, 8 * DAY - 1)),
        ("1970-01-02", (DAY, 2 * DAY - 1)),
        (">1970-01-02", (2 * DAY, UNBOUNDED)),
        ("<=1970-01-02T01:00+01:00", (-UNBOUNDED, DAY)),
        ("1970-01-02..-24h", (DAY, 9 * DAY)),
    ],
)
def test_a_time_is_a_range_of_milliseconds(text: str, expected: tuple[int, int]) -> None:
    assert parse_range("created", text, now_ms=10 * DAY) == expected


def test_between_includes_the_start_and_excludes_the_end() -> None:
    query = JobQuery().between("created", 1, datetime(2026, 3, 1, tzinfo=UTC))

    assert str(query) == "created:>=1970-01-01T00:00:00.001Z created:<2026-03-01T00:00:00Z"
    with pytest.raises(BadInput, match="created"):
        query.between("created", 2**60, None)
