"""What an operator types into the dialog of a signal."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntFlag
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, NewType, Optional
from uuid import UUID

import msgspec
import pydantic
import pytest

from leaseforge.model.errors import BadInput
from leaseforge.model.steps import Step, StepKind, StepState
from leaseforge.steps import waits
from leaseforge.values import payloads
from leaseforge_console.steps.signals import describe_field, read_signal

ID = "8f3b0c52-6d0e-4b7b-9d0c-2f6d1b7f3c11"
Choice = Literal["yes", "no"]


class Size(Enum):
    SMALL = "s"
    LARGE = "l"


class Carrier(Enum):
    DHL = "dhl"

    @staticmethod
    def _missing_(value):
        return Carrier.DHL if value == "DHL" else None


class Rights(IntFlag):
    READ = 1
    WRITE = 2


@dataclass
class Parcel:
    id: int
    size: Size = Size.SMALL
    inner: "Parcel | None" = None


class Paid(msgspec.Struct, tag=True, rename="camel"):
    paid_on: date


class Refused(msgspec.Struct, tag=True):
    pass


class Point(NamedTuple):
    x: int


class Person(pydantic.BaseModel):
    age: int


def wait_for(annotation, *, has_shape=True):
    """The step that a worker stores. Earlier releases store no shape."""
    wait = waits.signal("paid", annotation, 1, None).wait
    shape = wait.value_shape if has_shape else ""
    return Step(
        1, StepKind.SIGNAL, "paid", StepState.WAITING, datetime.now(UTC), value_type=wait.value_type, value_shape=shape
    )


@pytest.mark.parametrize("has_shape", [True, False])
@pytest.mark.parametrize(
    ("annotation", "typed", "received"),
    [
        (str, " DHL-1\n", "DHL-1"),
        (str, "12345", "12345"),
        (str, "True", "True"),
        (bool, "True", True),
        (bool, " FALSE ", False),
        (int | None, "None", None),
        (str, '"DHL-1"', "DHL-1"),
        (str, "{not json", "{not json"),
        (str | None, '"A" street', '"A" street'),
        (str | None, "", None),
        (float, "7", 7),
        (list[int] | int, "7", 7),
        (Any, "", None),
        (Choice, "yes", "yes"),
        (Choice, "'no'", "no"),
        (Choice, "\u201cno\u201d", "no"),
        (Literal["1", 2], "1", "1"),
        (Optional[Choice], "", None),  # noqa: UP045
        (datetime, "2030-01-31T18:00:00Z", datetime(2030, 1, 31, 18, tzinfo=UTC)),
        (date | None, "2030-01-31", date(2030, 1, 31)),
        (timedelta, "PT90M", timedelta(minutes=90)),
        (Decimal, "49.90", Decimal("49.90")),
        (UUID, ID.upper(), UUID(ID)),
        (Size, '"l"', Size.LARGE),
        (Rights, "3", Rights.READ | Rights.WRITE),
        (list[Parcel], '[{"id": 1, "other": 2}]', [Parcel(1)]),
        (Parcel | None, "", None),
        (Paid | Refused, '{"type": "Paid", "paidOn": "2030-01-31"}', Paid(date(2030, 1, 31))),
        (Point, "[1]", Point(1)),
        (Person, '{"age": "7"}', Person(age=7)),
        (pydantic.RootModel[int], "7", pydantic.RootModel[int](7)),
        (dict[int, bytes], '{"1": "YQ=="}', {1: b"a"}),
    ],
)
def test_the_task_receives_the_typed_value(annotation, typed, received, has_shape):
    value = read_signal(typed, wait_for(annotation, has_shape=has_shape))

    assert payloads.decoder(annotation)(value) == received


@pytest.mark.parametrize(
    ("annotation", "typed", "received"),
    [
        (Size, "l", Size.LARGE),
        (Carrier, "DHL", Carrier.DHL),
        (Path, "/a", Path("/a")),
        (NewType("Sku", str), "A-1", "A-1"),
    ],
)
def test_a_class_that_is_sent_as_text_needs_no_quotes(annotation, typed, received):
    assert payloads.decoder(annotation)(read_signal(typed, wait_for(annotation))) == received


@pytest.mark.parametrize("has_shape", [True, False])
@pytest.mark.parametrize(
    ("annotation", "typed", "error"),
    [
        (str, "", "Enter a value. The task expects str"),
        (int, '"7"', "expects int"),
        (Choice, '"Yes"', "expects Literal"),
        (Choice, "Yes", "'yes'"),
        (datetime, '"2030-01-31 18:00"', "such as 2030-01-31T18:00:00"),
        (date, "31.01.2030", "such as 2030-01-31"),
        (Decimal, '"49,90"', "such as 49.90"),
        (Decimal | None, "49,90", "such as 49.90"),
        (UUID, ID[:8], "expects UUID"),
        (list[date], '["soon"]', r"at `\$\[0\]`"),
        (list[Parcel], "{}", "expects list"),
        (Parcel, "", "Enter a value"),
        (Parcel, "null", "expects Parcel"),
        (Parcel, "DHL-1", "text in double quotes"),
        (Paid | Refused, "", "Enter a value"),
        (str, "x" * 262_144, "at most 262,144 bytes"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_value_that_would_kill_the_job_is_refused(annotation, typed, error, has_shape):
    with pytest.raises(BadInput, match=error):
        read_signal(typed, wait_for(annotation, has_shape=has_shape))


@pytest.mark.parametrize(
    ("annotation", "typed", "error"),
    [
        (Size, '"large"', r"Size: Literal\['s', 'l'\]"),
        (Parcel, '{"Id": 1}', "missing required field `id`"),
        (Parcel, '{"id": 1, "inner": {"id": 2, "size": "xl"}}', r"at `\$.inner.size`"),
        (Paid, '{"paid_on": "2030-01-31"}', "missing required field `paidOn`"),
        (Person, "{}", "missing required field `age`"),
        (Point, "{}", "expects Point"),
        (Annotated[int, msgspec.Meta(gt=0)], "0", r"int\(gt=0\)"),
        (Annotated[datetime, msgspec.Meta(tz=True)], "2030-01-31T18:00:00", r"\+01:00"),
        (Literal[tuple(f"choice-{number}" for number in range(40))], "other", "choice-39"),
    ],
)
def test_the_members_of_a_class_are_checked(annotation, typed, error):
    with pytest.raises(BadInput, match=error):
        read_signal(typed, wait_for(annotation))


@pytest.mark.parametrize("name", ["Literal['cut", "__import__('os').getpid()", "list[" * 99, "int(a=1)", "5", "\0"])
def test_an_unreadable_type_takes_any_json(name):
    step = Step(1, StepKind.SIGNAL, "paid", StepState.WAITING, datetime.now(UTC), value_type=name)

    assert read_signal("7", step) == b"7"


@pytest.mark.parametrize(
    ("annotation", "hint", "is_json"),
    [
        (str, "The task expects str. Quotes are optional.", False),
        (
            date | None,
            "The task expects date | None, such as 2030-01-31. Quotes are optional. Leave empty for null.",
            False,
        ),
        (Paid, "The task expects Paid: {'paidOn': date}. Put text in double quotes.", True),
        (Any, "Put text in double quotes. Leave empty for null.", True),
    ],
)
def test_the_field_says_what_to_type(annotation, hint, is_json):
    field = describe_field([wait_for(annotation)])

    assert (field.hint, field.is_json) == (hint, is_json)


@pytest.mark.parametrize("annotation", [Carrier, Rights, pydantic.RootModel[int]])
def test_an_empty_field_is_refused_for_a_class_that_checks_its_own_values(annotation):
    with pytest.raises(BadInput, match="Enter a value"):
        read_signal("", wait_for(annotation))


@pytest.mark.parametrize(
    ("annotation", "received"),
    [
        (bool | None, {"True": True, "False": False, "None": None}),
        (Choice, {"yes": "yes", "no": "no"}),
        (Size, {"s": Size.SMALL, "l": Size.LARGE}),
        (bool | str, {}),
    ],
)
def test_booleans_and_choices_are_selected(annotation, received):
    step, decode = wait_for(annotation), payloads.decoder(annotation)

    options = describe_field([step]).options or []

    assert {label: decode(read_signal(value, step)) for value, label in options[1:]} == received
