"""The types that payloads and results can have."""

import pickle
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated, Any, Literal, TypedDict
from uuid import UUID, uuid4

import msgspec
import pytest
from django.utils.safestring import SafeString
from markupsafe import Markup
from pydantic import BaseModel, Field, RootModel, SecretStr, model_validator

from leaseforge import BadInput, Context, Task, TaskError, named_job, task
from leaseforge.core.transitions.enqueue.idempotency import idempotency_fields
from leaseforge.model.errors import FieldProblem, IdempotencyConflict, PayloadTooLarge, UniqueKeyTaken
from leaseforge.tasks.registry import Registry
from leaseforge.testing import run_task


class Line(BaseModel, strict=True):
    price: Decimal
    due: date


class Order(BaseModel):
    number: int = Field(serialization_alias="orderNumber")
    customer: str = Field(default="", alias="customerName")
    lines: list[Line] = []


class Login(BaseModel):
    password: SecretStr


class Reading(BaseModel):
    value: float


@dataclass
class Parcel:
    order: Order | None


class Tree(msgspec.Struct):
    children: list["Tree"]


class Mail(TypedDict):
    to: str


class Connection:
    pass


@dataclass
class Pool:
    connections: dict[str, list[Connection]]


ORDER = Order(number=7, customerName="ada", lines=[Line(price=Decimal("0.10"), due=date(2030, 1, 2))])


def echo_task(annotation: Any) -> Task[Any, Any]:
    async def echo(ctx: Context, payload: Any) -> Any:
        return payload

    echo.__annotations__ |= {"payload": annotation, "return": annotation}
    return task(echo)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Order, ORDER),
        (list["Order"], [ORDER]),
        (Order | None, None),
        (RootModel[Line | Order], RootModel[Line | Order](ORDER)),
        (Parcel, Parcel(ORDER)),
        (Parcel, Parcel(None)),
        (Tree, Tree([Tree([])])),
        (Mail, {"to": "ada"}),
        (dict[str, object], {"a": [1]}),
        (Literal["a"], "a"),
        (bytes, b"12"),
        (None, None),
        (Any, None),
        (Any, {"a": 1}),
    ],
)
def test_a_value_arrives_unchanged_as_payload_and_as_result(annotation: Any, value: object) -> None:
    echo = echo_task(annotation)

    attempt = run_task(echo, echo.job(value).payload).raise_if_failed()

    assert attempt.result == value
    assert echo.decode_result(attempt.stored) == value


@pytest.mark.parametrize("annotation", [Any, bytes, bytes | None])
def test_a_binary_result_stays_bytes(annotation: Any) -> None:
    assert echo_task(annotation).decode_result(b"\x89PNG") == b"\x89PNG"


class Address(BaseModel):
    city: str | None = None
    street: str | None = None


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"


class Change(BaseModel):
    name: str | None = None
    email: str | None = None
    plan: str = "free"
    labels: list[str] = Field(default_factory=list)
    address: Address = Field(default_factory=Address)
    pet: Annotated[Cat | Dog, Field(discriminator="kind")] | None = None


class Event(Change):
    id: UUID = Field(default_factory=uuid4)
    weight: int = Field(default=1, exclude=True)


@dataclass
class Changes:
    by_user: dict[str, list[Change]]


@pytest.mark.parametrize(
    "change",
    [
        Change(),
        Change(name="Ada"),
        Change(email=None),
        Change(address=Address(city="Oslo")),
        Change(pet=Dog(kind="dog")),
    ],
)
def test_unset_fields_stay_unset(change: Change) -> None:
    alone = run_task(echo_task(Change), change).raise_if_failed()
    nested = echo_task(Changes)
    [inner] = nested.decode(nested.job(Changes({"ada": [change]})).payload).by_user["ada"]

    assert alone.result.model_dump(exclude_unset=True) == change.model_dump(exclude_unset=True)
    assert inner.model_dump(exclude_unset=True) == change.model_dump(exclude_unset=True)
    assert msgspec.json.decode(alone.stored) == change.model_dump()


def test_unset_fields_that_a_default_would_not_restore_are_sent() -> None:
    event = Event(pet=Dog())
    event.labels.append("new")
    event.address.city = "Oslo"

    received = run_task(echo_task(Event), event).raise_if_failed().result

    assert received.model_dump() == event.model_dump()
    assert received.model_fields_set == {"id", "pet", "labels", "address"}


def test_unset_fields_stay_unset_beside_values_that_pydantic_cannot_encode() -> None:
    upload = msgspec.defstruct("Upload", [("change", Change), ("data", bytes)])

    job = echo_task(upload).job(upload(Change(name="Ada"), b"\xff"))

    assert job.payload == b'{"change":{"name":"Ada"},"data":"/w=="}'


def test_a_job_validates_each_model_once() -> None:
    validated = []

    class Counted(Change):
        @model_validator(mode="after")
        def count(self) -> Any:
            validated.append(self.name)
            return self

    changes = [Counted(name="Ada"), Counted(name="Bo")]
    validated.clear()

    echo_task(list[Counted]).job(changes)

    assert validated == ["Ada", "Bo"]


Fields = dict[str, str | float | list[str] | dict[str, Any] | None]


@pytest.mark.parametrize("annotation", [list[Fields], tuple[Change, Fields]])
def test_a_task_without_the_model_gets_all_fields(annotation: Any) -> None:
    payload = [Change(), Change()]

    assert echo_task(annotation).job(payload).payload == msgspec.json.encode([Change().model_dump()] * 2)


def test_search_fields_and_idempotency_keys_see_the_whole_model() -> None:
    def update(ctx: Context, change: Change) -> None: ...

    job = task(search=["plan"])(update).job(Change(name="Ada"), idempotency_key="k")

    assert (job.payload, job.search) == (b'{"name":"Ada"}', ("plan:free",))
    assert idempotency_fields(job) == idempotency_fields(named_job("update", Change(name="Ada"), idempotency_key="k"))


def test_an_excluded_field_that_is_set_is_refused() -> None:
    with pytest.raises(BadInput, match=r"\.weight: would change .* exclude=True"):
        echo_task(Event).job(Event(weight=9))


class Pixels(int):
    pass


class Ratio(float):
    def __float__(self) -> float:
        return 0.0


@pytest.mark.parametrize(
    ("value", "stored"),
    [(SafeString("<b>"), b'"<b>"'), (Markup("<b>"), b'"<b>"'), ({Pixels(2): [Ratio(0.5)]}, b'{"2":[0.5]}')],
)
def test_subclasses_of_json_types_work_as_payload_and_as_result(value: object, stored: bytes) -> None:
    assert named_job("echo", value).payload == stored
    assert run_task(task(name="render")(lambda _ctx: value)).raise_if_failed().stored == stored


def test_nan_in_a_subclass_of_float_is_refused() -> None:
    with pytest.raises(BadInput, match="NaN"):
        named_job("echo", [Ratio("nan")])


@pytest.mark.parametrize(
    "error",
    [
        PayloadTooLarge([FieldProblem("payload", "too large")]),
        IdempotencyConflict("key", "id"),
        UniqueKeyTaken("a", "b"),
    ],
)
def test_errors_can_be_sent_to_another_process(error: Exception) -> None:
    copy = pickle.loads(pickle.dumps(error))

    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_a_result_of_another_type_names_the_task() -> None:
    with pytest.raises(TaskError, match=r"task 'echo'.*Expected `int`"):
        echo_task(int).decode_result(b'"seven"')


@pytest.mark.parametrize("annotation", [Connection, Connection | None, Pool])
def test_an_unsupported_type_gets_a_warning_at_start(annotation: Any) -> None:
    with pytest.warns(UserWarning, match=r"task 'echo'.*Connection is not supported"):
        Registry([echo_task(annotation)])


def test_an_invalid_model_is_reported_without_its_values() -> None:
    attempt = run_task(echo_task(Order), {"number": "hunter2"})

    assert attempt.reason == "bad_payload"
    assert "Order.number" in str(attempt.error)
    assert "hunter2" not in f"{attempt.error}{attempt.traceback}"


@pytest.mark.parametrize(
    ("model", "message"), [(Login(password=SecretStr("x")), "asterisks"), (Reading(value=float("nan")), "NaN")]
)
def test_a_model_that_would_lose_a_value_is_refused(model: BaseModel, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        named_job("echo", model)


def test_the_schema_defines_nested_models_at_its_root() -> None:
    schema = msgspec.json.decode(Registry([echo_task(list[Order])]).forms()["echo"])

    assert schema["items"]["properties"]["lines"]["items"] == {"$ref": "#/$defs/Line"}
    assert schema["$defs"]["Line"]["required"] == ["price", "due"]


def test_struct_with_an_annotation_for_type_checkers_can_be_a_payload():
    class Mail(msgspec.Struct):
        to: "list[Recipient]"  # noqa: F821

    assert named_job("send", Mail(["ada"])).payload == b'{"to":["ada"]}'
