"""A function for `key` is published as a field of the payload only if it returns that field unchanged."""

from dataclasses import dataclass
from enum import Enum
from operator import attrgetter, itemgetter
from typing import Annotated, Any, TypedDict
from uuid import UUID

import msgspec
import pydantic
import pytest

from leaseforge import task
from leaseforge.tasks.by_name import describe_task

ID = "0a1b2c3d-0000-4000-8000-00000000000a"
calls = []


@dataclass
class Order:
    customer: str = "guest"


@dataclass
class Trimmed:
    customer: str

    def __post_init__(self):
        self.customer = self.customer.strip()


class Camel(msgspec.Struct, rename="camel"):
    customer_id: int
    order: Order | None = None


class Typed(TypedDict):
    customer: str


class Plan(Enum):
    FREE = "free"


class LenientPlan(Enum):
    FREE = "free"

    @classmethod
    def _missing_(cls, value):
        return cls.FREE


class Inner(pydantic.BaseModel):
    id: UUID


class Model(pydantic.BaseModel):
    customer: str = pydantic.Field(default="guest", max_length=9)
    number: int = 0
    inner: Inner | None = None
    upper: Annotated[str, pydantic.AfterValidator(str.upper)] | None = None
    lower: Annotated[str, pydantic.StringConstraints(to_lower=True)] = ""
    renamed: str = pydantic.Field(default="", alias="Renamed")


class Stripping(pydantic.BaseModel, str_strip_whitespace=True):
    customer: str


class Checked(pydantic.BaseModel):
    customer: str

    @pydantic.model_validator(mode="after")
    def check(self):
        return self


def swallowing(value):
    try:
        return str(int(value))
    except:  # noqa: E722
        return value


def keyed_task(annotation, key):
    def run(ctx, value): ...

    run.__annotations__["value"] = annotation
    created = task(key=key)(run)
    created.prepare()
    return created


@pytest.mark.parametrize(
    ("annotation", "key", "payload"),
    [
        (str, lambda value: value, "acme"),
        (int | str | None, lambda value: value, 7),
        (UUID, lambda value: value, ID.upper()),
        (Plan, lambda value: value, "free"),
        (Any, lambda value: value["a"]["b"], {"a": {"b": 7}}),
        (dict[str, int], itemgetter("a"), {"a": 7}),
        (Typed, lambda value: value["customer"], {"customer": "acme"}),
        (Order, lambda value: value.customer, {"customer": "acme"}),
        (Order, attrgetter("customer"), {}),
        (Camel, lambda value: value.customer_id, {"customerId": 7}),
        (Camel, lambda value: value.order.customer, {"customerId": 7, "order": {"customer": "acme"}}),
        (Model, lambda value: value.customer, {}),
        (Model, lambda value: value.number, {"number": "9007199254740993"}),
        (Model, lambda value: value.number, {"number": 7.0}),
        (Model, lambda value: value.inner.id, {"inner": {"id": ID.replace("-", "")}}),
    ],
)
def test_published_field_gives_the_key_that_the_task_computes(annotation, key, payload):
    created, encoded = keyed_task(annotation, key), msgspec.json.encode(payload)

    assert str(describe_task(created).key.read(encoded)) == created.job(msgspec.Raw(encoded)).key


@pytest.mark.parametrize(
    ("annotation", "key"),
    [
        (str, lambda value: value.lower()),
        (str, lambda value: f"{value}"),
        (str, lambda value: value or "none"),
        (str, lambda value: value[:3]),
        (str, lambda value: calls.append(value) or value),
        (str, swallowing),
        (Any, lambda value: value["a"] if value["b"] is not None else value["c"]),
        (LenientPlan, lambda value: value),
        (Plan, lambda value: value.name),
        (Trimmed, lambda value: value.customer),
        (Model, lambda value: value.upper),
        (Model, lambda value: value.lower),
        (Model, lambda value: value.renamed),
        (Stripping, lambda value: value.customer),
        (Checked, lambda value: value.customer),
    ],
)
def test_any_other_function_is_not_published_and_has_no_effect(annotation, key):
    assert describe_task(keyed_task(annotation, key)).key.paths == ()
    assert calls == []


@pytest.mark.parametrize("payload", [b'{"number": "007"}', b'{"number": null}', b"[]", b"\xff"])
def test_value_of_another_type_is_not_read(payload):
    assert describe_task(keyed_task(Model, lambda value: value.number)).key.read(payload) is None


def test_argument_is_read_by_its_name_or_has_its_default():
    @task(key=lambda order: order.customer, unique=lambda *, shop: shop, cost=lambda order, shop: 1)
    def send(order: Order, shop: Plan = Plan.FREE) -> None: ...

    send.prepare()
    options = describe_task(send)

    assert options.key.read(b'{"order": {"customer": "acme"}}') == "acme"
    assert options.unique.read(b"null") == "free"
    assert options.cost.paths == ()


@pytest.mark.parametrize(
    ("function", "value"),
    [
        (lambda shop, sku: shop, "acme"),
        (lambda shop, *, sku: sku, 7),
        (lambda shop, sku, order, urgent: order.customer, "ada"),
        (lambda shop, order: (order.customer, shop)[1], None),
        (lambda shop, sku: shop if sku else "none", None),
        (lambda shop, urgent: "vip" if urgent is True else shop, None),
        (lambda shop, order, sku: "guest" if order is None and sku is not None else shop, None),
    ],
)
def test_function_of_several_arguments_is_published_if_it_returns_one_unchanged(function, value):
    @task(key=function, unique=function, cost=function)
    def restock(shop: str, sku: int, order: Order | None, urgent: bool = False) -> None: ...

    restock.prepare()
    options, payload = describe_task(restock), b'{"shop": "acme", "sku": 7, "order": {"customer": "ada"}}'

    assert [each.read(payload) for each in (options.key, options.unique, options.cost)] == [value] * 3
