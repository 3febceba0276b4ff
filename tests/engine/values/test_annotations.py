"""Annotations that are unknown, unsupported or too narrow, and arguments that a decorator supplies."""

import functools
import importlib
import re
from collections.abc import Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from typing import Final, TypedDict
from uuid import UUID

import msgspec
import pytest
from pydantic import BaseModel, Field

from leaseforge import App, BadInput, Schedule, Steps, TaskError, task
from leaseforge.tasks.registry import Registry
from leaseforge.testing import EagerClient, run_task


class Colour(Enum):
    RED = "red"


class Session:
    pass


@dataclass
class Event:
    id: int


@dataclass
class Refund(Event):
    amount: int = 0


@dataclass
class Batch:
    events: list[Event]


@dataclass
class Incomplete:
    id: "Nowhere"  # noqa: F821


class Address(TypedDict):
    city: str


class User(BaseModel):
    user_id: int = Field(alias="userId")


class Admin(User):
    level: int = 1


class Tagged(msgspec.Struct, tag=True, rename="camel"):
    user_id: int


def define(source, **names):
    scope = {**globals(), **names}
    exec(source, scope)
    return scope["run"]


def echo(parameters, annotation):
    return define(f"@task\ndef run({parameters}): return value", Annotation=annotation)


UNUSABLE = [
    *[
        (annotation, "Change the annotation, or remove it")
        for annotation in (Iterable[int], str | Path, str | UUID, str | datetime, Colour | str, type[User])
    ],
    (Session | None, "Session is not supported"),
    ([int], "Until then"),
    (5, "Until then"),
]


@pytest.mark.parametrize("parameters", ["value: Annotation", "ctx, value: Annotation", "value: Annotation = None"])
@pytest.mark.parametrize("annotation", ["Nowhere", "list[Nowhere]", Incomplete, "the id of a user", "sys.nothing"])
def test_annotation_that_cannot_be_resolved_stops_a_worker(parameters, annotation):
    with pytest.raises(TaskError, match=r"'run' cannot resolve the annotation of `value`.* use `lazy import`"):
        Registry([echo(parameters, annotation)])


def test_worker_lists_all_annotations_that_it_cannot_resolve():
    first = define("@task(name='first')\ndef run(a: Decimal, *b: Money) -> Receipt: ...")
    second = define("@task(name='second')\ndef run(ctx: Context, c: Decimal): ...")

    with pytest.raises(TaskError) as refusal:
        Registry([first, second])

    assert re.findall(r"task '(\w+)'.*? `(\w)`", str(refusal.value)) == [
        ("first", "a"),
        ("first", "b"),
        ("second", "c"),
    ]


def test_lazy_imports_resolve_annotations_in_a_circle(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "circle_models.py").write_text(
        "from dataclasses import dataclass\nfrom circle_tasks import double\n@dataclass\nclass Order:\n    id: int\n"
    )
    (tmp_path / "circle_tasks.py").write_text(
        "from leaseforge import task\nlazy from decimal import Decimal\nlazy from circle_models import Order\n"
        "@task\ndef double(amount: Decimal, order: Order) -> str:\n    return f'{amount * 2} {order.id}'\n"
    )

    double = importlib.import_module("circle_models").double

    assert run_task(double, {"amount": "9.99", "order": {"id": 7}}).result == "19.98 7"


@pytest.mark.parametrize("parameters", ["value: Annotation", "ctx, value: Annotation"])
@pytest.mark.parametrize(("annotation", "cure"), UNUSABLE)
def test_unusable_annotation_warns_once_and_takes_plain_json(parameters, annotation, cure):
    run = echo(parameters, annotation)

    with pytest.warns(UserWarning, match="task 'run': .*`value`") as caught:
        Registry([run])

    assert [cure in str(warning.message) for warning in caught] == [True]
    assert run_task(run.job({"a": [1, 2.5, None, "b"]})).result == {"a": [1, 2.5, None, "b"]}


@pytest.mark.parametrize("parameters", ["value: Annotation", "ctx, value: Annotation", "*value: Annotation"])
@pytest.mark.parametrize(
    "value", [UUID(int=1), Path("a"), datetime.now(UTC), Colour.RED, (1,), {1}, {1: 2}, [{"a": Event(1)}], [b"a"]]
)
def test_unchecked_parameter_refuses_a_value_that_json_would_change(parameters, value):
    with pytest.raises(BadInput, match=r"value: must be a plain JSON value, not .*TYPE_CHECKING"):
        echo(parameters, "Nowhere").job(value)


@pytest.mark.filterwarnings("ignore:.*cannot decode")
def test_other_parameters_keep_their_types_beside_unchecked_ones():
    run = define("@task\ndef run(id: UUID, *values: Session, **more: Session): return id.int, values, more")

    assert run_task(run.job(UUID(int=7), 1, [2], a=3)).result == (7, (1, [2]), {"a": 3})
    with pytest.raises(BadInput, match="more: must be a plain JSON value, not tuple"):
        run.job(UUID(int=7), a=(1,))


@pytest.mark.filterwarnings("ignore:.*cannot decode")
def test_default_of_an_unchecked_payload_applies():
    run = echo("ctx, value: Annotation = (1, 2)", Iterable[int])

    assert run_task(run.job()).result == run_task(run).result == (1, 2)


def test_optional_parameter_with_an_unknown_type_is_refused_without_a_warning():
    run = echo("value: Annotation = None", "Nowhere | None")

    assert run.job().payload == b"{}"
    with pytest.raises(BadInput, match=r"cannot include `value`.*TYPE_CHECKING"):
        run.job("a")


def test_final_parameter_may_default_to_none():
    assert run_task(echo("value: Annotation = None", Final[int]).job(7)).result == 7


def test_context_after_other_parameters_gets_a_warning_with_the_fix():
    with pytest.warns(UserWarning, match=r"remove `ctx` and call current_context\(\)"):
        define("from leaseforge import Context\n@task\ndef run(url: str, ctx: Context): ...").prepare()


def test_result_with_an_unusable_annotation_counts_as_one_without():
    run, client = define("@task\ndef run(is_plain) -> 'Nowhere': return [1] if is_plain else [Event(1)]"), EagerClient()

    assert client.result(client.enqueue(run.job(True))) == [1]
    with pytest.raises(TaskError, match=r"the Event in result\[0\] .* cannot resolve the annotation of its result"):
        client.result(client.enqueue(run.job(False)))


@pytest.mark.parametrize("parameters", ["value: Annotation", "ctx, value: Annotation"])
@pytest.mark.parametrize(
    ("annotation", "value", "loss"),
    [
        (Event, Refund(1, amount=9), "Refund arrives as Event"),
        (dict[str, Batch], {"a": Batch([Event(1), Refund(2)])}, "Refund arrives as Event"),
        (User, Admin(userId=1), "Admin arrives as User"),
        (bytes, "text", "text arrives as different bytes"),
        (list[bytes], ("text",), "text arrives as different bytes"),
    ],
)
def test_value_that_its_annotation_changes_is_refused(parameters, annotation, value, loss):
    with pytest.raises(BadInput, match=f"^value.*: would change in task 'run': {loss}"):
        echo(parameters, annotation).job(value)


@pytest.mark.parametrize("annotation", [Address, Event | None])
def test_keys_that_the_annotation_does_not_name_are_dropped(annotation):
    job = echo("value: Annotation", annotation).job({"id": 1, "city": "Bonn", "street": "Markt"})

    assert run_task(job).state == "completed"


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Event, Event(1)),
        (Event, {"id": 1}),
        (Batch, Batch((Event(1),))),
        (User, {"userId": 1}),
        (Tagged, {"type": "Tagged", "userId": 1}),
        (dict[int, Event], {"1": Event(1)}),
        (bytes, bytearray(b"a")),
    ],
)
def test_value_that_arrives_whole_gets_no_warning(annotation, value):
    assert run_task(echo("value: Annotation", annotation).job(value)).state == "completed"


def first(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(Session(), *args, **kwargs))


def by_position(function):
    return functools.wraps(function)(lambda *args: function(Session(), *args))


def by_keyword(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, session=Session(), **kwargs))


def nothing(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))


@pytest.mark.filterwarnings("ignore:.*cannot resolve", "ignore:.*Iterable", "ignore:.*HttpUrl")
@pytest.mark.parametrize(
    ("decorator", "parameters", "call", "stored"),
    [
        (first, "session: Session, a: UUID", "UUID(int=7)", ["a"]),
        (first, "session: Session, a: int, b: str = ''", "7, 'x'", ["a", "b"]),
        (first, "session: Session, a: int = 1", "7", ["a"]),
        (first, "session: Session, a, /", "7", ["a"]),
        (first, "session: Session, a: int, *b: int", "7, 8, 9", ["a", "b"]),
        (first, "session: 'Nowhere', a: int", "7", ["a"]),
        (first, "session, a: int", "7", ["a"]),
        (first, "session, a", "a=7", ["a"]),
        (by_position, "session: Session, a: int, b: int", "7, 8", ["a", "b"]),
        (by_keyword, "a: int, session", "7", ["a"]),
        (by_keyword, "a: int, session: Session, b: int", "7, b=8", ["a", "b"]),
        (by_keyword, "session, a", "a=7", ["a"]),
        (by_keyword, "a, *, session: Session", "7", ["a"]),
        (nothing, "a: Iterable[int], b: int = 0", "[7]", ["a"]),
        (nothing, "a: HttpUrl, b: int = 0", "'https://a.example'", ["a"]),
        (nothing, "session: Session, a", "1, 7", ["session", "a"]),
    ],
)
def test_decorator_may_supply_an_argument(decorator, parameters, call, stored):
    body = "return {name: value for name, value in locals().items() if name != 'session'}"
    run = define(f"@task\n@decorator\ndef run({parameters}): {body}", decorator=decorator)

    job = eval(f"run.job({call})", {"run": run, "UUID": UUID})

    assert run_task(job).raise_if_failed().result == eval(f"run({call})")
    assert list(msgspec.json.decode(job.payload)) == stored


def test_supplied_argument_needs_no_warning_and_works_with_key_and_schedule():
    @task(key=lambda user: user)
    @first
    def rename(session: Session, user: int): ...

    @task(schedule=Schedule("0 3 * * *"))
    @first
    def tidy(session: Session): ...

    @task
    @by_keyword
    def greet(ctx, name: str, *, session: Session):
        return name

    Registry([rename, tidy, greet])

    assert (rename.job(7).key, run_task(tidy).state, run_task(greet, "ada").result) == ("7", "completed", "ada")


@pytest.mark.filterwarnings("ignore:.*cannot resolve")
@pytest.mark.parametrize(
    ("decorator", "parameters"),
    [
        (first, "session, shop, token"),
        (first, "session, shop, token: str"),
        (first, "session: 'Nowhere', shop, token"),
        (by_keyword, "shop, token, session"),
        (by_keyword, "shop: object, token: str, session"),
    ],
)
def test_positional_call_is_refused_if_it_leaves_a_choice_of_names(decorator, parameters):
    source = f"@task(unique=lambda shop: shop)\n@decorator\ndef run({parameters}): return [shop, token]"
    run = define(source, decorator=decorator)

    with pytest.raises(BadInput, match=r"a decorator may supply .*`session`.*\. Pass the arguments by keyword"):
        run.job("acme", "t")
    job = run.job(shop="acme", token="t")

    assert (job.unique_key, run_task(job).result) == ("run:acme", ["acme", "t"])


def test_stored_job_with_shifted_names_still_runs():
    sync = task(name="sync")(first(lambda session, shop, token: [shop, token]))

    assert run_task(sync, {"session": "acme", "shop": "t"}).result == ["acme", "t"]


def test_decorated_task_still_needs_its_typed_arguments():
    @nothing
    def rename(user: int): ...

    with pytest.raises(BadInput, match=r"missing required field `user`\. If a decorator supplies an argument"):
        task(rename).job()
    with pytest.raises(TaskError, match="give it defaults"):
        Registry([task(schedule=Schedule("0 3 * * *"))(rename)])


def test_annotations_without_quotes_may_name_later_and_missing_types():
    source = """
@asynccontextmanager
async def resources() -> Nowhere: yield
App(lifespan=resources)

def key(later: Later) -> Nowhere: return later.id
def load(session: Nowhere) -> Later: return Later(2)

@task(key=key)
def run(later: Later, many: list[Later] | None) -> Later:
    return Later(later.id + many[0].id + Steps().run("load", load, None).id)

@dataclass
class Later:
    id: int
"""
    run = define(source, App=App, Steps=Steps, asynccontextmanager=asynccontextmanager)

    job = run.job({"id": 1}, [{"id": 4}])

    assert (job.key, run.decode_result(run_task(job).raise_if_failed().stored).id) == ("1", 7)
