"""No item of a loop or of `map` gets the result of another, and harmless deploys pass."""

import asyncio
import uuid
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import msgspec
import pytest
from pydantic import BaseModel

from leaseforge import AsyncSteps, Client, PermanentFailure, Steps, Worker, current_context, named_job, task
from leaseforge.model.steps import Child
from leaseforge.tasks.child_matching import describe_items, digest_job, match_children
from leaseforge.testing import EagerClient, run_task
from tests.support import eventually_sync

NAMES = ["ada", "bob", "cyd"]


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


# The children of `map`


def match(first, later, *, is_deployed=False, has_items=True):
    """Returns the position of the child that each later payload gets, or None."""
    jobs = [named_job("invoice", payload) for payload in first]
    items = describe_items(jobs, "old") if has_items else ""
    children = [Child(str(n), "q", digest=digest_job(job.type, job.payload), items=items) for n, job in enumerate(jobs)]
    later_jobs = [named_job("invoice", payload) for payload in later]
    return [child and int(child.id) for child in match_children(children, later_jobs, "new" if is_deployed else "old")]


@pytest.mark.parametrize("is_deployed", [False, True])
@pytest.mark.parametrize(
    ("first", "later"),
    [
        (lambda name: {"name": name}, lambda name: {"name": name, "tax": len(name)}),
        (lambda name: {"name": name, "model": "small"}, lambda name: {"name": name, "model": "large"}),
        (lambda name: {"name": name, "draft": True}, lambda name: {"name": name}),
        (lambda name: {"to": {"name": name}}, lambda name: {"to": {"name": name, "zip": ""}}),
        (lambda name: {"lines": [{"name": name}]}, lambda name: {"lines": [{"name": name, "tax": 0}]}),
        (lambda name: f"Summarise:\n{name}", lambda name: f"Write a summary of {name} in French"),
    ],
    ids=["new argument", "shared value", "removed argument", "new field", "new field in a list", "edited prompt"],
)
def test_item_keeps_its_child_when_all_jobs_change_and_move(first, later, is_deployed):
    assert match(map(first, NAMES), map(later, reversed(NAMES)), is_deployed=is_deployed) == [2, 1, 0]


@pytest.mark.parametrize(
    ("later", "options", "expected"),
    [
        (["dan", "eve", "fay"], {}, [None, None, None]),
        (["ada", "dan", "cyd"], {}, [0, None, 2]),
        (["ada", "dan", "cyd"], {"is_deployed": True}, [0, None, 2]),
        (["ada", "dan", "cyd"], {"has_items": False}, [0, None, 2]),
        (["ADA", "BOB", "CYD"], {"is_deployed": True}, [0, 1, 2]),
        (["ADA", "BOB", "CYD"], {"has_items": False}, [0, 1, 2]),
    ],
)
def test_positions_count_only_if_a_deploy_may_have_rewritten_all_jobs(later, options, expected):
    assert match(NAMES, later, **options) == expected


@pytest.mark.parametrize(
    ("first", "later"),
    [
        ([{"name": "ada"}], [{"name": "dan"}]),
        ([{"ada": 1}, {"bob": 1}], [{"dan": 1}, {"eve": 1}]),
        ([{"n": 0, "name": "ada"}, {"n": 1, "name": "bob"}], [{"n": 0, "name": "bob"}, {"n": 1, "name": "ada"}]),
        ([{"ids": [1, 2]}, {"ids": []}], [{"ids": [3]}, {"ids": [4]}]),
        ([{f"{n}.{key}": 1 for key in range(90)} for n in range(3)], [{}, {}, {}]),
        ([b"\xff", b"\xfe"], [b"\xfd", b"\xfc"]),
    ],
    ids=["one job", "names as keys", "counter", "lists", "many fields", "bytes"],
)
def test_other_items_get_no_child(first, later):
    assert match(first, later) == [None] * len(later)


@pytest.mark.parametrize("names", [NAMES, ["ada"]], ids=["three jobs", "one job"])
@pytest.mark.parametrize(
    "stamp",
    [
        lambda time: time,
        lambda time: time.replace(tzinfo=None),
        lambda time: time.astimezone().replace(tzinfo=None),
        lambda time: time.timestamp(),
        lambda time: [{"at": time}],
    ],
    ids=["aware", "naive UTC", "naive local", "seconds", "in a list"],
)
def test_current_time_is_no_part_of_an_item(stamp, names):
    def build(names, seconds):
        start = datetime.now(UTC) + timedelta(seconds=seconds)
        return [{"name": name, "at": stamp(start + timedelta(seconds=n))} for n, name in enumerate(names)]

    assert match(build(names, -5), build(names[::-1], 3600)) == list(range(len(names)))[::-1]
    assert match(build(names, -5), build(map(str.upper, names), 3600)) == [None] * len(names)
    assert match(build(names, -3600), build(names, -5)) == [None] * len(names)


def test_current_time_is_the_item_if_nothing_else_differs():
    now = datetime.now(UTC)
    first, later = ([{"shop": "acme", "second": now - timedelta(seconds=n)} for n in ns] for ns in ((3, 4), (1, 2)))

    assert match(first, later) == [None, None]


def test_map_with_random_ids_fails_in_its_first_test_and_names_the_field():
    @task
    def parent() -> None:
        Steps().map("m", [named_job("ship", {"order": {"id": uuid.uuid4()}, "tax": 1}) for _ in range(2)])

    message = run_task(parent.job(), steps={"m": [None, None]}).error.message

    assert "has other jobs than it started (compared by 'order.id')" in message
    assert "create random values and times in a step" in message


def test_stored_digests_stay_the_same():
    jobs = [named_job("invoice", {"text": f"Bill {name}", "tax": 1}) for name in NAMES[:2]]

    assert describe_items(jobs, "code") == '["code",[["text"]],["2a614cac9d62a3e6","8af79dbba734698b"]]'


@task
def invoice(name: str, tax: int = 0) -> str:
    return f"invoice of {name}"


def build_invoices(change):
    if current_context().attempt == 1:
        return [invoice.job(name) for name in NAMES]
    if change == "items":
        return [invoice.job(name) for name in ("dan", "eve", "fay")]
    return [invoice.job(name, tax=19) for name in reversed(NAMES)]


@task
def bill(change: str) -> list[str]:
    return Steps().map("invoices", build_invoices(change))


@task
async def bill_async(change: str) -> list[str]:
    return await AsyncSteps().map("invoices", build_invoices(change))


@task(isolate=True)
def bill_isolated(change: str) -> list[str]:
    return bill(change)


@pytest.mark.slow
@pytest.mark.parametrize("parent", [bill, bill_async, bill_isolated], ids=lambda parent: parent.name)
def test_map_returns_the_results_of_its_own_items_or_none(client, redis_url, parent):
    replaced, changed = client.enqueue_many([parent.job("items"), parent.job("arguments")])

    Worker([parent, invoice], redis_url=redis_url).run_until_idle(timeout=60)

    assert client.result(changed, timeout=0) == ["invoice of cyd", "invoice of bob", "invoice of ada"]
    assert client.job(replaced).reason == "bad_step"
    assert "has other jobs than it started" in client.job(replaced).error.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later", "state", "expected"),
    [(["ada", "rob"], "completed", ["ada", "bob", "rob"]), (["dan", "eve"], "dead", ["ada", "bob"])],
)
def test_retry_replaces_a_failed_child_but_no_completed_one(client, redis_url, later, state, expected):
    names, sent = ["ada", "bob"], []

    @task
    def send(name: str) -> None:
        sent.append(name)
        if name == "bob":
            raise PermanentFailure("no such customer")

    @task
    def parent() -> None:
        Steps().map("send", map(send.job, names))

    with Worker([parent, send], redis_url=redis_url) as worker:
        job = client.enqueue(parent.job())
        worker.run_until_idle()
        names = later
        client.retry(job)
        worker.run_until_idle()

    assert (client.job(job).state, sorted(sent)) == (state, expected)


# Counted steps


def charge(name, **options): ...


@dataclass(slots=True)
class Customer:
    name: str

    def charge(self): ...


class Record(msgspec.Struct):
    name: str


class Model(BaseModel):
    name: str


class Row:
    """Like a model of Django."""

    pk = None

    def __init__(self, pk):
        self.pk = pk


def run_twice(step, first, later):
    """Runs a counted loop over the first names, and then starts again with the later ones."""

    @task
    def loop() -> None:
        steps = Steps()
        is_later = current_context().attempt > len(first)
        for n, name in enumerate(later if is_later else first):
            step(steps, f"charge {n}", name)

    return run_task(loop.job())


@pytest.mark.parametrize(
    "step",
    [
        lambda steps, step, name: steps.run(step, charge, name),
        lambda steps, step, name: steps.run(step, charge, name=name, key=f"{current_context().job_id}:{step}"),
        lambda steps, step, name: steps.run(step, lambda: charge(name)),
        lambda steps, step, name: steps.run(step, partial(charge, name)),
        lambda steps, step, name: steps.run(step, Customer(name).charge),
        lambda steps, step, name: steps.run(step, charge, {"to": [Model(name=name)]}),
        lambda steps, step, name: steps.run(step, charge, Row(name)),
        lambda steps, step, name: steps.run(step, charge, Record(name), session=object()),
        lambda steps, step, name: steps.run(step, charge, Path(name), catalog=[list(range(1000))] * 1000),
    ],
    ids=["argument", "idempotency key", "closure", "partial", "method", "model", "row", "session", "large argument"],
)
@pytest.mark.parametrize(
    ("later", "reason"),
    [(["bob", "ada"], "bad_step"), (["cyd", "bob", "ada"], "bad_step"), (["ADA", "BOB", "CYD"], None)],
    ids=["swapped", "moved to a new step", "changed"],
)
def test_counted_loop_is_dead_only_if_its_items_move(step, later, reason):
    assert (run_twice(step, ["ada", "bob"], later).reason or None) == reason


def test_polling_loop_passes_when_a_deploy_changes_its_arguments_and_is_rolled_back():
    @task
    def poll() -> None:
        version = "new" if current_context().attempt in (3, 4) else "old"
        for turn in range(6):
            Steps().run(f"poll {turn}", charge, version)

    assert run_task(poll.job()).state == "completed"


def test_loop_with_the_item_in_its_names_may_pass_a_counter():
    @task
    def loop() -> None:
        for n, name in enumerate(NAMES if current_context().attempt <= len(NAMES) else reversed(NAMES)):
            Steps().run(f"report {name}", charge, n)

    assert run_task(loop.job()).state == "completed"


@dataclass
class Api:
    token: str = ""

    def poll(self):
        self.token = "token"


def test_polling_loop_passes_when_a_step_changes_its_own_argument():
    @task
    def poll() -> int:
        api, attempt = Api(), current_context().attempt
        for turn in range(5):
            Steps().run(f"poll {turn}", api.poll)
            if (attempt, turn) == (1, 1):
                raise ConnectionError
        return attempt

    eager = EagerClient()

    assert eager.result(eager.enqueue(poll.job())) == 2


def note(file: str, name: str) -> None:
    with Path(file).open("a") as lines:
        print(name, file=lines)
    if name == "cyd" and current_context().attempt == 1:
        raise ConnectionError


def note_beside_others(file: str, name: str) -> None:
    """A step that fails at once would keep the others from starting."""
    if name == "cyd" and current_context().attempt == 1:
        eventually_sync(lambda: Path(file).exists() and len(Path(file).read_text().split()) == 2)
    note(file, name)


def list_names():
    return ["ada", "cyd", "bob"] if current_context().attempt == 1 else ["bob", "ada", "cyd"]


@task(retry_delay=0)
def charge_all(file: str) -> None:
    for n, name in enumerate(list_names()):
        Steps().run(f"charge {n}", note, file, name)


@task(retry_delay=0, isolate=True)
def charge_isolated(file: str) -> None:
    charge_all(file)


@task(retry_delay=0)
async def charge_in_parallel(file: str) -> None:
    await AsyncSteps().run("begin", int)
    names = ["cyd", "ada", "bob"] if current_context().attempt == 1 else ["bob", "ada", "cyd"]
    charges = (AsyncSteps().run(f"charge {n}", note_beside_others, file, name) for n, name in enumerate(names))
    await asyncio.gather(*charges)


@pytest.mark.slow
@pytest.mark.parametrize("loop", [charge_all, charge_isolated, charge_in_parallel], ids=lambda loop: loop.name)
def test_retry_in_another_order_charges_nobody_twice(client, redis_url, tmp_path, loop):
    job = client.enqueue(loop.job(str(tmp_path / "charged")))

    Worker([loop], redis_url=redis_url).run_until_idle(skip_delays=True, timeout=60)

    charged = (tmp_path / "charged").read_text().split()
    assert "have swapped arguments" in client.job(job).error.message
    assert sorted(charged) == sorted(set(charged))


@pytest.mark.slow
@pytest.mark.parametrize(
    "wait",
    [
        lambda step, name: Steps().call(step, invoice.using(queue="later").job(name)),
        lambda step, name: Steps().approval(step, f"Refund {name}?"),
        lambda step, name: Steps().wait_for(step, str, signal=name),
    ],
    ids=["call", "approval", "wait_for"],
)
def test_counted_wait_does_not_give_its_answer_to_another_item(client, redis_url, wait):
    names = ["ada", "bob"]

    @task
    def loop() -> None:
        for n, name in enumerate(names):
            wait(f"wait {n}", name)

    job = client.enqueue(loop.job())
    Worker([loop], redis_url=redis_url).run_until_idle()
    names.reverse()
    if client.job(job).waits_for == "approval":
        client.decide(job, "wait 0", approved=True)
    client.signal(job, "ada", "paid")
    Worker([loop, invoice], redis_url=redis_url, queues="default,later").run_until_idle()

    assert "have swapped arguments" in client.job(job).error.message
