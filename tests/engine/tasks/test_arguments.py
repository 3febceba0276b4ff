"""Ordinary functions as tasks: how their arguments are checked, stored and passed."""

import asyncio
import contextvars
import decimal
import functools
import pickle
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from pathlib import Path, PurePosixPath
from typing import Annotated, Any
from uuid import UUID

import msgspec
import pytest
from pydantic import BaseModel

from leaseforge import BadInput, Context, FunctionTask, Schedule, TaskError, current_context, named_job, task
from leaseforge.tasks.registry import Registry
from leaseforge.testing import run_task


@dataclass
class Seat:
    row: int


class Changes(BaseModel):
    name: str = ""
    city: str = "Bonn"


class Rendered(str):
    """Like Django's SafeString."""


@task(queue="mail", key=lambda team: team, search=["team"])
def invite(address: str, team: int, note: str = "") -> str:
    return f"{address} {team} {note}".strip()


@task
def everything(first: int, second: int = 2, /, third: int = 3, *rest: date, flag: bool = False, **more: Seat) -> str:
    return repr((first, second, third, rest, flag, more))


@task
def cleanup() -> str:
    return "clean"


def test_arguments_are_stored_by_name_with_key_and_search_fields() -> None:
    job = invite.job("ada", team=7)

    assert (job.type, job.queue, job.payload) == ("invite", "mail", b'{"address":"ada","team":7}')
    assert (job.key, job.search) == ("7", ("team:7",))
    assert run_task(job).result == invite("ada", 7) == "ada 7"


@pytest.mark.parametrize(
    ("args", "kwargs", "stored"),
    [
        ((1,), {}, {"first": 1}),
        ((1,), {"third": 5, "flag": True}, {"first": 1, "third": 5, "flag": True}),
        ((1, 4, 5, date(2030, 1, 2)), {}, {"first": 1, "second": 4, "third": 5, "rest": ["2030-01-02"]}),
        ((1,), {"self": Seat(3), "delay": Seat(4)}, {"first": 1, "self": {"row": 3}, "delay": {"row": 4}}),
    ],
)
def test_every_kind_of_parameter_arrives_as_in_a_plain_call(args: Any, kwargs: Any, stored: Any) -> None:
    job = everything.job(*args, **kwargs)

    assert msgspec.json.decode(job.payload) == stored
    assert run_task(job).result == everything(*args, **kwargs)


@pytest.mark.parametrize(
    ("target", "args", "kwargs", "reason"),
    [
        (invite, ("ada",), {}, r"invite\(address, team, note\): Object missing required field `team`"),
        (invite, ("ada", "7"), {}, r"Expected `int`, got `str` - at `\$.team`"),
        (invite, ("ada", 7, "", 1), {}, "takes 3 by position, not 4"),
        (invite, ("ada", 7), {"team": 8}, "`team` is given twice"),
        (invite, ("ada", 7), {"delay": 60}, r"unknown field `delay`. Pass job options to using\(\)"),
        (invite, (object(), 7), {}, "cannot be encoded as JSON"),
        (everything, (), {"first": 1}, "`first` can be passed by position only"),
        (everything, (1,), {"other": 5}, "Expected `object`, got `int`"),
        (cleanup, (1,), {}, "takes 0 by position"),
    ],
)
def test_wrong_arguments_fail_in_the_caller(target: Any, args: Any, kwargs: Any, reason: str) -> None:
    with pytest.raises(BadInput, match=reason):
        target.job(*args, **kwargs)


@pytest.mark.parametrize(
    ("target", "stored", "result", "reason"),
    [
        (invite, {"address": "ada", "team": 7}, "ada 7", None),
        (invite, {"address": "ada"}, None, "bad_payload"),
        (invite, {"address": "ada", "team": 7, "removed": 1}, None, "bad_payload"),
        (cleanup, None, "clean", None),
        (cleanup, b"", "clean", None),
        (everything, {"first": 1, "rest": ["2030-01-02"]}, everything(1, 2, 3, date(2030, 1, 2)), None),
    ],
)
def test_a_job_of_another_producer_or_version_runs_if_it_fits(
    target: Any, stored: Any, result: Any, reason: Any
) -> None:
    attempt = run_task(target, stored)

    assert (attempt.result, attempt.reason) == (result, reason)


def test_annotations_convert_and_are_optional() -> None:
    @task
    def book(seat: Seat, id: UUID, changes: Changes, extra, text: str = None) -> Any:  # type: ignore[no-untyped-def, assignment] # noqa: RUF013
        return [seat.row, id.int, changes.model_dump(exclude_unset=True), extra, text]

    job = book.job(Seat(3), UUID(int=5), Changes(name="Ada"), (1, 2), None)  # type: ignore[arg-type]

    assert run_task(job).result == [3, 5, {"name": "Ada"}, [1, 2], None]


def test_paths_are_arguments_and_results() -> None:
    @task
    def join(folder: Path, names: list[PurePosixPath], into: Path | None = None) -> Path:
        return (into or folder).joinpath(*names)

    attempt = run_task(join.job(Path("scans"), [PurePosixPath("a.pdf")], None))

    assert join.decode_result(attempt.stored) == Path("scans/a.pdf")
    assert b'"folder":{"type":"string"}' in join.payload_schema
    with pytest.raises(BadInput, match="Expected `str`, got `int`"):
        join.job(5, [])  # type: ignore[arg-type]


def test_bytes_need_their_annotation() -> None:
    @task
    def send(body: bytes, files: Any = None) -> bytes:
        return body

    assert run_task(send.job(b"\xff")).result == b"\xff"
    for files in (b"\xff", {"logo": [b"\xff"]}, {1: (b"\xff",)}):
        with pytest.raises(BadInput, match=r"Annotate it as `files: .*bytes"):
            send.job(b"", files)


def test_a_subclass_of_str_is_an_argument_and_a_result() -> None:
    @task
    def shout(text: str) -> str:
        return Rendered(text.upper())

    assert run_task(shout.job(Rendered("hi"))).stored == b'"HI"'


def test_an_optional_parameter_with_a_type_that_json_cannot_hold_must_be_left_out() -> None:
    @task
    def optional(number: int, lock: threading.Event | None = None) -> int:
        return number

    assert run_task(optional.job(4)).result == 4
    with pytest.raises(BadInput, match=r"cannot include `lock`.*Event is not supported"):
        optional.job(4, None)


def test_the_schema_for_forms_has_simple_defaults_but_no_secrets() -> None:
    @task
    def sync(shop: str, limit: int = 5, api_key: str = "k", database: str = "postgres://ada:pw@db/shop") -> None: ...

    schema = msgspec.json.decode(Registry([sync]).forms()["sync"])["$defs"]["Arguments"]

    defaults = [(name, field.get("default")) for name, field in schema["properties"].items()]
    assert defaults == [("shop", None), ("limit", 5), ("api_key", None), ("database", None)]
    assert schema["required"] == ["shop"]


def test_a_traceback_starts_in_the_task() -> None:
    @task
    def divide(by: int) -> float:
        return 1 / by

    assert run_task(divide.job(0)).traceback.splitlines()[1].endswith("in divide")


def test_a_stacked_decorator_gets_required_arguments_by_position() -> None:
    def recorded(function: Callable[..., Any]) -> Any:
        @functools.wraps(function)
        def wrapper(*args: Any, **kwargs: Any) -> Any:
            return args, kwargs, function(*args, **kwargs)

        return wrapper

    @task
    @recorded
    def price(seat: Seat, discount: int = 0) -> int:
        return seat.row - discount

    assert run_task(price.job(seat=Seat(3), discount=1)).result == ((Seat(3),), {"discount": 1}, 2)


def test_using_adds_options_and_leaves_the_task_as_it_is() -> None:
    urgent = invite.using(priority=5, delay=1)

    job = urgent.using(delay=60, key="vip").job("ada", 7)

    assert (job.priority, job.delay, job.key, job.task) == (5, 60, "vip", invite)
    assert (invite.job("ada", 7).priority, urgent.job("ada", 7).delay) == (0, 1)
    assert list(Registry([urgent, invite])) == [invite]
    with pytest.raises(BadInput, match="did you mean delay"):
        invite.using(dely=5).job("ada", 7)  # type: ignore[call-arg]


def test_options_of_using_survive_pickle() -> None:
    job = pickle.loads(pickle.dumps(invite.using(delay=60).using(priority=5))).job("ada", 7)

    assert (job.delay, job.priority, job.task) == (60, 5, invite)


def test_the_id_of_a_job_may_be_a_uuid() -> None:
    assert invite.using(id=UUID(int=7)).job("ada", 7).id == named_job("a", id=UUID(int=7)).id == str(UUID(int=7))


@pytest.mark.parametrize(
    ("options", "failures", "is_last"),
    [({}, 2, False), ({}, 3, True), ({"max_attempts": 1}, 0, True), ({"max_attempts": 0}, 50, False)],
)
def test_the_last_attempt_is_the_one_that_makes_the_job_dead(options: Any, failures: int, is_last: bool) -> None:
    @task(max_attempts=4)
    def fail() -> None:
        raise ValueError(current_context().is_last_attempt)

    attempt = run_task(fail, failures=failures, attempt=9, **options)

    assert (str(attempt.exception), attempt.state == "dead") == (str(is_last), is_last)


def test_a_key_function_gets_the_arguments_that_it_names_with_defaults() -> None:
    def export(customer: str, region: str = "eu") -> None: ...

    assert task(key=lambda region, customer: f"{region}/{customer}")(export).job("acme").key == "eu/acme"
    with pytest.raises(TaskError, match="write key=lambda customer: customer"):
        task(key=lambda arguments: arguments["customer"])(export)


def test_a_schedule_needs_defaults_for_all_arguments() -> None:
    def tidy(days: int = 30) -> int:
        return days

    nightly = task(schedule=Schedule("0 3 * * *"))

    assert run_task(nightly(tidy).job()).result == 30
    with pytest.raises(TaskError, match="give it defaults"):
        nightly(invite.function)


@pytest.mark.parametrize(
    ("annotation", "payload", "expected"),
    [
        (int, (), 500),
        (int, (None,), 500),
        (int, (3,), 3),
        (int | None, (), 500),
        (int | None, (None,), None),
        (Any, (), 500),
    ],
)
def test_the_default_of_a_payload_applies(annotation: Any, payload: Any, expected: int | None) -> None:
    def clean(ctx: Context, size: Any = 500) -> Any:
        return size

    clean.__annotations__["size"] = annotation

    assert run_task(task(clean).job(*payload)).raise_if_failed().result == expected
    assert run_task(task(clean), *payload).result == expected


type ShopContext = Context[Seat]


@pytest.mark.parametrize(
    ("parameters", "context", "takes_context"),
    [
        ("ctx", None, True),
        ("ctx: 'ShopCtx'", None, True),
        ("_", None, True),
        ("job_ctx, payload", None, True),
        ("context: object, payload", None, True),
        ("run: Context, payload", None, True),
        ("run: 'Context[LaterState]', payload", None, True),
        ("run: 'ShopContext', payload", None, True),
        ("run: Annotated[Context[Seat] | None, 'note']", None, True),
        ("job, payload", True, True),
        ("context: str", None, False),
        ("context: Seat, name", None, False),
        ("context: TenantContext", None, False),
        ("context: decimal.Context", None, False),
        ("template_context, name", None, False),
        ("_id: str", None, False),
        ("_id, name", None, False),
        ("context, name", False, False),
        ("name, ctx", None, False),
        ("*, context", None, False),
    ],
)
def test_the_first_parameter_decides_the_kind(parameters: str, context: Any, takes_context: bool) -> None:
    scope = globals() | {"decimal": decimal, "Annotated": Annotated}
    exec(f"def render({parameters}): ...", scope)

    assert isinstance(task(context=context)(scope["render"]), FunctionTask) is not takes_context


def test_an_argument_named_context_gets_its_value() -> None:
    @task
    def summarise(context: str) -> str:
        return f"Summarise: {context}"

    assert run_task(summarise.job("a text")).result == "Summarise: a text"
    assert run_task(summarise, {"context": "a text"}).result == "Summarise: a text"


def report() -> str:
    current_context().progress(50)
    return current_context().enqueue(invite.using(priority=2).job("ada", 7)).queue


async def report_from_thread() -> str:
    return await asyncio.to_thread(report)


def report_with_context(ctx: Context) -> str:
    assert current_context() is ctx
    return report()


@pytest.mark.parametrize("function", [report, report_from_thread, report_with_context])
def test_the_current_context_is_that_of_the_job(function: Any) -> None:
    attempt = run_task(task(function)).raise_if_failed()

    assert (attempt.result, attempt.progress and attempt.progress.percent) == ("mail", 50)
    assert [(job.type, job.priority) for job in attempt.follow_ups] == [("invite", 2)]


def test_there_is_no_current_context_outside_a_job() -> None:
    def outside() -> None:
        run_task(task(report))
        assert current_context(required=False) is None
        current_context()

    with pytest.raises(RuntimeError, match="no job is running"):
        contextvars.Context().run(outside)


def test_run_task_needs_the_task_of_a_job() -> None:
    with pytest.raises(BadInput, match=r"task\.job"):
        run_task(named_job("invite"))


def test_all_equal_names_are_reported_with_their_remedy() -> None:
    copies = [task(invite.function), task(cleanup.function)]

    with pytest.raises(TaskError, match=rf'(?s)name="{__name__}.invite".*name="{__name__}.cleanup"'):
        Registry([invite, cleanup, *copies])
