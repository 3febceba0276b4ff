"""A result or a signal keeps its class. The reader finds the class among the loaded ones, and never imports."""

import json
import math
import sys
import uuid
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import StrEnum
from types import ModuleType
from typing import Annotated, Any, Literal

import pytest
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, RootModel

from leaseforge import JobHandle, JobRef, Steps, TaskError, named_job, task
from leaseforge.core.catalog.search_fields import with_search_tags
from leaseforge.steps.child_matching import digest_job, digest_jobs
from leaseforge.testing import run_task
from leaseforge.values.annotations import MISSING
from leaseforge.values.changed_types import ANY_READER, ChangedValue, ValueDecoder
from tests.engine.values.test_values import DAY, REFUSED, Box, Fraud, Review, as_result, as_signal, as_step

READERS = pytest.mark.parametrize("send", [as_result, as_step, as_signal])


class Response(BaseModel):
    """As in the clients of OpenAI and Anthropic, which build their responses without validation."""

    model_config = ConfigDict(extra="allow", defer_build=True)


class Completion(Response):
    finish_reason: Literal["stop", "length"]
    text: str | None = None
    refusal: str | None = None


class Parsed[T](Response):
    parsed: T | None = None


class Flags(Response):
    """OpenAI's client keeps an alias as an extra field too, which validation does not."""

    self_harm: bool = Field(alias="self-harm")
    details: Any = None

    @classmethod
    def model_construct(cls, **values):
        flags = super().model_construct(**{"self-harm": values["self-harm"]})
        flags.model_extra["self-harm"] = flags.self_harm
        return flags


class Stream[T]: ...


class City(BaseModel):
    name: str


class Village(BaseModel):
    name: str


class Provider:
    def __init__(self, response):
        self.response, self.calls = response, 0

    def create(self) -> Completion | Stream[Completion]:
        self.calls += 1
        return self.response

    def complete(self) -> Completion:
        return self.create()

    def parse[T](self) -> Parsed[T]:
        return self.create()

    def parse_any(self) -> Parsed[Any]:
        return self.create()


@pytest.mark.parametrize("in_lambda", [False, True])
@pytest.mark.parametrize(
    ("method", "response"),
    [
        ("create", Completion.model_construct(finish_reason="stop", text="Hi", new_field={"a": 1})),
        ("create", Completion.model_construct(finish_reason="a reason of another provider")),
        ("complete", Completion.model_construct(finish_reason="a reason of another provider")),
        ("create", Flags.model_construct(**{"self-harm": True})),
        ("parse", Parsed.model_construct(parsed=City(name="Oslo"))),
        ("parse_any", Parsed.model_construct(parsed=City(name="Oslo"))),
    ],
)
def test_call_of_a_provider_works_as_a_step_in_every_attempt(method, response, in_lambda):
    provider, seen = Provider(response), []
    call = getattr(provider, method)

    @task
    def ask():
        seen.append(Steps().run("ask", (lambda: call()) if in_lambda else call))
        Steps().sleep("pause", 1)

    run_task(ask).raise_if_failed()

    assert (seen, provider.calls) == ([response, response], 1)
    assert seen[1].model_dump(exclude_unset=True).keys() == response.model_dump(exclude_unset=True).keys()


def test_model_without_validation_arrives_as_a_result_but_not_as_a_signal():
    invalid = Completion.model_construct(finish_reason="a reason of another provider")

    assert as_result(invalid, Completion) == as_step(invalid, Completion | None) == invalid
    assert as_signal(invalid, Completion) is REFUSED


class Stage(StrEnum):
    PAID = "paid"


class Receipt(BaseModel):
    stage: Stage
    number: Annotated[str, AfterValidator(lambda number: f"shop-{number}")]


def test_model_is_not_restored_without_validation_if_a_field_would_lose_its_class():
    assert as_step(Receipt(stage="paid", number="1"), MISSING) is REFUSED


def test_clock_and_random_values_need_no_annotation():
    @task
    def stamp():
        return [type(Steps().run("id", uuid.uuid4)).__name__, Steps().run("now", datetime.now, UTC).tzname()]

    assert run_task(stamp).result == ["UUID", "UTC"]


@dataclass
class Spam(Review):
    details: dict


@dataclass
class Abuse(Review):
    details: dict[str, Any]


class Plan(BaseModel):
    plan: str = "free"


class Place(BaseModel):
    where: City | Village
    price: str | Decimal = ""


@READERS
@pytest.mark.parametrize(
    ("value", "annotation", "expected"),
    [
        (b"123", MISSING, b"123"),
        (Box(DAY), Box, Box(DAY)),
        ({DAY}, MISSING, {DAY}),
        (Box({"key": Plan()}), MISSING, REFUSED),
        (Fraud(1), Review | None, Fraud(1)),
        (Fraud(1), Any, {"order": 1, "since": "2030-01-02"}),
        (Village(name="Ry"), City | Village, Village(name="Ry")),
        (City(name="Ry"), RootModel[City], RootModel[City](City(name="Ry"))),
        (City(name="Ry"), Village, Village(name="Ry")),
        ([JobHandle("id", "queue", True)], list[JobRef], [JobRef("id", "queue", True)]),
        (Spam(1, {"day": DAY}), Review, REFUSED),
        (Abuse(1, {"day": DAY}), Review, Abuse(1, {"day": "2030-01-02"})),
        (Abuse(1, {"day": DAY}), MISSING, REFUSED),
        (Parsed(parsed={"day": DAY}), Parsed[Any], Parsed(parsed={"day": "2030-01-02"})),
        (Parsed(parsed={"day": DAY}), Parsed, REFUSED),
        ([Village(name="Ry")], list[City | Village], REFUSED),
        (Place(where=Village(name="Ry")), Place, REFUSED),
        (Place(where=City(name="Ry"), price=Decimal(1)), Place, REFUSED),
        ({str(key): Review(key) for key in range(99)} | {"last": Fraud(1)}, dict[str, Review], REFUSED),
    ],
)
def test_whole_value_keeps_its_class_and_a_changed_part_is_refused(send, value, annotation, expected):
    assert send(value, annotation) == expected


@READERS
def test_class_in_a_function_is_found_only_below_its_annotation(send):
    @dataclass
    class Local(Review): ...

    assert send(Local(1), Review) == Local(1)
    assert send(Local(1), MISSING) is REFUSED


class Reading(BaseModel):
    value: float | None


@pytest.mark.parametrize("send", [as_result, as_step])
@pytest.mark.parametrize(
    ("value", "annotation", "expected"),
    [
        (math.nan, float | None, None),
        ({7: [1.5, -math.inf]}, dict[int, list[float | None]], {7: [1.5, None]}),
        (Reading(value=math.nan), Reading, Reading(value=None)),
        ((math.nan, 1.5), tuple[Any, float], (None, 1.5)),
        (math.inf, float, REFUSED),
        ({"mean": math.nan}, MISSING, REFUSED),
    ],
)
def test_nan_becomes_none_only_where_the_annotation_allows_none(send, value, annotation, expected):
    assert send(value, annotation) == expected


def test_placeholder_of_a_subclass_leads_to_its_use():
    def check() -> Review:
        return Spam(1, {"day": DAY})

    @task
    def ship():
        found = Steps().run("check", check)
        return found.details if isinstance(found, Spam) else "shipped"

    assert "the date in result.details.day" in run_task(ship).error.message


class Account(BaseModel):
    token: str = Field(default="", exclude=True)


def test_excluded_field_is_lost_only_in_the_result_of_a_task():
    assert as_step(Account(token="a"), Account) is as_signal(Account(token="a"), Account) is REFUSED
    assert as_step(Account(), Account) == as_result(Account(token="a"), Account) == Account()


class Block[T](BaseModel):
    parsed: T | None = Field(default=None, exclude=True)


class Message[T](BaseModel):
    content: list[Block]


def test_error_names_an_excluded_field_before_its_other_effects():
    decoder = ValueDecoder(Message[City])
    message = Message[City].model_construct(content=[Block[City](parsed=City(name="Oslo"))])

    with pytest.raises(ChangedValue, match="the field `parsed` in the result has exclude=True"):
        decoder.read(*decoder.encode(message))


def mark_of(name, *bases):
    return json.dumps({"types": [["Fraud"]], "class": {"name": name, "bases": bases}})


@pytest.mark.parametrize("annotation", [MISSING, Review])
@pytest.mark.parametrize(
    "name", ["not_loaded:Fraud", "lazy_names:Fraud", "lazy_names:Other", "subprocess:Popen", "os:system", ""]
)
def test_reader_never_imports_and_builds_only_supported_types(tmp_path, monkeypatch, name, annotation):
    (tmp_path / "not_loaded.py").write_text("raise SystemExit")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "lazy_names", module := ModuleType("lazy_names"))
    exec("lazy from not_loaded import Fraud\ndef __getattr__(name): raise SystemExit", vars(module))

    with pytest.raises(ChangedValue):
        ValueDecoder(annotation).read(b'{"order":1}', mark_of(name, "Review"))


def test_class_of_another_service_is_decoded_to_the_annotation():
    assert ValueDecoder(Review).read(b'{"order":1}', mark_of("web.models:Review")) == Review(1)


def test_result_names_the_module_that_its_reader_must_import():
    @task
    def check() -> Review: ...

    with pytest.raises(TaskError, match=r"is a risk\.rules:Fraud, which would arrive as Review\. Import its module"):
        check.decode_result(b'{"order":1}', mark_of("risk.rules:Fraud", "Review"))


def test_main_program_finds_the_class_that_a_worker_has_imported_from_its_file(monkeypatch):
    main = ModuleType("__main__")
    main.__file__, main.Fraud = "/srv/shop.py", dataclass(type("Fraud", (Review,), {"__module__": "__main__"}))
    monkeypatch.setitem(sys.modules, "__main__", main)

    assert json.loads(ANY_READER.encode(main.Fraud(1))[1])["class"]["name"] == "shop:Fraud"
    assert ANY_READER.read(b'{"order":1}', mark_of("shop:Fraud")) == main.Fraud(1)


def test_mark_without_a_class_is_refused_until_it_has_its_annotation():
    with pytest.raises(ChangedValue):
        ANY_READER.read(b'"2030-01-02"', '{"types":[["date"]]}')
    assert ValueDecoder(date).read(b'"2030-01-02"', '{"types":[["date"]]}') == DAY


def test_result_of_the_annotated_class_needs_no_mark():
    assert ValueDecoder(Review).encode(Review(1), is_task_result=True) == (b'{"order":1}', "")


def test_job_by_name_is_searched_and_matched_with_its_unset_fields():
    job = named_job("find", Completion(finish_reason="stop"))
    whole = b'{"finish_reason":"stop","text":null,"refusal":null}'

    assert job.payload == b'{"finish_reason":"stop"}'
    assert digest_jobs([job], []) == [digest_job("find", whole)]
    assert with_search_tags(named_job("find", Plan()), {"find": ("plan",)}).search == ("plan:free",)
