"""The search language."""

import random
from contextlib import suppress
from datetime import UTC, datetime
from uuid import uuid4

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leaseforge.model.errors import BadInput
from leaseforge.model.query import Condition, JobQuery, Term, parse_query, parse_stored_query
from leaseforge.model.ranges import UNBOUNDED, parse_range
from tests.support.generated_json import draw_text, write_string

DAY = 86_400_000
AWKWARD = st.text(" \n\"\\:-+aä1<.'\u201c\u201d\u2013OR", min_size=1, max_size=8)


@pytest.mark.parametrize(
    ("text", "conditions"),
    [
        ("  ", []),
        ("state:DLQ state:lease", [Condition("state", ("dead", "running"))]),
        ("state:Delayed", [Condition("state", ("scheduled", "retrying"))]),
        ("-state:delayed", [Condition("state", ("scheduled", "retrying"), is_negated=True)]),
        ("state:failed state:waiting", [Condition("state", ("dead", "ready", "held"))]),
        ("-state:Waiting", [Condition("state", ("ready", "held"), is_negated=True)]),
        ("was:waiting", [Condition("was", ("ready",))]),
        ("order:1 customer:a order:2", [Condition("tag", ("order:1", "order:2")), Condition("tag", ("customer:a",))]),
        ("tag:a +tag:b:c", [Condition("tag", ("a",)), Condition("tag", ("b:c",))]),
        (r'-error:"no \"x\" in C:\tmp"', [Condition("error", (r'no "x" in C:\tmp',), is_negated=True)]),
        ('4711 "a:b"', [Condition("", ("4711",)), Condition("", ("a:b",))]),
        ("priority:>1 priority:<5", [Condition("priority", (">1",)), Condition("priority", ("<5",))]),
    ],
)
def test_terms_are_grouped_into_conditions(text: str, conditions: list[Condition]) -> None:
    assert list(parse_query(text).conditions) == conditions


@pytest.mark.slow
@given(
    st.lists(
        st.builds(Term, st.sampled_from(["", "tag", "order"]), AWKWARD, st.sampled_from(["", "-", "+"])), max_size=4
    )
)
def test_the_text_of_a_query_gives_the_same_query(terms: list[Term]) -> None:
    query = JobQuery(tuple(terms))

    assert parse_query(str(query)) == parse_stored_query(str(query)) == query


@pytest.mark.slow
def test_any_text_is_read_or_refused_as_bad_input() -> None:
    rng = random.Random(1)
    pieces = [*" \n\"'\\:-+aA1<.\0\ud800\u0308\u2013\u201c\u201d\ufeff", " OR ", "2h", "..", "9999-12-31"]
    pieces += ["created:", "priority:", "id:", "State:", "tag:", "error:"]
    queries = []
    for _ in range(10_000):
        with suppress(BadInput):
            queries.append(parse_query("".join(rng.choices(pieces, k=rng.randrange(8)))))

    assert len(queries) > 1000
    for query in queries:
        assert parse_query(str(query)) == parse_stored_query(str(query)) == query


@pytest.mark.parametrize(
    ("typed", "clean"),
    [
        ("-type:\u201cping\u201d", "-type:ping"),
        ("\u2013type:ping \u2212error:'a b'", '-type:ping -error:"a b"'),
        ("tag:\u201ca b\u201d tag:'c d' \u201ee f\u201c", 'tag:"a b" tag:"c d" "e f"'),
        ("error:'can't connect' key:\u2018a\u2019", 'error:"can\'t connect" key:a'),
        ("name:O'Brien name:'t", 'name:"O\'Brien" name:"\'t"'),
        ("\ufeffstate:Failed\u00a0was:READY\r\n", "state:dead was:ready"),
        ("id:0192F3A4-0000-7000-8000-00000000000A", "id:0192f3a4-0000-7000-8000-00000000000a"),
        ("group:5D41402A7B9C03E1", "group:5d41402a7b9c03e1"),
        ('OR a "OR" b OR', '"OR" a "OR" b "OR"'),
    ],
)
def test_pasted_text_reads_like_clean_text(typed: str, clean: str) -> None:
    assert parse_query(typed) == parse_stored_query(clean)


def test_a_stored_query_keeps_its_meaning() -> None:
    assert parse_stored_query("a OR error:'b'").terms == (Term("", "a"), Term("", "OR"), Term("error", "'b'"))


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
        ("a OR b", "OR is not supported: repeat a name"),
        ("type:a and tag:b", "AND is not supported"),
        ("NOT type:a", "write a minus"),
        ("created:2026", "such as 2h"),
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
        ("48H", (8 * DAY, UNBOUNDED)),
        ("1440min", (9 * DAY, UNBOUNDED)),
        ("19700102", (DAY, 2 * DAY - 1)),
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


@pytest.mark.parametrize(
    ("text", "has_deleted"),
    [
        ("family:child", False),
        ("family:child state:deleted", True),
        ("family:00000000-0000-4000-8000-000000000000", True),
    ],
)
def test_children_of_all_steps_include_deleted_jobs_only_on_request(text: str, has_deleted: bool) -> None:
    assert ("deleted" in parse_query(text).states) is has_deleted


def test_a_member_that_is_pasted_from_json_has_the_value_that_a_parser_reads(chance):
    for _ in range(300):
        # The value of a search field is printable.
        value = "".join(filter(str.isprintable, f"x{draw_text(chance)}x"))

        assert parse_query(f'"customer": {write_string(chance, value)},').terms == (Term("customer", value),)


@pytest.mark.parametrize("value", [r"C:\temp\new", r"CORP\ada", r"\ud83d"])
def test_a_member_that_is_typed_without_escapes_keeps_its_backslashes(value):
    assert parse_query(f'"path": "{value}"').terms == (Term("path", value),)
