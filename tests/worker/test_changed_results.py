"""A result or a signal that JSON changes is stored, refused when it is used, and usable once it has its annotation."""

import json
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel, field_validator

from leaseforge import Client, Continue, Steps, TaskError, Worker, task
from leaseforge.core.transitions.outbox import messages
from leaseforge.core.transitions.steps.children import check_children
from leaseforge.testing import EagerClient, run_task
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow

PRICE = Decimal("9.99")
PRICES = [PRICE]
MISSING = object()


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def work(redis_url):
    return lambda *tasks: Worker(tasks, redis_url=redis_url).run_until_idle(skip_delays=True, timeout=60)


def returning(value, annotation=MISSING, calls=None):
    def price():
        if calls is not None:
            calls.append(value)
        return value

    if annotation is not MISSING:
        price.__annotations__["return"] = annotation
    return price


@task(isolate=True)
def isolated_price():
    return PRICES


@task
async def async_price():
    return PRICES


@pytest.mark.parametrize(
    "price", [task(returning(PRICES)), async_price, pytest.param(isolated_price, marks=pytest.mark.slow)]
)
def test_result_is_refused_until_it_has_its_annotation(client, work, price):
    job = client.enqueue(price.job())
    work(price)

    with pytest.raises(TaskError, match=r"the Decimal in result\[0\] .* Name its type in the return annotation"):
        client.result(job)
    assert (client.job(job).result, client.result(job.id)) == (b'["9.99"]', ["9.99"])
    assert client.result(job.id, task(name=price.name)(returning(None, list[Decimal]))) == PRICES
    assert client.result(job.id, task(name=price.name)(returning(None, Any))) == ["9.99"]


def test_requeued_job_loses_the_mark_of_its_last_result(client, work):
    job = client.enqueue(task(returning(PRICES)).job())
    work(job.task)
    client.requeue(job)
    work(task(returning("free")))

    assert client.result(job) == "free"


def test_mark_of_a_large_result_keeps_the_record_compact_and_covers_all_parts(client, work):
    rows = {f"customer {number}": {"since": date(2030, 1, 1)} for number in range(100)}
    job = client.enqueue(task(returning(rows, dict)).job())
    work(job.task)

    assert 0 < len(client.job(job).changed_types) <= 64
    with pytest.raises(TaskError):
        client.result(job.id, task(returning(None, dict[str, dict])))
    assert client.result(job.id, task(returning(None, dict[str, dict[str, date]]))) == rows


def doubling(price):
    return task(name="double")(lambda: str(Steps().run("price", price)[0] * 2))


def test_step_is_refused_when_used_and_does_not_run_again_after_the_fix(client, work):
    calls = []
    job = client.enqueue(doubling(returning(PRICES, calls=calls)).job())
    work(job.task)
    client.retry(job)
    work(job.task)
    refused = client.job(job)
    client.retry(job)
    work(doubling(returning(PRICES, list[Decimal], calls)))

    assert (refused.reason, "the Decimal in result" in refused.error.message) == ("bad_step", True)
    assert (client.result(job), calls) == ("19.98", [PRICES])


@pytest.mark.parametrize("use", [lambda row: isinstance(row, dict) and row["id"], json.dumps, lambda row: [row]])
def test_changed_result_cannot_be_skipped_or_passed_on(use):
    row = returning({"id": 1, "day": date(2030, 1, 1)})

    assert run_task(task(name="use", max_attempts=1)(lambda: use(Steps().run("row", row))).job()).state == "dead"


def calling(price):
    return task(name="double")(lambda: str(Steps().call("price", price.job())[0] * 2))


@pytest.mark.parametrize("queue", ["default", "other"])
def test_child_is_refused_when_used_and_does_not_run_again_after_the_fix(client, work, queue):
    calls = []
    untyped, typed = (
        task(queue=queue)(returning(PRICES, annotation, calls)) for annotation in (MISSING, list[Decimal])
    )
    job = client.enqueue(calling(untyped).job())
    work(job.task, untyped)
    reason = client.job(job).reason
    client.retry(job)
    work(calling(typed), typed)

    assert (reason, client.result(job), calls) == ("bad_step", "19.98", [PRICES])


def test_mark_reaches_a_parent_whose_reply_was_lost(client, work, monkeypatch):
    receive = messages.receive_replies_call
    monkeypatch.setattr(messages, "receive_replies_call", lambda queue, _replies: receive(queue, []))
    price = task(queue="other")(returning(PRICES))
    job = client.enqueue(calling(price).job())
    work(job.task, price)
    client.run(check_children("default", at_once=True))
    work(job.task, price)

    assert client.job(job).reason == "bad_step"


def test_tests_refuse_the_outcomes_and_children_that_a_worker_refuses():
    price, eager = task(returning(PRICES)), EagerClient()
    waiting = task(name="wait")(lambda: Steps().wait_for("price")[0] * 2)

    for parent in (doubling(price.function), calling(price), waiting):
        assert run_task(parent.job(), steps={"price": PRICES}).reason == "bad_step"
    assert eager.job(eager.enqueue(calling(price).job())).reason == "bad_step"


@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("fix", ["type", "plain signal"])
def test_signal_is_rejected_until_the_wait_has_its_type_or_a_plain_value(client, work, is_early, fix):
    def waiting(*annotation):
        return task(name="wait")(lambda: str(Steps().wait_for("price", *annotation)[0] * 2))

    job = client.enqueue(waiting().job())
    if not is_early:
        work(job.task)
    client.signal(job, "price", PRICES)
    work(job.task)
    error = client.job(job).error
    if fix == "plain signal":
        client.signal(job, "price", ["9.99"])
    client.retry(job)
    work(waiting(list[Decimal]) if fix == "type" else job.task)

    assert "the Decimal in value[0] would arrive as plain JSON. Pass its type to `wait_for`" in error.message
    assert client.result(job) == ("19.98" if fix == "type" else "9.999.99")


@dataclass
class Payment:
    amount: Decimal
    details: dict


@pytest.mark.parametrize(("details", "state"), [({"bank": "ING"}, "completed"), ({"day": date(2030, 1, 1)}, "dead")])
def test_signal_is_rejected_only_for_a_value_inside_its_bare_dict(details, state):
    waiting = task(name="wait")(lambda: len(Steps().wait_for("paid", list[Payment])))

    assert run_task(waiting.job(), steps={"paid": [Payment(PRICE, details)] * 500}).state == state


def test_mark_of_a_signal_goes_with_its_part(client, work, redis_url):
    @task(queue="line")
    def crawl():
        Steps().wait_for("price", Decimal)
        return Continue()

    job = client.enqueue(crawl.job())
    for name in ("price", "later"):
        client.signal(job, name, PRICE)
    work(crawl)

    with LiveQueue(redis_url) as queue:
        fields = queue.raw.hkeys(queue.key(f"job:{job.id}:steps"))
    assert ["later" in str(field) for field in fields if "changed_types" in str(field)] == [True]


class Cents(BaseModel):
    amount: int

    @field_validator("amount")
    @classmethod
    def from_euros(cls, amount):
        return amount * 100


class SafeCents(BaseModel):
    amount: int


def test_model_that_would_convert_twice_is_refused_until_its_validators_are_safe():
    eager, price = EagerClient(), returning(Cents(amount=5), Cents)
    job = eager.enqueue(task(price).job())
    in_step = task(name="step")(lambda: Steps().run("price", price).amount)
    in_signal = task(name="wait")(lambda: Steps().wait_for("price", Cents).amount)

    with pytest.raises(TaskError, match="Cents changes when it is validated again"):
        eager.result(job)
    assert eager.result(job.id, task(returning(None, SafeCents))).amount == 500
    assert run_task(in_step.job()).reason == "bad_step"
    assert run_task(in_signal.job(), steps={"price": Cents(amount=5)}).reason == "bad_step"
    assert run_task(in_signal.job(), steps={"price": {"amount": 5}}).result == 500


@dataclass
class Review:
    order: int


@dataclass
class Fraud(Review):
    loss: Decimal


@task(isolate=True, queue="other")
def review() -> Review:
    return Fraud(1, PRICE)


def test_subclass_survives_redis_as_a_step_a_child_a_signal_and_a_result(client, work):
    @task
    def ship() -> Review:
        steps = Steps()
        found = [steps.run("step", review.function), steps.call("child", review.job()), steps.wait_for("it", Review)]
        assert found == [Fraud(1, PRICE)] * 3
        return found[0]

    job = client.enqueue(ship.job())
    client.signal(job, "it", Fraud(1, PRICE))
    work(ship, review)

    assert client.result(job) == Fraud(1, PRICE)
    assert client.result(job.id) == {"order": 1, "loss": "9.99"}
