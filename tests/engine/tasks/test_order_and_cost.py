"""The options `ordered` and `cost` of tasks and jobs, and the combinations that are refused."""

from decimal import Decimal
from fractions import Fraction

import pytest

from leaseforge import BadInput, Client, Schedule, TaskError, task
from leaseforge.testing import run_task


@task(key=lambda account: account, ordered=True, cost=lambda text: len(text) / 4)
def post(account: str, text: str = "") -> None: ...


@pytest.mark.parametrize(
    ("options", "stored"),
    [
        ({}, (True, 1, 3)),
        ({"ordered": None, "cost": None}, (True, 1, 3)),
        ({"ordered": False, "cost": 0}, (False, None, 1)),
        ({"cost": Decimal("7.5")}, (True, 1, 8)),
        ({"cost": Fraction(9, 2)}, (True, 1, 5)),
    ],
)
def test_job_has_the_options_of_its_task_unless_it_brings_others(redis_url, options, stored):
    with Client(redis_url) as client:
        job = client.job(client.enqueue(post.using(**options).job("acme", "nine char")))

    assert (job.ordered, job.key_limit, job.cost) == stored


def test_run_task_takes_an_ordered_task_with_a_payload():
    assert run_task(post, {"account": "acme"}).state == "completed"


def test_idempotency_key_ignores_both_options(redis_url):
    with Client(redis_url) as client:
        first = client.enqueue("post", key="a", idempotency_key="once")

        assert client.enqueue("post", key="a", idempotency_key="once", ordered=True, cost=5).id == first.id


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"ordered": True, "key": "a", "schedule": Schedule("0 3 * * *")}, "use overlap='queue'"),
        ({"cost": lambda other: 1}, "write cost=lambda text"),
    ],
)
def test_task_that_cannot_work_is_refused(options, message):
    with pytest.raises(TaskError, match=message):
        task(name="invalid", **options)(lambda text="": None)


@pytest.mark.parametrize(
    ("options", "message"),
    [({"ordered": True}, "ordered: needs the option key"), ({"cost": lambda text: text}, "cost: must be a number")],
)
def test_missing_key_and_invalid_computed_cost_are_refused_with_the_job(options, message):
    incomplete = task(name="incomplete", **options)(lambda text: None)

    with pytest.raises(BadInput, match=message):
        incomplete.job("hello")


def test_schedule_and_end_of_a_batch_cannot_be_ordered(redis_url):
    with Client(redis_url) as client:
        with pytest.raises(BadInput, match="ordered: must be left out in a schedule"):
            client.schedule("nightly", post.job("acme"), Schedule("0 3 * * *"))
        with pytest.raises(BadInput, match="would block its key"):
            client.batch([post.job("acme")], then=post.job("acme"))
