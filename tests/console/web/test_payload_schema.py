"""The check of a payload against the schema that its task publishes."""

import json
import socket
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from typing import Annotated, Literal, NamedTuple

import msgspec
import pydantic
import pytest

from leaseforge import Context, task
from leaseforge.values.payloads import json_schema
from leaseforge_console.web import payload_schema
from leaseforge_console.web.payload_schema import find_mismatches

DATE = "must be a date, as in 2027-03-14"
TIME = "must be a date and time, as in 2027-03-14T09:30:00Z"


@dataclass
class Period:
    since: datetime
    until: date | None = None


class Slot(NamedTuple):
    name: str
    start: time


class Add(msgspec.Struct, tag=True):
    left: Add | Negate | int
    note: str = ""


class Negate(msgspec.Struct, tag=True):
    left: Add | Negate | int
    note: datetime | None = None


class Price(pydantic.BaseModel):
    amount: Decimal
    shipping: Annotated[float, pydantic.Field(multiple_of=0.01)] = 0
    unit: Annotated[str, pydantic.Field(pattern=r"^\p{Lu}+$")] = "EUR"
    taxes: dict[Annotated[str, pydantic.Field(pattern="^[A-Z]")], int] = {}


def check(annotation, payload):
    return [str(each) for each in find_mismatches(json_schema(annotation), json.dumps(payload).encode())]


@pytest.mark.parametrize(
    ("annotation", "payload", "expected"),
    [
        (Period, {"since": "2027-03-14T09:30:00", "until": None}, []),
        (Period, {}, ["since is required"]),
        (Period, {"since": "14.03.2027", "until": "2027-02-30"}, [f"since {TIME}", f"until {DATE}"]),
        (Period, {"since": "2027-03-14T09:30:00Z", "until": 3}, ["until must be text"]),
        (dict[str, list[Period | None]], {"a": [None, {"since": "14.03.2027"}]}, [f"a[1].since {TIME}"]),
        (tuple[int, datetime], [1, "noon"], [f"[1] {TIME}"]),
        (tuple[int], [1, 2], ["the payload must have 1 or fewer items", "the payload must have 1 item at most"]),
        (Slot, ["a", "noon"], ["[1] must be a time, as in 09:30:00Z"]),
        (Add | Negate, {"type": "Add", "left": 1, "note": "noon"}, []),
        (Add | Negate, {"type": "Add", "left": {"type": "Negate", "left": 1, "note": "x"}}, [f"left.note {TIME}"]),
        (Add | Negate, {"type": "Other"}, ["the payload has none of the allowed forms"]),
        (int, 1.0, ["the payload must be a whole number"]),
        (list[Decimal | None], [12.5, 12, "12.50", None, True], ["[4] must be text"]),
        (set[int], [1, 1], []),
        (Literal["a", "b"], "c", ['the payload must be one of "a", "b"']),
        (Annotated[int, msgspec.Meta(ge=1)], 0, ["the payload must be 1 at least"]),
        (Annotated[int, msgspec.Meta(le=10**12)], 10**30, ["the payload must be 1,000,000,000,000 at most"]),
        (Annotated[str, msgspec.Meta(min_length=3)], "ab", ["the payload must be 3 characters at least"]),
        (Annotated[str, msgspec.Meta(max_length=1)], "ab", ["the payload must be 1 characters at most"]),
        (Annotated[int, msgspec.Meta(multiple_of=5)], 7, ["the payload must be a multiple of 5"]),
        (Price, {"amount": 1, "shipping": 19.99}, []),
        (dict[Literal["a"], int], {"b": 1}, ["the payload has a name that is not allowed"]),
        (Price, {"amount": "1.50", "unit": "\N{GREEK CAPITAL LETTER OMEGA}"}, []),
        (Price, {"amount": 1, "unit": "eur"}, [r"unit must match the pattern ^\p{Lu}+$"]),
        (Price, {"amount": 1, "taxes": {"VAT": "x"}}, ["taxes.VAT must be a whole number"]),
        (dict[str, dict[str, int]], {"password": {"hunter2": "x"}}, ["password must be a whole number"]),
    ],
)
def test_an_error_names_the_path_and_the_rule(annotation, payload, expected):
    assert check(annotation, payload) == expected


def test_no_payload_fits_exactly_the_tasks_that_run_without_one():
    def needs_name(name: str) -> None: ...
    def has_defaults(name: str = "") -> None: ...
    def needs_dict(ctx: Context, payload: dict[str, int]) -> None: ...
    def has_default(ctx: Context, payload: Slot = Slot("a", time())) -> None: ...  # noqa: B008

    tasks = [task(function) for function in (needs_name, has_defaults, needs_dict, has_default)]
    for each in tasks:
        each.prepare()

    found = [list(map(str, find_mismatches(each.payload_schema, b"null"))) for each in tasks]

    assert found == [["name is required"], [], ["the payload must be an object"], []]
    assert find_mismatches(tasks[0].payload_schema, b'{"name": "a", "$leaseforge": {}}') == []


@pytest.mark.parametrize(
    ("payload", "expected"), [(b"[1e999]", "has a number that is too large"), (b"\x00", "must be JSON")]
)
def test_a_payload_that_a_worker_cannot_read_is_refused(payload, expected):
    assert [each.rule for each in find_mismatches(b"{}", payload)] == [expected]


@pytest.mark.parametrize(
    "published",
    [b"nonsense", b"7", b'{"type": "x"}', b'{"pattern": "("}', b'{"$ref": "#"}', b'{"$ref": "http://127.0.0.1:9/s"}'],
)
def test_a_schema_that_cannot_be_used_refuses_and_fetches_nothing(published, monkeypatch):
    calls = []

    def refuse(*arguments):
        calls.append(arguments)
        raise OSError

    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    monkeypatch.setattr(socket.socket, "connect", refuse)

    assert (find_mismatches(published, b'"text"'), calls) == ([], [])


def test_a_deep_tree_of_unions_is_checked():
    tree = "x"
    for _ in range(40):
        tree = {"type": "Negate", "left": tree}

    assert check(Add | Negate, tree) == [f"{'.'.join(['left'] * 40)} must be a whole number"]


def test_a_pattern_that_backtracks_is_stopped(monkeypatch):
    monkeypatch.setattr(payload_schema, "MAX_CHECK_S", 0.05)

    assert check(Annotated[str, msgspec.Meta(pattern="^(a|aa)+$")], "a" * 99 + "!") == [
        "the payload takes too long to check"
    ]
