"""No item of a loop or of `map` gets the result of another, and harmless deploys pass."""

import asyncio
import uuid
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec
import pytest
from pydantic import BaseModel

from leaseforge import AsyncSteps, Client, PermanentFailure, Steps, Worker, current_context, task
from leaseforge.testing import EagerClient, run_task
from tests.support import eventually_sync

NAMES = ["ada", "bob", "cyd"]


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


# The children of `map`


@dataclass
class Invoice:
    name: str


@task(name="item_invoice")  # `map` can look it up by name, and other tests define an `invoice` in this process
def invoice(name: str, note: str = "") -> Invoice:
    return Invoice(name)


def listed(names, note=""):
    return [invoice.job(name, note) for name in names]


def keyed(names):
    return {name: invoice.job(name, str(uuid.uuid4())) for name in names}


ADA, BOB, CYD = map(Invoice, NAMES)
BY_NAME = {"ada": ADA, "bob": BOB, "cyd": CYD}


@pytest.mark.parametrize(
    ("first", "later", "expected"),
    [
        (listed(NAMES), listed(NAMES[::-1]), [CYD, BOB, ADA]),
        (listed(NAMES), listed(["dan", "eve", "fay"]), "dict(enumerate(jobs))"),
        (listed(NAMES, "acme"), listed(NAMES, "globex"), "dict(enumerate(jobs))"),
        (listed(["ada"]), listed(["dan"]), "dict(enumerate(jobs))"),
        (keyed(NAMES), keyed(NAMES[::-1]), BY_NAME),
        (keyed(NAMES), keyed(["dan"]), BY_NAME),
        (keyed(NAMES), {}, BY_NAME),
        ({}, keyed(NAMES), {}),
        (listed(NAMES), dict(zip("xyz", listed(NAMES[::-1]), strict=True)), {"x": CYD, "y": BOB, "z": ADA}),
        (listed(NAMES), dict(enumerate(listed(NAMES, "new"))), {0: ADA, 1: BOB, 2: CYD}),
        (listed(NAMES), keyed(NAMES), "dict(enumerate(jobs))"),
        (listed(NAMES), {}, "started 3 jobs, and now has 0"),
        ({(1, 2): invoice.job("ada")}, None, "strings or integers as keys, not tuple"),
        ({True: invoice.job("ada")}, None, "strings or integers as keys, not bool"),
        ({"\ud800": invoice.job("ada")}, None, "valid Unicode"),
        ({2**64: invoice.job("ada")}, None, "64 bits"),
    ],
)
def test_later_attempt_gets_the_results_of_equal_jobs_or_of_the_stored_keys(first, later, expected):
    returned = []

    @task
    def parent() -> None:
        returned.append(Steps().map("m", first if current_context().attempt == 1 else later))

    outcome = run_task(parent.job(), steps={"m": BY_NAME if isinstance(first, dict) else [ADA, BOB, CYD][: len(first)]})

    if isinstance(expected, str):
        assert (outcome.reason, expected in outcome.error.message) == ("bad_step", True)
    else:
        assert repr(returned) == repr([expected])


def build_invoices(form):
    names = NAMES if current_context().attempt == 1 else ["dan", "eve", "fay"]
    return listed(names) if form == "list" else keyed(names) | {7: invoice.job("seven")}


@task
def bill(form: str) -> str:
    return repr(Steps().map("invoices", build_invoices(form)))


@task
async def bill_async(form: str) -> str:
    return repr(await AsyncSteps().map("invoices", build_invoices(form)))


@task(isolate=True)
def bill_isolated(form: str) -> str:
    return bill(form)


@pytest.mark.slow
@pytest.mark.parametrize("parent", [bill, bill_async, bill_isolated], ids=lambda parent: parent.name)
def test_map_returns_the_results_of_its_own_items_or_none(client, redis_url, parent):
    with_list, with_keys = client.enqueue_many([parent.job("list"), parent.job("dictionary")])

    Worker([parent, invoice], redis_url=redis_url).run_until_idle(timeout=60)

    assert client.result(with_keys, timeout=0) == repr(BY_NAME | {7: Invoice("seven")})
    assert [child.key for child in client.steps(with_keys)[0].children] == [*NAMES, 7]
    assert client.job(with_list).reason == "bad_step"
    assert "has other jobs than it started" in client.job(with_list).error.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later", "payload", "expected", "runs"),
    [
        (["bob", "ada"], None, ["bob", "ada"], ["ada", "bob", "bob"]),
        (["bob", "cyd"], None, ["ada", "bob", "cyd"], ["ada", "bob", "bob", "cyd"]),
        ([], None, ["ada"], ["ada", "bob"]),
        (["ada"], {"shop": "new"}, ["ada"], ["ada", "ada", "bob"]),
    ],
    ids=["same keys", "only open work", "no keys", "new payload"],
)
def test_retry_of_a_dictionary_matches_by_key(client, redis_url, later, payload, expected, runs):
    names, sent = ["ada", "bob"], []

    @task
    def send(name: str, token: uuid.UUID) -> str:
        sent.append(name)
        if name == "bob" and names is not later:
            raise PermanentFailure("no such customer")
        return name

    @task
    def parent(shop: str) -> list[tuple[str, str]]:
        return list(Steps().map("send", {name: send.job(name, uuid.uuid4()) for name in names}).items())

    with Worker([parent, send], redis_url=redis_url) as worker:
        job = client.enqueue(parent.job("old"))
        worker.run_until_idle()
        names = later
        client.retry(job, **({"payload": payload} if payload else {}))
        worker.run_until_idle()

    assert (client.result(job, timeout=0), sorted(sent)) == ([(name, name) for name in expected], runs)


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
