"""A value arrives equal, or as its annotation asks, or is refused, in each of the five ways that it can take."""

from collections import OrderedDict, namedtuple
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, StrEnum
from pathlib import Path, PurePosixPath
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from uuid import UUID

import msgspec
import pytest
from pydantic import (
    AfterValidator,
    AwareDatetime,
    BaseModel,
    ConfigDict,
    Field,
    HttpUrl,
    PositiveInt,
    RootModel,
    conlist,
    create_model,
)

from leaseforge import BadInput, Continue, Retry, Steps, TaskError, named_job, task
from leaseforge.tasks.errors import BadPayload
from leaseforge.testing import EagerClient, run_task

T = TypeVar("T")
MISSING, REFUSED = object(), object()
DAY, ID, PRICE = date(2030, 1, 2), UUID(int=7), Decimal("9.99")


class Colour(Enum):
    RED = "red"


class Size(StrEnum):
    SMALL = "small"


class Point(NamedTuple):
    x: int
    y: int


@dataclass
class Box(Generic[T]):  # noqa: UP046
    content: T


class Customer(BaseModel):
    name: str
    since: date


class Supplier(Customer):
    pass


class Changes(BaseModel):
    name: str | None = None
    email: str | None = None


@dataclass
class Review:
    order: int


@dataclass
class Fraud(Review):
    since: date = DAY


class Parcel(msgspec.Struct, rename="camel"):
    sent_on: date


def annotate(function, name, annotation):
    if annotation is not MISSING:
        function.__annotations__[name] = annotation
    return function


def taking(annotation):
    return task(name="takes")(annotate(lambda value: None, "value", annotation))


def as_argument(value, annotation):
    takes = taking(annotation)
    try:
        return takes.decode(takes.job(value).payload)["value"]
    except BadInput:
        return REFUSED


def by_name(value, annotation):
    job = named_job("takes", {"value": value})
    try:
        return taking(annotation).codec.decode(job.payload, job.context)["value"]
    except BadPayload:
        return REFUSED


def as_result(value, annotation):
    client = EagerClient()
    try:
        return client.result(client.enqueue(task(name="gives")(annotate(lambda: value, "return", annotation)).job()))
    except TaskError:
        return REFUSED


def in_workflow(get, **outcomes):
    seen = []

    def workflow():
        seen.append(get(Steps()))
        bool(seen[-1])

    outcome = run_task(task(workflow).job(), steps=outcomes)
    return seen[-1] if outcome.state == "completed" else {"bad_step": REFUSED}[outcome.reason]


def as_step(value, annotation):
    return in_workflow(lambda steps: steps.run("step", annotate(lambda: value, "return", annotation)))


def as_signal(value, annotation):
    return in_workflow(lambda steps: steps.wait_for("it", *([] if annotation is MISSING else [annotation])), it=value)


PLAIN = [("text", str), (7, int), (2**70, int), (1.5, float), (True, bool), (None, None), (Size.SMALL, Size)]
OTHERS = [
    (PRICE, Decimal),
    (DAY, date),
    (datetime(2030, 1, 2, 3, tzinfo=UTC), datetime),
    (time(3, 4), time),
    (timedelta(days=-1, seconds=5), timedelta),
    (ID, UUID),
    (Colour.RED, Colour),
    (PurePosixPath("/a"), PurePosixPath),
    ({1, 2}, set[int]),
    ({7: "ada"}, dict[int, str]),
    (Point(1, 2), Point),
    (Customer(name="Ada", since=DAY), Customer),
    (Fraud(1), Fraud),
    (Changes(name="Ada"), Changes),
]
OF_MSGSPEC = [(Parcel(DAY), Parcel)]
OF_PYDANTIC = [(Changes(name="Ada"), Customer | Changes), (HttpUrl("https://example.com/a"), HttpUrl)]
"""One annotation cannot have both kinds."""
LIMITED = [
    (5, PositiveInt, -500),
    ("ab", Annotated[str, Field(max_length=2)], "abc"),
    ([1], conlist(int, min_length=1), []),
]
SUBCLASSES = [(Fraud(1), Review), (Supplier(name="Ada", since=DAY), Customer)]
WAYS = pytest.mark.parametrize("send", [as_argument, as_result, as_step, as_signal])
ALL_WAYS = pytest.mark.parametrize("send", [as_argument, by_name, as_result, as_step, as_signal])


def nest(chance, depth):
    """Returns functions that put a value and its annotation into the same random containers."""
    if not depth:
        return lambda value: value, lambda annotation: annotation
    put, name = nest(chance, depth - 1)
    return chance.choice(
        [
            (lambda value: [put(value)] * 2, lambda annotation: list[name(annotation)]),
            (lambda value: {"key": put(value)}, lambda annotation: dict[str, name(annotation)]),
            (lambda value: (1, put(value)), lambda annotation: tuple[int, name(annotation)]),
            (lambda value: Box(put(value)), lambda annotation: Box[name(annotation)]),
        ]
    )


def draw(chance, depth, others):
    """Returns a value, its exact annotation, and whether it is plain JSON."""
    if not depth:
        is_plain = chance.random() < 0.5
        return *chance.choice(PLAIN if is_plain else others), is_plain
    value, annotation, is_plain = draw(chance, depth - 1, others)
    other, other_annotation, is_other_plain = draw(chance, depth - 1, others)
    pair = TypedDict("pair", {"a": annotation, "b": other_annotation})  # noqa: UP013
    return chance.choice(
        [
            ([value, value], list[annotation], is_plain),
            ({"key": value}, dict[str, annotation], is_plain),
            ({"a": value, "b": other}, pair, is_plain and is_other_plain),
            (Box(value), Box[annotation], False),
        ]
    )


def check(send, value, exact, is_plain):
    in_dict = {"key": value}
    assert send(value, exact) == value
    if send is by_name:  # its producer does not know the annotation, so the task gets JSON
        assert type(send(value, MISSING)) in (str, int, float, bool, type(None), list, dict)
        return
    if is_plain or send is as_argument or type(value) in (list, dict):
        assert send(value, MISSING) == (value if is_plain else REFUSED)
    elif type(value) is Box:  # its content is restored if that is one class
        assert send(value, MISSING) in (value, REFUSED)
    else:
        assert (type(received := send(value, MISSING)), received) == (type(value), value)
    assert send(in_dict, dict) == (in_dict if is_plain else REFUSED)
    if is_plain or send is as_argument:
        assert send(value, Any) == (value if is_plain else REFUSED)
    else:
        assert type(send(value, Any)) in (str, list, dict)


@ALL_WAYS
@pytest.mark.slow
def test_ordinary_value_arrives_equal_or_is_refused(send):
    for value, exact in PLAIN + OTHERS + OF_MSGSPEC + OF_PYDANTIC:
        check(send, value, exact, (value, exact) in PLAIN)


@ALL_WAYS
@pytest.mark.parametrize("count", [5, pytest.param(500, marks=pytest.mark.soak)])
def test_nested_value_arrives_equal_or_is_refused(send, count, chance):
    for _ in range(count):
        check(send, *draw(chance, chance.randint(1, 3), OTHERS + chance.choice([OF_MSGSPEC, OF_PYDANTIC])))


@ALL_WAYS
@pytest.mark.parametrize("count", [2, pytest.param(100, marks=pytest.mark.soak)])
def test_constraints_subclasses_and_unset_fields_hold_at_any_depth(send, count, chance):
    for _ in range(count):
        put, name = nest(chance, depth := chance.randint(0, 3))
        valid, limited, invalid = chance.choice(LIMITED)
        child, base = chance.choice(SUBCLASSES)

        assert send(put(valid), name(limited)) == put(valid)
        assert send(put(invalid), name(limited)) is REFUSED
        assert send(put(Changes(name="Ada")), name(Customer | Changes)) == put(Changes(name="Ada"))
        if send is not as_result:
            received = send(put(Changes(name="Ada")), name(Changes))
            assert b"email" not in named_job("again", received).payload
        assert send(put(child), name(base)) == (REFUSED if depth or send in (as_argument, by_name) else child)


class Purge(BaseModel):
    dry_run: bool = True
    customer: str | None = None


@dataclass
class PurgeOfWorker:
    dry_run: bool = False
    customer: str | None = None


@pytest.mark.parametrize("send", [by_name, as_signal])
def test_default_of_a_model_reaches_a_reader_with_another_class(send):
    assert send(Purge(), PurgeOfWorker) == PurgeOfWorker(dry_run=True)
    assert send([Purge()], list[dict[str, Any]]) == [{"dry_run": True}]
    assert "customer" not in send(Purge(), Purge).model_fields_set


class Order(TypedDict):
    id: str
    extra: NotRequired[dict]


@WAYS
@pytest.mark.parametrize(
    ("value", "annotation", "expected"),
    [
        ([(1, 2)], MISSING, [[1, 2]]),
        (OrderedDict(a=Size.SMALL), MISSING, {"a": "small"}),
        ({"id": ID, "extra": {"a": 1}, "new": DAY}, Order, {"id": str(ID), "extra": {"a": 1}}),
        ({7}, list, [7]),
        ({7: 1}, dict[str, int], {"7": 1}),
        (Box(1), dict, {"content": 1}),
        (["2030-01-02"], list[date], [DAY]),
    ],
)
def test_value_that_changes_as_the_manual_says_arrives(send, value, annotation, expected):
    assert send(value, annotation) == expected


class Event(BaseModel):
    model_config = ConfigDict(extra="allow")
    data: dict = {}


@dataclass
class Tree:
    children: "list[Tree]"
    notes: list = field(default_factory=list)


Pair = namedtuple("Pair", "first second")


@WAYS
@pytest.mark.parametrize(
    ("value", "annotation"),
    [
        ({"id": "a", "extra": {"day": DAY}}, Order),
        ([1, "a", DAY], list),
        ({ID}, set),
        ((ID, {"day": DAY}), tuple[str, dict]),
        ({1: [DAY]}, dict[int, list] | None),
        ([Box(DAY)], list[Box]),
        ([DAY], Annotated[NewType("Days", list), "days"]),
        (Box([DAY]), Box[list]),
        (Box(DAY), dict),
        (Event(data={"day": DAY}), Event),
        (RootModel[list]([DAY]), RootModel[list]),
        (Tree([Tree([], [DAY])]), Tree),
        (Pair(1, DAY), Pair),
        ([b"123"], MISSING),
        ({1: "new", "1": "old"}, dict),
    ],
)
def test_value_in_an_untyped_place_of_an_annotation_is_refused(send, value, annotation):
    assert send(value, annotation) is REFUSED


@dataclass
class Cents:
    amount: int

    def __post_init__(self):
        self.amount *= 100


@WAYS
def test_class_that_would_convert_twice_is_refused(send):
    assert send(Cents(5), Cents) is REFUSED
    assert send({"amount": 5}, Cents).amount == 500


@pytest.mark.parametrize(
    ("value", "annotation", "message"),
    [
        (
            PRICE,
            MISSING,
            "value: would change in task 'takes': Decimal arrives as str. Annotate it as `value: Decimal`",
        ),
        (
            [ID, ID],
            list,
            "value[0]: would change in task 'takes': UUID arrives as str. Annotate it as `value: list[UUID]`",
        ),
        (
            {7: "a"},
            dict,
            "a key of value: would change in task 'takes': int arrives as str. Annotate it as `value: dict[int, str]`",
        ),
        (
            {"id": 1, "paid": DAY},
            dict[str, Any],
            "value.paid: would change in task 'takes': date arrives as str. Name the type date for `paid`",
        ),
        (Event(day=DAY), Event, "value.day: would change in task 'takes': date arrives as str. Name the type date"),
        (
            [Box(DAY)],
            list[Box],
            "value[0].content: would change in task 'takes': date arrives as str. Name the type date for `content`",
        ),
        (Box(DAY), Box, "value.content: would change"),
    ],
)
def test_refusal_of_an_argument_names_the_place_and_the_annotation(value, annotation, message):
    with pytest.raises(BadInput) as refusal:
        taking(annotation).job(value)

    assert str(refusal.value).startswith(message)


class Contact(BaseModel):
    who: Customer | Supplier | None = None
    credit: str | Decimal | int = 0


def test_argument_that_would_arrive_as_another_member_of_its_union_is_refused():
    kept = Contact(who=Customer(name="Ada", since=DAY), credit="none")

    assert as_argument(kept, Contact) == kept
    with pytest.raises(BadInput, match=r"value\.who: .* Supplier arrives as Customer, which its union also names"):
        taking(Contact).job(Contact(who=Supplier(name="Ada", since=DAY)))
    with pytest.raises(BadInput, match=r"value\[0\]\.credit: .* Decimal arrives as str"):
        taking(list[Contact]).job([Contact(credit=PRICE)])


class StrictChanges(Changes, extra="forbid"): ...


class Delivery(BaseModel):
    event: Changes | dict[str, Any]


class StrictDelivery(BaseModel):
    event: StrictChanges | dict[str, Any]


EVENT = {"name": "Ada", "amount": 7}
type OrDict[T] = T | dict
type Party = Annotated[Customer | Changes, Field(union_mode="smart")]


def test_dictionary_that_would_lose_keys_to_a_model_of_its_union_is_refused():
    with pytest.raises(BadInput, match=r"value\.event: .* dict arrives as Changes, without its other keys.*forbid"):
        taking(Delivery).job(Delivery.model_construct(event=EVENT))
    assert as_argument(StrictDelivery(event=EVENT), StrictDelivery).event == EVENT
    assert as_argument(EVENT, Changes | None) == Changes(name="Ada")


class Envelope(TypedDict):
    event: Changes


@pytest.mark.filterwarnings("ignore:.*cannot decode")
@pytest.mark.parametrize("send", [as_argument, by_name, as_result, as_step])
@pytest.mark.parametrize(
    ("value", "annotation"),
    [
        (EVENT, Changes | dict),
        ([EVENT], list[Changes | dict[str, Any]]),
        (EVENT, Party | Mapping[str, Any] | None),
        (EVENT, OrDict[Changes]),
        ([EVENT], list[Changes] | list[dict]),
        ([EVENT], Sequence[Changes] | Sequence[dict]),
        ({"first": EVENT}, dict[str, Changes] | dict[str, Any]),
        (EVENT, Changes | object),
        ([EVENT], list[Changes] | list),
        ([EVENT], list[Changes] | list[Any]),
        ([[EVENT]], list[list[Changes]] | list[list[dict]]),
        ([[EVENT]], list[list[Changes]] | list[list]),
        ([EVENT], list[Changes] | tuple),
        ([EVENT], list[Changes] | Sequence),
        ([EVENT], list[Changes] | tuple[Any, ...]),
        ({"event": EVENT}, Envelope | dict),
        ({"all": [EVENT]}, Mapping[str, list[Changes]] | dict),
    ],
)
def test_dictionary_beside_a_model_in_a_union_keeps_its_keys(send, value, annotation):
    assert send(value, annotation) == value


@pytest.mark.parametrize("send", [as_result, as_step])
def test_result_keeps_its_model_beside_a_dictionary_in_a_union(send):
    assert send(Changes(name="Ada"), Changes | dict) == Changes(name="Ada")


class Note(BaseModel):
    name: str = ""
    text: str = ""


@pytest.mark.parametrize(
    ("value", "annotation", "change"),
    [
        ({7: "a"}, dict[int | str, str], "int arrives as str"),
        (Path("a.csv"), str | Path, "Path arrives as str"),
        (datetime(2030, 1, 2, tzinfo=UTC), str | AwareDatetime, "datetime arrives as str"),
        (Colour.RED, str | Literal[Colour.RED], "Colour arrives as str"),
        ({7}, list[int] | set[int], "set arrives as list"),
        (create_model("Tag", name=str)(name="a"), None, "Tag arrives as Note"),
    ],
)
def test_refusal_of_a_field_names_the_member_that_would_arrive(value, annotation, change):
    model = create_model("Form", field=annotation or Note | type(value))

    with pytest.raises(BadInput, match=f"{change}, which its union also names"):
        taking(model).job(model(field=value))


def test_integer_key_is_refused_only_if_its_union_would_read_it_as_text():
    assert as_argument({7: "a"}, dict[int | str, str]) is REFUSED
    assert as_argument({"7": "a"}, dict[int | str, str]) == as_argument({7: "a"}, dict[str, str]) == {"7": "a"}


def test_boolean_key_is_refused_with_its_reason():
    with pytest.raises(BadInput, match="bool is not supported as a key"):
        taking(MISSING).job({True: 1})


def test_every_way_to_give_arguments_refuses_one_that_would_change():
    @task
    def spread(*days, **named): ...

    @task
    def with_context(ctx, day=DAY):
        return day

    for create in (
        lambda: spread.job(1, DAY),
        lambda: spread.job(day=DAY),
        lambda: with_context.job(DAY),
        lambda: run_task(with_context, DAY),
        lambda: run_task(spread, {"day": DAY}),
    ):
        with pytest.raises(BadInput, match="date arrives as str"):
            create()
    assert run_task(with_context.job()).result == run_task(with_context).result == DAY


@pytest.mark.parametrize("kind", [Retry, Continue])
def test_new_payload_that_would_change_makes_the_job_dead(kind):
    @task
    def crawl(since=None):
        if kind is Retry:
            raise Retry(payload={"since": DAY})
        return Continue(payload={"since": DAY})

    result = run_task(crawl.job())

    assert (result.reason, "Annotate it as `since: date`" in result.error.message) == ("bad_payload", True)


class Duration(timedelta):
    """Like that of pendulum, it gives `seconds` a sign."""

    seconds = -5


@WAYS
@pytest.mark.parametrize(
    ("value", "plain"),
    [
        (Duration(seconds=-5), timedelta(seconds=-5)),
        (type("Time", (time,), {})(3, 4, tzinfo=UTC), time(3, 4, tzinfo=UTC)),
        (type("Money", (Decimal,), {})("9.99"), PRICE),
        (type("Blob", (bytes,), {})(b"\xff"), b"\xff"),
    ],
)
def test_subclass_of_a_plain_value_arrives_as_the_plain_value(send, value, plain):
    [received] = send([value], list[type(plain)])

    assert (type(received), received) == (type(plain), plain)


class Post(BaseModel):
    tags: Annotated[list[int], AfterValidator(lambda tags: list(set(tags)))]


@dataclass
class Page:
    posts: list[Post]
    readers: tuple[int, ...]

    def __post_init__(self):
        self.readers = tuple(set(self.readers))


class Stack(BaseModel):
    items: Annotated[list[int], AfterValidator(lambda items: items[::-1])]


@WAYS
def test_validator_may_remove_duplicates_with_a_set_but_not_reverse_a_list(send):
    colliding = [7, 15]  # each new set of them has the other order
    page = send(Page([Post(tags=colliding)], colliding), Page)

    assert (sorted(page.posts[0].tags), sorted(page.readers)) == (colliding, colliding)
    assert send(Stack(items=[1, 3, 2]), Stack) is REFUSED


class Filtered(BaseModel):
    tags: Annotated[list[int], AfterValidator(lambda tags: list(set(tags) | {0}))]


def test_validator_may_combine_sets():
    @task
    def publish(post: Filtered): ...

    assert sorted(msgspec.json.decode(publish.job(Filtered(tags=[1, 2, 8])).payload)["post"]["tags"]) == [0, 1, 2, 8]


@WAYS
@pytest.mark.parametrize(("usual", "last"), [("today", DAY), (["today"], [DAY]), ({"a": 1}, {1: 1})])
def test_last_of_many_rows_is_checked_too(send, usual, last):
    assert send([{"value": usual}] * 3 + [{"value": last}], list[dict]) is REFUSED
