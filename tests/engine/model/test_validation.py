"""What a producer may ask for, and what is refused with the field's name before anything is sent."""

import uuid
from dataclasses import dataclass, replace
from typing import Any

import msgspec
import pytest

from leaseforge.model import limits
from leaseforge.model.errors import BadInput, PayloadTooLarge
from leaseforge.model.job_request import AttemptLimits, NewJob
from leaseforge.model.names import is_job_id
from leaseforge.model.validation import BYTES, JSON, check_job, new_job, plain_job
from tests.engine.model.test_options import UNSEEN, WRITTEN


@dataclass
class Order:
    number: int


def of_kind(value: object) -> str:
    """A name that is the same in each run: several processes share the tests by their names."""
    return value if isinstance(value, str) and value.isidentifier() and len(value) < 30 else type(value).__name__


@pytest.mark.parametrize(
    ("payload", "body", "content_type"),
    [
        (None, b"null", JSON),
        ({"a": [1, 2.5, "é", None, True]}, '{"a":[1,2.5,"é",null,true]}'.encode(), JSON),
        (Order(7), b'{"number":7}', JSON),
        (2**63, b"9223372036854775808", JSON),
        ("", b'""', JSON),
        (b"", b"", BYTES),
        (b"\x00\xff", b"\x00\xff", BYTES),
        (bytearray(b"x"), b"x", BYTES),
        (memoryview(b"x"), b"x", BYTES),
        (msgspec.Raw(b'{"kept": "as it is" }'), b'{"kept": "as it is" }', JSON),
    ],
    ids=of_kind,
)
def test_bytes_stay_unchanged_and_other_payloads_become_json(payload: Any, body: bytes, content_type: str) -> None:
    job = new_job("work", payload)

    assert (job.payload, job.content_type) == (body, content_type)


def test_a_job_gets_an_id_of_its_own() -> None:
    first, second = new_job("work"), new_job("work")

    assert first.id != second.id
    assert uuid.UUID(first.id).version == 4
    assert (first.queue, first.priority, first.options) == ("default", 0, AttemptLimits())


@pytest.mark.parametrize("name", ["😀" * 32, *WRITTEN], ids=of_kind)
def test_a_type_within_its_limits_is_accepted(name: str) -> None:
    job = new_job(name)

    assert check_job(job) is job


NEVER = object()


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *(("type", text) for text in ("", "a\nb", "\x7f", "\ud800", "x" * (limits.MAX_TYPE_BYTES + 1), "é" * 65, None)),
        *(("type", text) for text in UNSEEN),
        ("payload", float("nan")),
        ("payload", {"deep": [{"er": (1, float("-inf"))}]}),
        ("payload", {"text": "\ud800"}),
        ("payload", NEVER),
        ("payload", {(1, 2): 3}),
    ],
    ids=of_kind,
)
def test_an_invalid_value_names_its_field(field: str, value: Any) -> None:
    with pytest.raises(BadInput) as refused:
        new_job(**{"type": "work", field: value})

    assert [problem.field for problem in refused.value.problems] == [field]


def test_too_deeply_nested_json_is_refused() -> None:
    nested: list[Any] = []
    for _ in range(100_000):
        nested = [nested]

    with pytest.raises(BadInput, match="payload"):
        new_job("work", nested)
    while nested:  # taken apart by hand: freeing it recursively is what Python cannot do either
        nested = nested.pop()


@pytest.mark.parametrize(
    "payload", [bytes(limits.MAX_PAYLOAD_BYTES), "x" * (limits.MAX_PAYLOAD_BYTES - 2)], ids=["bytes", "text"]
)
def test_a_payload_of_exactly_the_limit_is_accepted(payload: Any) -> None:
    assert len(new_job("work", payload).payload) == limits.MAX_PAYLOAD_BYTES


@pytest.mark.parametrize(
    "payload", [bytes(limits.MAX_PAYLOAD_BYTES + 1), "x" * (limits.MAX_PAYLOAD_BYTES - 1)], ids=["bytes", "text"]
)
def test_a_payload_over_the_limit_is_refused_with_its_size(payload: Any) -> None:
    with pytest.raises(PayloadTooLarge, match="at most 1,048,576 bytes, not 1,048,577"):
        new_job("work", payload)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("payload", "text"),
        ("tags", "a"),
        ("options", AttemptLimits(backoff_base_ms="soon")),  # type: ignore[arg-type]  # what a careless caller does
        ("traceparent", "x"),
        ("id", "x"),
    ],
    ids=of_kind,
)
def test_a_request_put_together_by_hand_is_checked_too(field: str, value: Any) -> None:
    job = replace(NewJob(id=str(uuid.uuid4()), type="work", payload=b""), **{field: value})

    with pytest.raises(BadInput):
        check_job(job)


@pytest.mark.parametrize("text", ["", "x", "0" * 36, None, 7, "{00000000-0000-0000-0000-000000000000}"])
def test_a_job_id_is_a_lower_case_uuid(text: object) -> None:
    assert not is_job_id(text)


@pytest.mark.parametrize("end", ["", "A", "g", "-", "00", "0\n", "\N{ARABIC-INDIC DIGIT ZERO}", "\ud800"], ids=ascii)
def test_a_job_id_has_only_hex_digits_between_its_hyphens(end: str) -> None:
    start = "01234567-89ab-cdef-0123-456789abcde"

    assert is_job_id(start + "f")
    assert not is_job_id(start + end)


def test_options_are_stored_compactly_and_read_back() -> None:
    options = AttemptLimits(3, 5000, 10, 20)

    assert AttemptLimits.decode(options.encode()) == options
    assert AttemptLimits().encode() == ""
    assert (
        AttemptLimits.decode(None)
        == AttemptLimits.decode(b"\xff")
        == AttemptLimits.decode('{"m":"x"}')
        == AttemptLimits()
    )


def test_generated_ids_are_distinct_uuids_of_version_4() -> None:
    ids = {uuid.UUID(new_job("work").id) for _ in range(100)}

    assert [job_id.version for job_id in ids] == [4] * 100


@pytest.mark.parametrize(("field", "value"), [("priority", True), ("priority", 1.0), ("queue", ["a"]), ("type", "")])
def test_a_job_that_is_changed_after_its_check_is_refused(field: str, value: Any) -> None:
    job = new_job("work", priority=1)
    setattr(job, field, value)

    with pytest.raises(BadInput, match=field):
        check_job(job)


@pytest.mark.parametrize("payload", [None, {"a": 1}, b"raw", msgspec.Raw(b"1")], ids=of_kind)
def test_plain_job_creates_the_same_job_as_new_job(payload: object) -> None:
    job = plain_job("work", payload, "mail", 3)

    assert job == new_job("work", payload, queue="mail", priority=3, id=job.id)


@pytest.mark.parametrize(
    "invalid",
    [{"type": ""}, {"queue": ["mail"]}, {"priority": False}, {"payload": b"x" * (limits.MAX_PAYLOAD_BYTES + 1)}],
)
def test_plain_job_raises_the_same_error_as_new_job(invalid: dict[str, Any]) -> None:
    arguments: dict[str, Any] = {"type": "work", "payload": None, "queue": "mail", "priority": 0} | invalid
    with pytest.raises(BadInput) as expected:
        new_job(**arguments)

    with pytest.raises(expected.type) as raised:
        plain_job(**arguments)

    assert raised.value.problems == expected.value.problems


@pytest.mark.parametrize("typed", ["echo ", "  echo"])
def test_spaces_around_a_type_are_removed(typed):
    assert new_job(typed).type == plain_job(typed, None, "mail", 0).type == "echo"
