"""Pydantic's constraints, validators, types and unions apply wherever an annotation has them. So do sentinels."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import date
from enum import Enum
from typing import Annotated, Any, Literal, TypedDict
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest
from annotated_types import Gt, MaxLen
from pydantic import (
    UUID4,
    AfterValidator,
    BaseModel,
    BeforeValidator,
    Field,
    HttpUrl,
    PositiveInt,
    SecretStr,
    SkipValidation,
)
from pydantic_core import core_schema

from leaseforge import BadInput, JobRef, Steps, TaskError, task
from leaseforge.tasks.by_name import describe_task
from leaseforge.tasks.registry import Registry
from leaseforge.testing import EagerClient, run_task
from leaseforge.values.value_shapes import read_shape, write_shape
from tests.engine.values.test_values import DAY, REFUSED, as_argument, as_result, as_signal, as_step, by_name

UNCHANGED = sentinel("UNCHANGED")
type Cents = PositiveInt
type Maybe[T] = T | UNCHANGED
Lower = Annotated[str, AfterValidator(str.lower)]


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    photo: bytes = b""


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"


@dataclass
class Line:
    cents: PositiveInt


class Row(TypedDict):
    cents: Cents


@pydantic.dataclasses.dataclass
class Checked:
    cents: int = Field(gt=0)


@pydantic.dataclasses.dataclass
class Upload:
    content: bytes
    pages: PositiveInt = 1


@pydantic.dataclasses.dataclass
class Ticket:
    id: UUID = field(init=False, default_factory=uuid4)


@dataclass
class Payment:
    cents: PositiveInt
    id: UUID = field(init=False, default_factory=uuid4)


@dataclass
class Receipt:
    email: Lower
    id: UUID = field(init=False, default_factory=uuid4)


@pydantic.dataclasses.dataclass(config={"extra": "forbid"})
class Scan:
    content: Annotated[bytes, MaxLen(4)]
    day: SkipValidation[date]
    ticket: Ticket

    def __post_init__(self):
        assert self.content.startswith(b"%")


@pydantic.dataclasses.dataclass
class Reminder:
    email: Lower
    day: SkipValidation[date]


class Size(BaseModel):
    count: int = Field(le=4)


@pydantic.dataclasses.dataclass
class Attachment:
    content: bytes

    def __post_init__(self):
        Size(count=len(self.content))


@pydantic.dataclasses.dataclass
class Invoice:
    pdf: bytes
    cents: Annotated[int, BeforeValidator(lambda euros: euros * 100), Field(le=10_000)]


class Point(msgspec.Struct):
    x: int


@pydantic.dataclasses.dataclass(config={"arbitrary_types_allowed": True})
class Route:
    start: Point


class Level(Enum):
    HIGH = 1

    @classmethod
    def __get_pydantic_core_schema__(cls, _source, _handler):
        return core_schema.no_info_after_validator_function(cls.__getitem__, core_schema.str_schema())


class Packed(msgspec.Struct):
    cents: PositiveInt


def taking(annotation, **options):
    def run(value: annotation):
        return repr(value)

    return task(**options)(run)


@pytest.mark.parametrize(
    ("annotation", "valid", "invalid"),
    [
        (PositiveInt, 5, -500),
        (Annotated[int, Field(le=100)], 100, 250),
        (Annotated[int, Gt(0)] | None, None, -500),
        (Annotated[bytes, MaxLen(2)], b"\xff\xfe", b"abc"),
        (dict[int, list[Cents]], {1: [5]}, {1: [-500]}),
        (HttpUrl, HttpUrl("https://example.com/a"), "no address"),
        (Line, Line(5), {"cents": -500}),
        (Row, {"cents": 5}, {"cents": -500}),
        (Checked, Checked(5), {"cents": -500}),
        (Cat | Dog, Dog(), {"kind": "fish"}),
        (list[Annotated[Cat | Dog, Field(discriminator="kind")]], [Dog(), Cat(photo=b"abcd")], [{}]),
    ],
)
def test_producer_and_worker_apply_the_annotation(annotation, valid, invalid):
    run = taking(annotation)

    assert run_task(run.job(valid)).result == repr(valid)
    with pytest.raises(BadInput, match=r"\$\.value"):
        run.job(invalid)
    assert run_task(run, {"value": invalid}).reason == "bad_payload"


def test_constraints_apply_to_every_kind_of_parameter():
    @task
    def spread(*amounts: PositiveInt, limit: PositiveInt = None, **more: PositiveInt): ...

    @task
    def with_context(ctx, line: Line): ...

    assert run_task(spread.job(1, limit=None, other=2)).state == "completed"
    for create in (
        lambda: spread.job(1, -1),
        lambda: spread.job(limit=-1),
        lambda: spread.job(other=-1),
        lambda: with_context.job(Line(-1)),
    ):
        with pytest.raises(BadInput, match="greater than 0"):
            create()


def test_validator_converts_unless_it_would_convert_twice():
    assert run_task(taking(Lower).job("ADA")).result == "'ada'"
    with pytest.raises(BadInput, match=r"value: .* Make its validators safe to run twice"):
        taking(Annotated[int, AfterValidator(lambda euros: euros * 100)]).job(5)


def test_refusal_does_not_quote_the_value():
    outcome = run_task(taking(HttpUrl), {"value": "hunter2"})

    assert (outcome.reason, "hunter2" in f"{outcome.error}{outcome.traceback}") == ("bad_payload", False)


def test_secret_is_never_stored_as_asterisks():
    with pytest.raises(BadInput, match="SecretStr would be stored as asterisks"):
        taking(SecretStr).job(SecretStr("hunter2"))


@pytest.mark.parametrize("send", [as_argument, by_name, as_result, as_step, as_signal])
@pytest.mark.parametrize(
    ("value", "annotation"),
    [
        (Upload(b"\xff\x00"), Upload),
        ([Upload(b"text")], list[Upload]),
        (Ticket(), Ticket),
        (Payment(5), Payment),
        ((1, Upload(b"\xff")), tuple[PositiveInt, Upload]),
        (Scan(b"%PDF", DAY, Ticket()), Scan),
        (Reminder("ada", DAY), Reminder),
        (Attachment(b"text"), Attachment),
        (Invoice(b"%PDF", 50), Invoice),
        (Route(Point(1)), Route),
        (Level.HIGH, Level),
        (DAY, SkipValidation[date]),
        (Dog(), Annotated[Dog, SkipValidation]),
    ],
)
def test_value_that_pydantic_would_not_restore_arrives_equal(send, value, annotation):
    assert send(value, annotation) == value


@pytest.mark.parametrize("send", [as_result, as_step])
def test_result_with_a_validator_keeps_a_field_outside_its_constructor(send):
    receipt = Receipt("ada")

    assert send(receipt, Receipt) == receipt


@pytest.mark.filterwarnings("ignore:.*cannot decode")
def test_iterable_of_models_never_arrives_as_an_iterator():
    assert as_argument([{"kind": "dog"}], Iterable[Dog]) == [{"kind": "dog"}]
    assert as_step([Dog()], Iterable[Dog]) is REFUSED


@pytest.mark.parametrize("send", [as_argument, by_name, as_step, as_signal])
def test_pattern_with_a_look_ahead_applies(send):
    name = Annotated[str, Field(pattern="^(?!admin)")]

    assert (send("ada", name), send("admin", name)) == ("ada", REFUSED)


@pytest.mark.parametrize("send", [by_name, as_signal])
def test_constraint_applies_beside_a_field_that_pydantic_would_not_restore(send):
    assert send({"cents": 5}, Payment).cents == 5
    assert send({"cents": -5}, Payment) is REFUSED


@pytest.mark.parametrize("annotation", [Payment, Reminder, Scan, tuple[PositiveInt, Upload]])
def test_worker_starts_with_a_field_that_pydantic_would_not_restore(annotation):
    run = taking(annotation)
    run.prepare()

    assert run.codec.problems == []


@pytest.mark.parametrize("send", [as_argument, by_name, as_signal])
@pytest.mark.parametrize("annotation", [Line | Any, Checked | Any | None, list[Checked] | Any])
def test_class_beside_any_has_no_constraint_to_check(send, annotation):
    value = {"cents": 5, "note": "tip"}

    Registry([taking(annotation)])

    assert send(value, annotation) == value


@pytest.mark.parametrize("annotation", [Packed, Receipt, tuple[PositiveInt, Annotated[int, msgspec.Meta(gt=0)]]])
def test_constraint_that_nothing_would_check_is_refused(annotation):
    waiting = task(name="wait")(lambda: Steps().wait_for("it", annotation))

    with pytest.raises(TaskError, match=r"cannot check the constraints of `value`.* Use `msgspec.Meta`"):
        Registry([taking(annotation)])
    assert "cannot check the constraints" in run_task(waiting.job()).error.message


@pytest.mark.parametrize(("annotation", "kind"), [(PositiveInt, "int"), (UUID4, "uuid"), (Lower, None)])
def test_job_by_name_reads_its_key_unless_a_validator_can_change_it(annotation, kind):
    run = taking(annotation, key=lambda value: value)
    run.prepare()

    key = describe_task(run).key

    assert (key.kind if key.paths else None) == kind


@dataclass
class Order:
    shop: str
    email: Lower
    line: Line


@pydantic.dataclasses.dataclass
class Normalized:
    shop: str

    @pydantic.model_validator(mode="after")
    def normalize(self):
        self.shop = self.shop.lower()
        return self


class Webhook(TypedDict):
    shop: str
    url: HttpUrl


@pytest.mark.parametrize(
    ("annotation", "key", "paths"),
    [
        (Order, lambda value: value.shop, [("value", "shop")]),
        (Order | None, lambda value: value.line.cents, [("value", "line", "cents")]),
        (Webhook, lambda value: value["shop"], [("value", "shop")]),
        (Order, lambda value: value.email, []),
        (Normalized, lambda value: value.shop, []),
    ],
)
def test_job_by_name_reads_its_key_beside_the_validator_of_another_field(annotation, key, paths):
    run = taking(annotation, key=key)
    run.prepare()

    assert list(describe_task(run).key.paths) == paths


@pytest.mark.parametrize(("annotation", "part"), [(Level, b'"enum":[1]'), (Route, b'"x"'), (Payment, b'"id"')])
def test_schema_describes_the_stored_form_of_a_value_that_pydantic_would_not_restore(annotation, part):
    run = taking(annotation)
    run.prepare()

    assert part in run.codec.schema


def test_forms_get_the_limits_and_the_models():
    @task
    def adopt(pet: Cat | Dog, count: PositiveInt = 1): ...

    schema = msgspec.json.decode(Registry([adopt]).forms()["adopt"])["$defs"]

    assert schema["Arguments"]["properties"]["count"] == {"exclusiveMinimum": 0, "type": "integer", "default": 1}
    assert schema.keys() == {"Arguments", "Cat", "Dog"}


@pytest.mark.parametrize(("annotation", "checked"), [(Cat | Dog, Any), (Lower, Any), (PositiveInt, int)])
def test_console_checks_a_signal_no_more_strictly_than_the_task(annotation, checked):
    assert read_shape(write_shape(annotation, "Name")) == checked


@pytest.mark.parametrize(
    "annotation", [date | UNCHANGED | None, Maybe[date | None], Annotated[date | UNCHANGED | None, "day"]]
)
def test_parameter_with_a_sentinel_can_be_passed_and_left_out(annotation):
    @task
    def update(birthday: annotation = UNCHANGED):
        return repr(birthday)

    for value in (None, date(2000, 1, 2)):
        assert run_task(update.job(birthday=value)).result == repr(value)
    assert run_task(update.job()).result == run_task(update.job(UNCHANGED)).result == "UNCHANGED"
    assert run_task(update, {"birthday": None}).result == "None"


def test_job_is_json_as_a_result_and_as_an_argument():
    client = EagerClient()

    @task
    def receipt(): ...

    @task
    def charge() -> dict[str, JobRef]:
        return {"receipt": sent}

    sent = client.enqueue(receipt.job())

    assert client.result(client.enqueue(charge.job())) == {"receipt": sent}
    assert run_task(taking(JobRef).job(sent)).result == repr(sent)
    assert sent.task is receipt
